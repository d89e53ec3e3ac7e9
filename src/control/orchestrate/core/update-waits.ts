/** Shows in the status of an update that it waits for stale nodes (ADR 75). */
import { compareText } from '../../../base/collections.js';
import type { UpdateStatus } from '../../../model/service-model.js';
import { writeReason } from '../../../model/task-reasons.js';
import type { Draft, StaleNode } from './draft.js';

/** An agent that has been down this long is not merely restarting. The update is then paused, so that clients stop waiting. */
const PAUSE_AFTER_MS = 30_000;
const NAMED_NODES_MAX = 5;

/** Returns the status as it is without a wait. Unlike a pause after failures, one for nodes ends by itself. */
export function withoutWait(status: UpdateStatus | undefined): UpdateStatus | undefined {
  if (status?.awaitedNodes === undefined) return status;
  const { awaitedNodes: _, ...rest } = status;
  if (rest.state.startsWith('rollback')) return rest;
  return { ...rest, state: 'updating', message: writeReason('updating') };
}

/** Stores the status of a running update, with the nodes that it waits for. */
export function reportWait(draft: Draft, status: UpdateStatus, nodes: readonly StaleNode[]): void {
  const wanted = nodes.length === 0 ? status : describeWait(status, nodes, draft.nowMs);
  const stored = draft.service.updateStatus;
  if (
    stored?.state !== wanted.state ||
    stored.message !== wanted.message ||
    stored.awaitedNodes?.join() !== wanted.awaitedNodes?.join()
  )
    draft.setUpdateStatus(wanted);
}

function describeWait(
  status: UpdateStatus,
  stale: readonly StaleNode[],
  nowMs: number,
): UpdateStatus {
  const named = stale
    .map(({ node }) => node)
    .sort((a, b) => compareText(a.id, b.id))
    .slice(0, NAMED_NODES_MAX);
  const waiting = { ...status, awaitedNodes: named.map(({ id }) => id) };
  // The message of a rollback is the only record of its cause.
  if (status.state === 'rollback_started') return waiting;
  const nodes = named.map(({ description }) => description.hostname).join(', ');
  return stale.some(({ sinceMs }) => nowMs - sinceMs >= PAUSE_AFTER_MS)
    ? { ...waiting, state: 'paused', message: writeReason('pausedForNodes', { nodes }) }
    : { ...waiting, message: writeReason('awaitsNodes', { nodes }) };
}
