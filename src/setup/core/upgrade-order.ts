/** Decides in which order nodes are upgraded to a release, and which of them must restart together. */
import { compareNames } from '../../base/compare-names.ts';
import type { NodeJson } from '../../cli/client/docker-json.ts';
import { isOutdatedVersion } from '../../previous/oldest-served.ts';
import { PREVIOUS_RELEASE } from '../../previous/release.ts';
import { compareReleases } from './checks.ts';
import { isManagerNode, nodeName, versionOf } from './plan.ts';

const isBefore = (node: NodeJson, release: string) => compareReleases(versionOf(node), release) < 0;

/** Whether a node cannot work with nodes of `release`. Its upgrade restarts its tasks. */
export const isOutdatedFor = (node: NodeJson, release: string): boolean =>
  isOutdatedVersion(versionOf(node)) && compareReleases(release, PREVIOUS_RELEASE) > 0;

/** Whether a node's release keeps it from working, now or once the others are upgraded. Only its upgrade repairs that. */
export function isLeftBehind(node: NodeJson, nodes: readonly NodeJson[], release: string): boolean {
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader);
  const isExcluded =
    node.ManagerStatus?.Reachability === 'unreachable' &&
    isBefore(node, release) &&
    leader !== undefined &&
    !isBefore(leader, release);
  return isExcluded || isOutdatedFor(node, release);
}

/**
 * Returns the steps of an upgrade, each with the nodes that restart in it.
 *
 * Usually that is one node: the managers, with the leader last among them, and then the workers. Nodes that are left
 * behind come before all these. If a manager is outdated, there is no order in which the swarm keeps working, so all
 * managers and outdated nodes restart together.
 */
export function planSteps(
  pending: readonly NodeJson[],
  nodes: readonly NodeJson[],
  release: string,
): NodeJson[][] {
  const rank = (node: NodeJson) => rankOf(node, nodes, release);
  const sorted = pending.toSorted(
    (a, b) => rank(a) - rank(b) || compareNames(nodeName(a), nodeName(b)),
  );
  const together = sorted.filter((node) => rank(node) === TOGETHER);
  return [
    ...(together.length > 0 ? [together] : []),
    ...sorted.slice(together.length).map((node) => [node]),
  ];
}

const [TOGETHER, LEFT_BEHIND, FOLLOWER, LEADER, WORKER] = [0, 1, 2, 3, 4];

function rankOf(node: NodeJson, nodes: readonly NodeJson[], release: string): number {
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader);
  const isMigrated = leader !== undefined && !isBefore(leader, release);
  const needsRestart =
    !isMigrated && nodes.some((one) => isManagerNode(one) && isOutdatedFor(one, release));
  if (needsRestart && (isManagerNode(node) || isOutdatedFor(node, release))) return TOGETHER;
  if (isLeftBehind(node, nodes, release)) return LEFT_BEHIND;
  return node === leader ? LEADER : isManagerNode(node) ? FOLLOWER : WORKER;
}

/** Returns why `node` cannot get `release` now. @param skipped These nodes will not be upgraded. */
export function checkUpgrade(
  node: NodeJson,
  release: string,
  nodes: readonly NodeJson[],
  skipped: readonly NodeJson[],
): string[] {
  if (compareReleases(versionOf(node), release) > 0)
    return [
      `runs ${versionOf(node)}, and ${release} would be a downgrade: use a newer shoal, or give a newer --package`,
    ];
  const rank = rankOf(node, nodes, release);
  // Nobody waits for a manager that is down or left behind: it can be upgraded whenever it returns.
  const first = skipped.filter((one) => {
    const other = rankOf(one, nodes, release);
    if (!isManagerNode(one) || !isBefore(one, release) || one.Status.State === 'down') return false;
    return other === TOGETHER || (other !== LEFT_BEHIND && other < rank);
  });
  if (first.length === 0) return [];
  const names = first.map(nodeName).join(', ');
  return [
    `must be upgraded ${rank === TOGETHER ? 'together with' : 'after'} ${names}: name those hosts too`,
  ];
}
