import { labelRefusal } from '../../../model/label-problems.ts';
import { invalidRequest, SwarmError } from '../../../model/swarm-error.ts';
import type { ClusterObject, NodeView } from '../../../model/swarm-model.ts';
import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { flagOf, requestedVersion } from '../../core/parameters.ts';
import { weakerDefaultWarnings } from '../../core/policy-warnings.ts';
import { clusterJson } from '../../wire/cluster-json.ts';
import { REDACTION_MARK } from '../../wire/redact.ts';
import { readClusterSpec, readInit, readJoin, readUnlock } from '../../wire/swarm-requests.ts';
import {
  changingRoute,
  empty,
  json,
  plainRoute,
  type Route,
  readingRoute,
  replacingRoute,
} from '../call.ts';
import { updateSpec } from '../spec-update.ts';

export function swarmRoutes(backend: ApiBackend): Route[] {
  const requireCluster = (): ClusterObject => {
    requireManager(backend);
    const { cluster } = backend.swarm();
    if (cluster === undefined) {
      throw new SwarmError(
        { code: 'SWARM_NO_MANAGER' },
        'this manager has not received the cluster object yet: try again in a few seconds',
      );
    }
    return cluster;
  };
  return [
    readingRoute('GET', '/swarm', ({ caller }) => {
      const hidden = caller.role !== 'admin' && {
        JoinTokens: { Worker: REDACTION_MARK, Manager: REDACTION_MARK },
      };
      return json({ ...clusterJson(requireCluster()), ...hidden });
    }),
    changingRoute('POST', '/swarm/update', async (call) => {
      const body = await call.body();
      const version = requestedVersion(call.query, 'swarm');
      const { spec, root } = readClusterSpec(body, requireCluster().spec);
      const manager = requireManager(backend);
      const before = requireCluster().spec.labels;
      const rotation = {
        workerToken: flagOf(call.query, 'rotateWorkerToken'),
        managerToken: flagOf(call.query, 'rotateManagerToken'),
        managerUnlockKey: flagOf(call.query, 'rotateManagerUnlockKey'),
        ...root,
      };
      await updateSpec(backend, version, requireCluster, (current) =>
        manager.updateCluster(current, spec, rotation),
      );
      call.warn(weakerDefaultWarnings(before, spec.labels), 'protection_removed');
      return empty();
    }),
    readingRoute('GET', '/swarm/unlockkey', () => {
      requireCluster();
      // An empty key tells the CLI that autolock is off.
      return json({ UnlockKey: requireManager(backend).unlockKey() ?? '' });
    }),
    replacingRoute('POST', '/swarm/init', async (call) => {
      const request = readInit(await call.body());
      // A recovery compares the labels with those of the swarm that it finds.
      const refusal = !request.forceNewCluster && labelRefusal('swarm', request.spec.labels);
      if (refusal) throw invalidRequest(refusal);
      const nodeId = await backend.init(request);
      const { availability = 'active' } =
        backend.manager?.nodes().find(({ id }) => id === nodeId)?.spec ?? {};
      if (request.forceNewCluster && availability !== request.availability)
        call.warn(
          [
            `this node keeps the availability ${availability}: change it with 'shoal node update --availability active self'`,
          ],
          'nothing_to_change',
        );
      return json(nodeId);
    }),
    replacingRoute('POST', '/swarm/join', async (call) => {
      await backend.join(readJoin(await call.body()));
      return empty();
    }),
    {
      method: 'POST',
      path: '/swarm/leave',
      replacesSwarm: true,
      handle: async (call) => {
        await backend.leave(flagOf(call.query, 'force'));
        return empty();
      },
      refusalContext: () => ({
        isLocked: backend.swarm().state === 'locked',
        managers: countManagers(backend.manager?.nodes() ?? []),
      }),
    },
    plainRoute('POST', '/swarm/unlock', async (call) => {
      const body = await call.body();
      if (backend.swarm().state !== 'locked') {
        requireManager(backend);
        throw new SwarmError({ code: 'SWARM_NOT_LOCKED' }, 'the swarm is not locked');
      }
      await backend.unlock(readUnlock(body));
      return empty();
    }),
  ];
}

function countManagers(nodes: readonly NodeView[]): { reachable: number; total: number } {
  const managers = nodes.flatMap(({ manager }) => (manager === undefined ? [] : [manager]));
  const reachable = managers.filter(({ reachability }) => reachability === 'reachable').length;
  return { reachable, total: managers.length };
}
