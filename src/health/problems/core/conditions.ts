/** Derives the longer lists of conditions that the rows of problems name in `causes` and `explains`. */
import type { Condition } from '../../../model/problem-codes.ts';
import type { ReportedFault, ReportedPath } from '../wire/node-report.ts';
import type { NodeFacts, ServiceFacts } from './facts.ts';
import { conditionsOf, isManager, linkBetween, type RuleContext } from './rule.ts';

/** A milder fault of links does not make a node look down. */
const CUTS_OFF = { loss: 0.3, delay: 500 };

export function explainedByFault(
  { kind, amount = 0, planes }: ReportedFault,
  nodes: readonly NodeFacts[],
): Condition[] {
  // The node should stay online, so its loss is a problem of its own.
  if (kind === 'uplink-down') return [];
  if (kind.startsWith('dns-')) return [];
  if (kind === 'clock') return conditionsOf('clock', nodes);
  const quorum: Condition[] = nodes.some(isManager) ? ['quorum'] : [];
  if (kind === 'disk-slow') return [...conditionsOf('disk', nodes), ...quorum];
  const lost = [...conditionsOf('lost', nodes), ...quorum];
  if (planes.length === 0) return lost;
  const isSevere =
    kind === 'loss' || kind === 'delay'
      ? amount >= CUTS_OFF[kind]
      : kind !== 'duplicate' && kind !== 'reorder';
  const links = nodes.flatMap((a, i) => nodes.slice(i + 1).map((b) => linkBetween(a.id, b.id)));
  return isSevere && planes.some((plane) => plane !== 'data') ? [...links, ...lost] : links;
}

export const causesOfSilence = (self: NodeFacts, { id }: NodeFacts): Condition[] => [
  `lost ${id}`,
  linkBetween(id, self.id),
];

export interface Path {
  readonly from: NodeFacts;
  readonly to: NodeFacts;
  readonly path: ReportedPath;
}

export const isCut = ({ state, cause }: ReportedPath) =>
  state === 'unreachable' || (state === 'unknown' && cause === 'port_blocked');

export const isLimitedBy = ({ report }: NodeFacts, { mtuBytes = 0 }: ReportedPath) =>
  report?.link !== undefined &&
  mtuBytes >= Math.min(report.link.mtuBytes, report.link.startMtuBytes);

export const causesOfPath = ({ from, to, path }: Path): Condition[] => [
  `node ${from.id}`,
  `node ${to.id}`,
  linkBetween(from.id, to.id),
  ...(path.cause === 'small_mtu' ? [from, to].filter((end) => isLimitedBy(end, path)) : []).map(
    ({ id }): Condition => `mtu ${id}`,
  ),
  // A node that is cut off from the quorum loses its paths before gossip declares the other side dead.
  ...(isCut(path) && from.report?.cutOff && to.answer === 'none' ? ['quorum' as const] : []),
];

/** Lists what can make the flows from one node to a service fail. */
export function causesOfFlows(
  { nodeById }: RuleContext,
  nodeId: string,
  { id, tasks }: ServiceFacts,
): Condition[] {
  const hosts = new Set(
    tasks.flatMap(({ status, nodeId }) => (status.state === 'running' && nodeId) || []),
  );
  // Connections do not need the agent of a task's node, as long as its data process forwards.
  const isServed = (host: string) => {
    const node = nodeById.get(host);
    return node?.isForwarding === true && node.report === undefined;
  };
  return [
    `service ${id}`,
    `firewall ${nodeId}`,
    `node ${nodeId}`,
    ...[...hosts].flatMap((host): Condition[] => [
      ...(isServed(host) ? [] : [`node ${host}` as const]),
      linkBetween(nodeId, host),
    ]),
  ];
}
