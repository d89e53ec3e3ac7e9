/**
 * A global service has no pins that would make it wait for its data after a rebuild. The data is therefore fenced on each
 * new node while that is still paused. Only a restore lifts the fence, so it also tells a repeated rebuild what is left.
 */
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../../base/error.ts';
import { isSavedPerNode } from '../../core/global-replicas.ts';
import { nameItem } from '../core/pin-changes.ts';
import type { FormerReplica, GlobalOutcome } from '../wire/requests.ts';
import { planRestore } from './plan.ts';
import { callStep } from './restore-replica.ts';
import { findService } from './tasks.ts';

/** Returns `undefined` if the replica has its data, or its service is no longer backed up. */
export async function expectGlobalReplica(
  agent: AgentParts,
  former: FormerReplica,
  signal: AbortSignal,
): Promise<GlobalOutcome | undefined> {
  const { manager } = agent.node;
  const service = findService(manager, former.service);
  if (service === undefined || !isSavedPerNode(service)) return undefined;
  const node = manager.node(former.successorId ?? '');
  if (node === undefined || !manager.isAllowed(node.id, service.spec.task))
    return { ...former, state: 'unplaced' };
  const item = nameItem({ service: former.service, slot: 0, nodeId: node.id });
  const plan = await planRestore(agent, { item, backup: former.backup }, signal).catch(
    errorMessage,
  );
  signal.throwIfAborted();
  if (typeof plan === 'string') return { ...former, state: 'failed', error: plan };
  const isNew =
    node.spec.availability === 'pause' &&
    !manager
      .tasksOfService(service.id)
      .some(
        ({ nodeId, status }) => nodeId === node.id && !['new', 'pending'].includes(status.state),
      );
  const request = { ...plan.job, step: isNew ? 'expect' : 'query' } as const;
  const { wasFenced } = await callStep(agent, node.id, request, signal);
  return wasFenced ? { ...former, state: 'waiting', successorId: node.id } : undefined;
}
