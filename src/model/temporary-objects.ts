/** The services, networks and configs that Shoal creates for one operation, and when managers consider them abandoned. */
import { parseDurationMs } from '../base/duration.ts';
import { GAMEDAY_LEASE_LABEL, GAMEDAY_SERVICE } from './fault-names.ts';
import { readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** Holds a run or a lease. Benchmarks and game days keep their own labels. */
export const TEMPORARY_LABEL = 'shoal.temporary';
export const BENCH_LABEL = 'shoal.bench';
/** Name of the config that exists during a benchmark, and excludes others; prefix of its network and service. */
export const BENCH_NAME = 'shoal-bench';
/** A service without tasks, with which an import tries the ports that it will publish. */
export const IMPORT_PROBE = 'shoal-import-port-check';

const LEASE_MS = { min: 1_000, max: 86_400_000 };

export interface Ownership {
  /** `NODE/ID` of the operation on a manager that uses the object. Without it, a client holds the object by a lease. */
  readonly run?: string;
  /** How long the run's manager may be unreachable, or a leased object may go without an update. */
  readonly graceMs: number;
}

/** Returns `undefined` for a user's object. Both the name and the label must match, so a user's copy is left alone. */
export function readOwnership({
  name,
  labels,
}: {
  readonly name: string;
  readonly labels: Labels;
}): Ownership | undefined {
  if (name.startsWith(BENCH_NAME)) return parseRun(readLabel(BENCH_LABEL, labels), 20_000);
  // A dump can take hours to load, so its service outlasts any outage that the request to its node survives.
  if (/^shoal-(?:restore|drill)-/.test(name))
    return parseRun(readLabel(TEMPORARY_LABEL, labels), 120_000);
  if (name === GAMEDAY_SERVICE) return toLease(readLabel(GAMEDAY_LEASE_LABEL, labels));
  if (name === IMPORT_PROBE)
    return toLease(parseDurationMs(readLabel(TEMPORARY_LABEL, labels) ?? ''));
  return undefined;
}

const parseRun = (run: string | undefined, graceMs: number) =>
  run !== undefined && /^\w{25}\/\w{8}$/.test(run) ? { run, graceMs } : undefined;

const toLease = (ms: number | undefined) =>
  ms === undefined ? undefined : { graceMs: Math.min(Math.max(ms, LEASE_MS.min), LEASE_MS.max) };
