/** Shows in the status of an update that it waits for stale nodes (ADR 75). */

import { compareText } from '../../../base/collections.ts';
import type { ServiceObject, UpdateStatus } from '../../../model/service-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { continueCommand } from '../../../model/updates/texts.ts';
import type { UpdateVerdict } from '../../../model/updates/verdict.ts';
import type { Draft, StaleNode } from './draft.ts';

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

/** Returns whether a failure has paused the service's update or rollback. */
export const isPaused = ({ updateStatus }: ServiceObject): boolean =>
  withoutWait(updateStatus)?.state.endsWith('paused') === true;

export function describeWait(
  { nowMs, service }: Draft,
  status: UpdateStatus,
  stale: readonly StaleNode[],
): UpdateStatus {
  const named = stale
    .map(({ node }) => node)
    .sort((a, b) => compareText(a.id, b.id))
    .slice(0, NAMED_NODES_MAX);
  const nodes = named.map(({ description }) => description.hostname).join(', ');
  const command = continueCommand(service.spec.name);
  const hasWriter = stale.some((one) => one.hasWriter);
  const verdict: UpdateVerdict = {
    state: 'held',
    finding: {
      cause: 'agent-down',
      evidence: `the agent on ${nodes} is not responding, so ${hasWriter ? 'the old task cannot be stopped, and a new one would be a second writer of its data' : 'clients there could not reach new tasks'}`,
    },
    steps: ['start-agent', 'continue'],
    remedy: `restart that agent and the update resumes, or ${hasWriter ? 'stop the old task on that host and ' : ''}run ${command} to update without it`,
  };
  const waiting = { ...status, verdict, awaitedNodes: named.map(({ id }) => id) };
  // The message of a rollback has its cause.
  if (status.state === 'rollback_started') return waiting;
  const message = writeReason('pausedForNodes', { nodes, command });
  return stale.some(({ sinceMs }) => nowMs - sinceMs >= PAUSE_AFTER_MS)
    ? { ...waiting, state: 'paused', message }
    : { ...waiting, message: writeReason('awaitsNodes', { nodes }) };
}
