/** Connects the end of a group's switch to the store, the pins and the nodes. */
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import { callNode } from '../../node/call-node.ts';
import { findBackups } from '../../node/state.ts';
import { nameItem } from '../core/pin-changes.ts';
import { type ResolveRequest, stepResponse } from '../wire/requests.ts';
import type { ResolverParts } from './group-switch.ts';
import { listPins } from './plan.ts';
import { changePins } from './restore-replica.ts';

const RESOLVE_MS_MAX = 120_000;

export function openResolver(agent: AgentParts): ResolverParts {
  const { manager } = agent.node;
  return {
    async propose(event) {
      await manager.group.propose({ kind: 'backup_event', event });
      return findBackups(manager)?.switches?.find(({ attempt }) => attempt === event.attempt);
    },
    async changePins({ item, nodeId, formerNodeId, sources }) {
      const pinned = listPins(manager).find((one) => nameItem(one) === item)?.nodeId;
      // The pin may have been released or moved while a decision waited for its node.
      if (
        sources.length > 0 &&
        manager.node(nodeId) &&
        (pinned === nodeId || pinned === formerNodeId)
      )
        await changePins(agent, item, nodeId, sources);
    },
    async resolve({ item, nodeId }, attempt, decision) {
      const node = manager.node(nodeId);
      if (node === undefined) return;
      if (node.state === 'down') throw new Error(`node ${node.description.hostname} is down`);
      const request: ResolveRequest = { step: 'resolve', item, attempt, decision };
      const signal = AbortSignal.timeout(RESOLVE_MS_MAX);
      await callNode(agent, nodeId, '/shoal/v1/backup/restore-step', request, stepResponse, signal);
    },
  };
}
