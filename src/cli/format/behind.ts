/** Reads and prints the replicas that still run an outdated version. */
import { printable } from '../../base/printable.ts';
import { type BehindReplica, describeBehind } from '../../model/updates/behind.ts';
import type { ServiceJson } from '../client/docker-json.ts';

export const readBehind = ({ Behind = [] }: ServiceJson): BehindReplica[] =>
  Behind.map(({ Node, NodeID, Slot, Reason, Detail }) => ({
    node: Node,
    nodeId: NodeID,
    slot: Slot,
    reason: Reason,
    ...(Detail !== undefined && { detail: Detail }),
  }));

/** Prints on standard error, so that a table keeps its rows and columns. */
export function noteBehind(service: string, replicas: readonly BehindReplica[]): void {
  if (replicas.length > 0) console.error(printable(`${service}: ${describeBehind(replicas)}`));
}
