/** Clients at a site are served whatever happens outside it, except during a restart that the user asked for. */
import { formatTime } from '../../life/checkers.ts';
import { findService, type NodeName, PROBES, siteOf } from '../names.ts';
import {
  type Finding,
  isInRestore,
  type Observations,
  overlaps,
  type Period,
  type Release,
} from '../observations.ts';
import { listOutages, type Outage, RECOVERY_MS_MAX, stopsTasks } from './outages.ts';

/** A restart takes about 3 s on an idle machine, and the download of an image over 20 s. */
export const RESTART_MS_MAX = 10_000;
/** systemd waits 2 s, and the agent then has to start on a busy machine. */
const AGENT_START_MS_MAX = 15_000;
/** The manual's limit for the pause of a volume's writers during a backup. */
const PAUSE_MS_MAX = 5_000;

const lengthOf = ({ fromMs, untilMs }: Period) => untilMs - fromMs;
const nodeOf = ({ before, via }: Outage): NodeName => before?.node ?? via;

const findRelease = (seen: Observations, { service, fromMs }: Outage) =>
  seen.releases.findLast((release) => release.service === service && release.atMs <= fromMs);

/** A start-first service needs no gap for a restart, and neither does one whose second replica has a working node. */
function needsGap(seen: Observations, outage: Outage): boolean {
  const { startsFirst, portMode, replicas = 1 } = findService(outage.service);
  if (startsFirst) return false;
  if (portMode === 'host' || replicas === 1) return true;
  return seen.disturbances.some(
    (one) =>
      stopsTasks(one) &&
      siteOf(one.node) === siteOf(outage.via) &&
      one.fromMs <= outage.untilMs &&
      outage.untilMs <= one.untilMs + RECOVERY_MS_MAX,
  );
}

/**
 * A replica on which a release crashes stays down if the user has chosen `pause`. That excuses one replica, and others
 * only while a cut link keeps the first failure from being known. Members that update together all stay down.
 */
function isPausedCasualty(
  seen: Observations,
  outage: Outage,
  release: Release,
  siblings: readonly Outage[],
): boolean {
  const isCrash = (one: Outage) => release.brokenAt.includes(siteOf(one.via));
  if (release.action !== 'pause' || !isCrash(outage)) return false;
  if (findService(outage.service).isTogether) return true;
  const now = { fromMs: outage.fromMs, untilMs: outage.fromMs };
  const isCutOff = (node: NodeName) =>
    seen.disturbances.some((one) => one.kind === 'link' && one.node === node && overlaps(one, now));
  return siblings
    .filter((one) => isCrash(one) && one.fromMs < outage.fromMs && nodeOf(one) !== nodeOf(outage))
    .every((earlier) => isCutOff(nodeOf(earlier)) || isCutOff(nodeOf(outage)));
}

/** A broken release may be followed by a late crash and by its rollback, and a killed agent has to start again first. */
function allowanceMsOf(seen: Observations, outage: Outage, release: Release): number {
  const kills = seen.disturbances.filter(
    ({ kind, node, fromMs }) =>
      kind === 'agent' &&
      node === nodeOf(outage) &&
      fromMs >= release.atMs &&
      fromMs <= outage.untilMs,
  );
  const restarts = 1 + Number(release.brokenAt.length > 0) + Number(release.crashesLate === true);
  return RESTART_MS_MAX * restarts + AGENT_START_MS_MAX * kills.length;
}

const isPausedForBackup = ({ backups }: Observations, outage: Outage) =>
  findService(outage.service).isPinned &&
  outage.error === 'timeout' &&
  lengthOf(outage) <= PAUSE_MS_MAX &&
  backups.some((backup) => overlaps(backup, outage));

/** Returns why the user has not asked for the outage, or nothing if they have. */
function findObjection(
  seen: Observations,
  outage: Outage,
  all: readonly Outage[],
): string | undefined {
  if (isInRestore(seen, outage.service, outage) || isPausedForBackup(seen, outage))
    return undefined;
  const release = findRelease(seen, outage);
  if (release === undefined) return 'no restart was requested';
  if (outage.after !== undefined && outage.after.instance === outage.before?.instance)
    return 'its task did not restart';
  const hadRelease = [outage.before, outage.after].every(
    (answer) => answer?.version === release.version,
  );
  if (hadRelease && !release.crashesLate) return `it already ran ${release.version}`;
  if (!needsGap(seen, outage)) return 'another task should have served';
  const siblings = all.filter((one) => findRelease(seen, one) === release);
  if (isPausedCasualty(seen, outage, release, siblings)) return undefined;
  const totalMs = siblings
    .filter(({ via, fromMs }) => via === outage.via && fromMs <= outage.fromMs)
    .reduce((sum, one) => sum + lengthOf(one), 0);
  const allowanceMs = allowanceMsOf(seen, outage, release);
  if (totalMs <= allowanceMs) return undefined;
  return `the restarts for ${release.version} may take ${allowanceMs / 1000} s in all`;
}

export function checkService(seen: Observations): Finding[] {
  const outages = PROBES.flatMap((probe) => listOutages(seen, probe));
  return outages.flatMap((outage) => {
    const objection = findObjection(seen, outage, outages);
    if (objection === undefined) return [];
    const { service, via, fromMs, error } = outage;
    const seconds = (lengthOf(outage) / 1000).toFixed(1);
    const text = `${service} on ${via} failed from ${formatTime(fromMs)} for ${seconds} s (${error}): ${objection}`;
    return [{ checker: 'service', text }];
  });
}
