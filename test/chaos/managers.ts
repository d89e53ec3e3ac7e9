import { readFileSync } from 'node:fs';
import { Prng } from '../../src/base/prng.ts';
import { quantileOf } from '../../src/base/quantile.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { numberOf, progress, readOptions, refuse } from '../support/command-line.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { bodyOf, call, closeConnections } from './api.ts';
import { type ClientContext, Probe, runObjectClient, runRegisterClient } from './clients.ts';
import { type FaultEvent, Faults } from './faults.ts';
import { type FoundObjects, History } from './history.ts';
import { PowerCuts } from './power-cut.ts';
import { withLab } from './with-lab.ts';

/** Targets from the kill of a leader to the first successful write that started after it. */
const TARGET_MEDIAN_MS = 1_000;
const TARGET_WORST_MS = 3_000;
const OBJECT_CLIENTS = 6;
const REGISTER_CLIENTS = 4;
/** A run continues beyond `--minutes` until it has these counts, so a slow machine checks as much as a fast one. */
export const COUNTS_MIN = { operations: 301, successes: 201, faults: 3, copies: 4 } as const;
/** Only ends a run that makes no progress. */
export const OVERTIME_MS_MAX = 300_000;
const PROGRESS_MS = 15_000;

const HELP = `npm run chaos: kills, pauses and isolates managers under load and checks the history of all operations

No acknowledged write may be lost or done twice, and all responses must fit one order of operations.

  --minutes N     duration (default 2); the run continues until it has enough operations, faults and copies to check
  --managers N    3 (default) or 5
  --seed N        seed of the choice of faults and operations; their timing varies
  --power-cut     also copy the managers' data while they write, and check that each copy opens
  --no-targets    do not check the time until a new leader accepts writes (median ${TARGET_MEDIAN_MS} ms, at most ${TARGET_WORST_MS} ms)
  --json          print the results as JSON
  --keep          keep the lab afterwards

npm run chaos -- ingress|flows|hiccups|hostile|mixed|releases|restart|upgrade: see their --help.

Exit code 1: a violation; 2: wrong arguments or a missing tool; 3: only a target was missed.
`;

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      minutes: { type: 'string', default: '2' },
      managers: { type: 'string', default: '3' },
      seed: { type: 'string' },
      'power-cut': { type: 'boolean', default: false },
      'no-targets': { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      keep: { type: 'boolean', default: false },
    },
    args,
  );
  const managers = Number(values.managers);
  const seed = Number(values.seed ?? Math.floor(Math.random() * 2 ** 31));
  if (managers !== 3 && managers !== 5) refuse(`--managers takes 3 or 5, not '${values.managers}'`);
  if (!Number.isInteger(seed)) refuse(`--seed takes an integer, not '${values.seed}'`);
  const minutes = numberOf('minutes', values.minutes, { max: 1_440 });
  return { ...values, minutes, managers, seed };
}
type Flags = ReturnType<typeof readFlags>;

/** Times without successful writes after faults of one kind. */
interface Gaps {
  readonly count: number;
  readonly medianMs: number | null;
  readonly p90Ms: number | null;
  readonly worstMs: number | null;
}

function gapsOf(events: readonly FaultEvent[], kinds: RegExp): Gaps {
  const gaps = events
    .filter(({ kind }) => kinds.test(kind))
    .map(({ gapMs }) => gapMs ?? Number.POSITIVE_INFINITY)
    .sort((a, b) => a - b);
  const at = (share: number) => (gaps.length === 0 ? null : Math.round(quantileOf(gaps, share)));
  return { count: gaps.length, medianMs: at(0.5), p90Ms: at(0.9), worstMs: at(1) };
}

interface ConfigJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: { readonly Name: string; readonly Data: string };
}

/** Compares the objects of all managers with each other and with the history. */
async function checkFinalState(lab: Lab, history: History) {
  const views: { readonly name: string; readonly found: FoundObjects; readonly digest: string }[] =
    [];
  for (const { name, socket } of lab.nodes) {
    const callMs = performance.now();
    const reply = await call(socket, 'GET', '/configs', { timeoutMs: 10_000 });
    const configs = bodyOf<readonly ConfigJson[]>(reply);
    if (configs === undefined)
      throw new Error(`${name} does not list its objects: ${JSON.stringify(reply).slice(0, 300)}`);
    const found = new Map<string, readonly string[]>();
    for (const { Spec } of configs)
      found.set(Spec.Name, [...(found.get(Spec.Name) ?? []), Spec.Data]);
    history.addFinal(callMs, found);
    const lines = configs.map(({ ID, Version, Spec }) => `${ID} ${Version.Index} ${Spec.Name}`);
    views.push({ name, found, digest: lines.sort().join('\n') });
  }
  const [first] = views;
  if (first === undefined) throw new Error('the lab has no nodes');
  const violations = views
    .filter(({ digest }) => digest !== first.digest)
    .map(({ name }) => `the objects of ${name} differ from those of ${first.name}`);
  return {
    violations: [...violations, ...history.checkFinal(first.found)],
    objects: first.found.size,
  };
}

/** Errors in the logs of the agents. */
function errorsLogged(lab: Lab): string[] {
  return lab.nodes.flatMap(({ name, logFile }) =>
    readFileSync(logFile, 'utf8')
      .split('\n')
      .filter((line) => /"level":"?(60|50|fatal|error)"?/.test(line))
      .map((line) => `${name}: ${line.slice(0, 400)}`),
  );
}

function listShortfalls(counts: Partial<Record<keyof typeof COUNTS_MIN, number>>): string[] {
  return Object.entries(counts).flatMap(([name, count]) => {
    const countMin = COUNTS_MIN[name as keyof typeof COUNTS_MIN];
    return count < countMin ? `the run reached only ${count} of ${countMin} ${name}` : [];
  });
}

async function runLoad(lab: Lab, flags: Flags) {
  const history = new History();
  const managers = lab.nodes.map(({ socket }) => socket);
  const reply = await call(managers[0] ?? '', 'GET', '/nodes');
  const nodeIds = (bodyOf<readonly { readonly ID: string }[]>(reply) ?? [])
    .slice(0, 3)
    .map(({ ID }) => ID);
  const contextOf = (seed: number): ClientContext => ({
    managers,
    history,
    prng: new Prng(flags.seed + seed),
  });
  const probe = new Probe(contextOf(0));
  const faults = new Faults(lab, probe, new Prng(flags.seed));
  const cuts = new PowerCuts(lab, lab.dir, new Prng(flags.seed));
  const stop = new AbortController();
  const { signal } = stop;
  const work = [probe.run(signal)];
  for (let i = 0; i < OBJECT_CLIENTS; i++) work.push(runObjectClient(i, contextOf(1 + i), signal));
  for (let i = 0; i < REGISTER_CLIENTS; i++)
    work.push(runRegisterClient(i, nodeIds, contextOf(100 + i), signal));
  if (flags['power-cut']) work.push(cuts.run(signal));
  const startMs = performance.now();
  const seconds = () => Math.round((performance.now() - startMs) / 1000);
  const timer = setInterval(
    () =>
      progress(
        `${seconds()} s: ${history.size} operations, ${faults.events.length} faults, ${cuts.taken} copies`,
      ),
    PROGRESS_MS,
  );
  const endMs = startMs + flags.minutes * 60_000;
  const shortfalls = () =>
    listShortfalls({
      operations: history.size,
      successes: history.counts['done'] ?? 0,
      faults: faults.events.length,
      ...(flags['power-cut'] && { copies: cuts.taken }),
    });
  try {
    await faults.run(
      () => performance.now() >= endMs + (shortfalls().length > 0 ? OVERTIME_MS_MAX : 0),
    );
  } finally {
    stop.abort();
    clearInterval(timer);
    await Promise.all(work);
  }
  await faults.untilHealthy();
  const final = await checkFinalState(lab, history);
  progress(`checking ${history.size} operations`);
  return {
    seed: flags.seed,
    managers: flags.managers,
    seconds: seconds(),
    operations: history.size,
    outcomes: history.counts,
    objectsLeft: final.objects,
    gaps: {
      killLeader: gapsOf(faults.events, /^kill-leader/),
      pauseLeader: gapsOf(faults.events, /^pause-leader/),
      cutLeader: gapsOf(faults.events, /^cut-leader/),
      followers: gapsOf(faults.events, /follower/),
    },
    copies: { taken: cuts.taken, entries: cuts.entries, slowestMs: Math.round(cuts.slowestMs) },
    events: faults.events,
    violations: [...history.checkOrder(), ...final.violations, ...cuts.violations, ...shortfalls()],
    errorsLogged: errorsLogged(lab),
  };
}
type Report = Awaited<ReturnType<typeof runLoad>>;

function missedTargets({ killLeader }: Report['gaps']): string[] {
  const { medianMs, worstMs } = killLeader;
  const missed: string[] = [];
  if (medianMs !== null && medianMs > TARGET_MEDIAN_MS)
    missed.push(`median time to a new leader: ${medianMs} ms, target ${TARGET_MEDIAN_MS} ms`);
  if (worstMs !== null && worstMs > TARGET_WORST_MS)
    missed.push(`longest time to a new leader: ${worstMs} ms, target ${TARGET_WORST_MS} ms`);
  return missed;
}

function print(report: Report & { readonly missed: readonly string[] }): void {
  const { gaps, copies, violations, errorsLogged: errors } = report;
  const outcomes = Object.entries(report.outcomes).map((pair) => pair.join(' '));
  const lines = [
    `seed ${report.seed}, ${report.managers} managers, ${report.seconds} s`,
    `operations ${report.operations}: ${outcomes.join(', ')}`,
    `objects left ${report.objectsLeft}`,
    '',
    'TIME WITHOUT WRITES   COUNT   MEDIAN      P90    WORST   (ms)',
    ...Object.entries(gaps).map(([kind, { count, medianMs, p90Ms, worstMs }]) =>
      [
        kind.padEnd(20),
        ...[count, medianMs, p90Ms, worstMs].map((n) => String(n ?? '-').padStart(7)),
      ].join('  '),
    ),
    '',
  ];
  if (copies.taken > 0)
    lines.push(`data copies opened: ${copies.taken}, the slowest in ${copies.slowestMs} ms`);
  lines.push(`errors logged by the agents: ${errors.length}`);
  lines.push(...errors.slice(0, 10).map((line) => `  ${line}`));
  lines.push(`violations: ${violations.length}`);
  lines.push(...violations.slice(0, 20).map((line) => `  ${line}`));
  lines.push(...report.missed.map((line) => `missed: ${line}`));
  process.stdout.write(`${lines.join('\n')}\n`);
}

export async function managers(args: string[]): Promise<void> {
  const flags = readFlags(args);
  requireRoot();
  requireTools(['ip', 'nsenter']);
  progress(`seed ${flags.seed}: ${flags.managers} managers for ${flags.minutes} min`);
  const shape = { nodes: flags.managers, managers: flags.managers, driver: 'portable' } as const;
  await withLab({ ...shape, keep: flags.keep }, async ({ lab }) => {
    const report = await runLoad(lab, flags);
    const missed = flags['no-targets'] ? [] : missedTargets(report.gaps);
    if (flags.json) process.stdout.write(`${JSON.stringify({ ...report, missed }, null, 2)}\n`);
    else print({ ...report, missed });
    process.exitCode = report.violations.length > 0 ? 1 : missed.length > 0 ? 3 : 0;
  }).finally(closeConnections);
}
