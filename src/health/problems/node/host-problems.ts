import { existsSync } from 'node:fs';
import { noteMissingEngine } from '../../../agent/host/engine-problems.ts';
import type { AddressLink } from '../../../agent/host/own-links.ts';
import { MEMORY_MIB_MIN, readMemoryBytes } from '../../../base/io/memory-settings.ts';
import { NATIVE_PARTS, nativePart } from '../../../base/io/package-root.ts';
import { isLabNode } from '../../../base/lab-node.ts';
import { findPastEndOfLife } from '../../../model/node-support.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { UplinkReport } from '../../../model/uplinks.ts';
import { nativeProblems, SLOW_FLUSH_MS } from '../../diagnose/index.ts';
import { checkMemory, isPlainWord } from '../index.ts';
import { checkApiCertificate } from './certificates.ts';
import type { DiskWatch } from './disk-watch.ts';
import type { ReportSources } from './sources.ts';

/** Read once: parts that are built later take effect with the agent's next start. */
/** The host runtime reports its own part. */
const MISSING_PARTS = NATIVE_PARTS.filter(
  (name) => name !== 'shoal-shim' && !existsSync(nativePart(name)),
);

/** Finds the problems that a node can have in a swarm and outside. @param flushMs The lately measured time of a flush. */
export async function findHostProblems(
  sources: ReportSources,
  disks: DiskWatch,
  flushMs = 0,
): Promise<DetectedProblem[]> {
  const { config, node, engine, startCondition } = sources;
  const [disk, certificate, ...ofFeatures] = await Promise.all([
    disks.find(),
    // The listener goes on with the certificate that it has loaded.
    checkApiCertificate(config).catch(() => []),
    ...sources.features.map((feature) => feature.warnings?.() ?? []),
  ]);
  return [
    checkState(sources) ?? [],
    disk,
    flushMs > SLOW_FLUSH_MS ? createProblem('disk_slow', { path: config.dataDir, flushMs }) : [],
    certificate,
    engine ? noteMissingEngine(engine) : [],
    startCondition.problems,
    nativeProblems(MISSING_PARTS),
    checkRuntime(process.versions.node, Date.now(), process.env),
    checkMemory(readMemoryBytes(), MEMORY_MIB_MIN) ?? [],
    sources.limitProblems,
    ...ofFeatures,
    node.unusedState(),
  ].flat();
}

/**
 * A distribution may maintain a Node for longer than its makers do. `SHOAL_SUPPORTED_NODE` names that major version.
 * A lab borrows the machine's Node, and has no installation to upgrade.
 */
export function checkRuntime(
  version: string,
  nowMs: number,
  env: NodeJS.ProcessEnv,
): DetectedProblem[] {
  if (isLabNode(env)) return [];
  const major = Number.parseInt(version, 10);
  const end = findPastEndOfLife(major, nowMs);
  if (end === undefined || Number(env['SHOAL_SUPPORTED_NODE']) === major) return [];
  return [createProblem('runtime_unsupported', { major, end })];
}

function checkState({ node, config }: ReportSources): DetectedProblem | undefined {
  if (node.active !== undefined) return undefined;
  const { state, error } = node.describe();
  if (state === 'inactive') return createProblem('swarm_state/inactive', config);
  if (state === 'locked') return createProblem('swarm_state/locked');
  return node.failure?.problem ?? createProblem('swarm_state/pending', { error });
}

/**
 * A node that has failed over from the link is online, and `uplink_backup` reports that. A manager still gets a warning,
 * because other nodes connect only to its advertised address.
 */
export function checkOwnLink(
  link: AddressLink,
  report: UplinkReport | undefined,
  isManager: boolean,
): DetectedProblem[] {
  const { uplinks = [] } = report ?? {};
  const hasFailedOver =
    uplinks.some(({ name, isActive }) => name === link.name && !isActive) &&
    uplinks.some(({ isActive, state }) => isActive && state === 'working');
  if (!hasFailedOver) return checkLink(link);
  return isManager ? checkLink(link).map((one) => ({ ...one, severity: 'warning' })) : [];
}

/** Says why the link with one of this node's addresses carries no packet. */
export function checkLink({ address, name, link, lostCidr }: AddressLink): DetectedProblem[] {
  const fields = { name, address, word: isPlainWord(name) ? name : 'LINK' };
  if (link === undefined) return [createProblem('link_down/gone', fields)];
  // The address is checked last: a link that goes down loses its IPv6 addresses, and DHCP follows the carrier.
  if (!link.isUp) return [createProblem('link_down/down', fields)];
  if (!link.hasCarrier) return [createProblem('link_down/no_carrier', fields)];
  if (lostCidr === undefined) return [];
  return [createProblem('link_down/no_address', { ...fields, lostCidr })];
}
