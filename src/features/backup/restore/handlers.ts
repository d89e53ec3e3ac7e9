import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { type Call, longOperation, readBody } from '../../../api/index.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { previewRestore } from './manager/preview.ts';
import { runRebuildStep } from './manager/rebuild.ts';
import { restoreGroup, revertGroup } from './manager/restore-group.ts';
import { restoreReplica } from './manager/restore-replica.ts';
import { whilePinned } from './manager/shared.ts';
import { resolveSwitch, runStep } from './node/steps.ts';
import { groupRequest, nodeRequest, rebuildRequest, restoreRequest } from './wire/requests.ts';

/** A repeated command waits until the interrupted one has cleaned up. */
const restores = new KeyedQueue<string>();
const steps = new KeyedQueue<string>();

export const RESTORE_HANDLERS = {
  async restore(agent: AgentParts, call: Call) {
    const request = readBody(restoreRequest, await call.body());
    return longOperation((signal) =>
      restores.run(request.item, () =>
        whilePinned(
          agent.node.manager,
          [request],
          () => restoreReplica(agent, request, signal),
          request.isDrill,
        ),
      ),
    );
  },

  async group(agent: AgentParts, call: Call) {
    const request = readBody(groupRequest, await call.body());
    return longOperation((signal) => {
      if (request.step === 'preview') return previewRestore(agent, request, signal);
      if (request.step === 'revert') {
        const members = request.members.map(({ nodeId, job: { item } }) => ({ item, nodeId }));
        return whilePinned(agent.node.manager, members, () => revertGroup(agent, request));
      }
      // The order prevents a deadlock between two groups.
      const items = [...new Set(request.members.map(({ item }) => item))].sort();
      const lock = ([item, ...rest]: readonly string[]): Promise<object> =>
        item === undefined
          ? whilePinned(
              agent.node.manager,
              items.map((one) => ({ item: one, nodeId: request.nodeId })),
              () => restoreGroup(agent, request, signal),
            )
          : restores.run(item, () => lock(rest));
      return lock(items);
    });
  },

  async rebuild(agent: AgentParts, call: Call) {
    const request = readBody(rebuildRequest, await call.body());
    return longOperation((signal) =>
      restores.run('swarm', () => runRebuildStep(agent, request, signal)),
    );
  },

  async step(agent: AgentParts, call: Call) {
    const request = readBody(nodeRequest, await call.body());
    return longOperation((signal) =>
      steps.run(request.item, () =>
        request.step === 'resolve'
          ? resolveSwitch(agent, request)
          : runStep(agent, request, signal),
      ),
    );
  },
};
