import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import type { SavedSwarm } from '../../../src/agent/host/state-file.js';
import { ManagerRole, type ManagerRoleOptions } from '../../../src/agent/swarm/manager-role.js';
import type { SwarmParts } from '../../../src/agent/swarm/swarm-view.js';
import { silentLogger } from '../../../src/base/logger.js';

t.test('a demotion ends a promotion in progress; a renewed certificate does not', async (t) => {
  const listeners: ((identity: unknown) => void)[] = [];
  const swarm = {
    identity: { role: 'manager' },
    session: {
      onIdentity: (listener: (identity: unknown) => void) => listeners.push(listener),
      onAssignments: () => () => {},
      assignments: () => undefined,
      managers: () => [],
    },
  };
  const local = {
    async join(_saved: unknown, _identity: unknown, _managers: unknown, signal: AbortSignal) {
      await once(signal, 'abort');
      signal.throwIfAborted();
    },
  };
  const queue = (work: () => Promise<void>) => work();
  const options = { log: silentLogger, state: {}, local, queue, isActive: () => true };
  const follower = new ManagerRole(options as unknown as ManagerRoleOptions);
  follower.follow(swarm as unknown as Pick<SwarmParts, 'identity' | 'session'>, {} as SavedSwarm);
  for (const role of ['manager', 'worker', 'manager', 'worker']) {
    swarm.identity = { role };
    for (const listener of listeners) listener(swarm.identity);
    await nextTurn();
    t.equal(follower.isPromoting, role === 'manager', role);
  }
});
