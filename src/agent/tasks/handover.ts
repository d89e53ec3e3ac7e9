import type { TaskObject } from '../../model/service-model.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';

const POLL_MS = 200;
const CONFIRM_MS_MAX = 5000;
/** The time that the managers get to decide whether the update waits for a node that has stopped responding. */
const VERDICT_MS = 6000;

export interface HandoverDependencies {
  readonly acknowledgements: Pick<NodeAcknowledgements, 'published' | 'hasLostPeer'>;
  topicOf(networkId: string, serviceId: string): string;
  hasPredecessor(attachmentId: string): boolean;
  /** Whether the leader is holding the service's update for a node. */
  awaitsNodes(serviceId: string): boolean;
  /** Rejects when the signal aborts. */
  pause(ms: number, signal: AbortSignal): Promise<void>;
}

/**
 * Resolves when a ready task may take over its predecessor's traffic. A node whose agent is down drops the packets of
 * a task that it does not know, so the successor could not reach its dependencies there (ADR 75).
 */
export async function awaitHandover(
  { serviceId, networks }: Pick<TaskObject, 'serviceId' | 'networks'>,
  signal: AbortSignal,
  { acknowledgements, topicOf, hasPredecessor, awaitsNodes, pause }: HandoverDependencies,
): Promise<void> {
  const isSuccessor = () => networks.some(({ attachmentId }) => hasPredecessor(attachmentId));
  if (!isSuccessor()) return;
  const topics = networks.map(({ networkId }) => topicOf(networkId, serviceId));
  // This round finds a frozen agent sooner than the failure detector does.
  await acknowledgements.published(topics, CONFIRM_MS_MAX);
  for (let waitedMs = 0; isSuccessor(); waitedMs += POLL_MS) {
    const isUndecided = waitedMs < VERDICT_MS && acknowledgements.hasLostPeer(topics, VERDICT_MS);
    if (!isUndecided && !awaitsNodes(serviceId)) return;
    await pause(POLL_MS, signal);
  }
}
