import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import type { SavedSwarm } from '../../../src/agent/host/state-file.ts';
import { ManagerRole, type ManagerRoleOptions } from '../../../src/agent/swarm/manager-role.ts';
import type { SwarmParts } from '../../../src/agent/swarm/swarm-view.ts';
import { silentLogger } from '../../../src/base/logger.ts';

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

const MEMBER = { raftId: 7, era: 5 };
const REMOVED = {
  isCutOff: true,
  hasQuorum: true,
  era: MEMBER.era,
  version: 101,
  entry: { role: 'manager', raftId: 0 } as object | undefined,
};

/** Runs one comparison of a manager at version 100 with the assignments. @returns What became of its store. */
async function compare(facts: Partial<typeof REMOVED>): Promise<string> {
  const { isCutOff, hasQuorum, era, version, entry } = { ...REMOVED, ...facts };
  let check = () => {};
  let outcome = 'kept';
  const session = {
    era: Math.max(era, MEMBER.era),
    hasQuorum,
    tables: { era, version, nodes: new Map([['self', entry]]) },
    onIdentity() {},
    onAssignments(listener: () => void) {
      check = listener;
      return () => {};
    },
    managers: () => [],
    reopen() {},
  };
  const group = { member: MEMBER, replica: { state: { version: 100 } } };
  const local = {
    manager: { isCutOff, group, eras: {}, onEnd() {} },
    async end(_identity: unknown, isUnique: boolean) {
      outcome = isUnique ? 'moved aside' : 'deleted';
    },
  };
  let isActive = true;
  const queue = (work: () => Promise<void>) => work();
  const state = { setSwarm() {} };
  const options = { log: silentLogger, state, local, queue, isActive: () => isActive };
  const swarm = { identity: { role: 'manager', nodeId: 'self' }, session };
  new ManagerRole(options as unknown as ManagerRoleOptions).follow(
    swarm as unknown as Pick<SwarmParts, 'identity' | 'session'>,
    {} as SavedSwarm,
  );
  check();
  await nextTurn();
  isActive = false;
  return outcome;
}

t.test('a store is deleted only when a later state of its era lacks its Raft ID', async (t) => {
  for (const [name, facts, outcome] of [
    ['promoted again', {}, 'deleted'],
    ['demoted', { entry: { role: 'worker' } }, 'deleted'],
    ['the disk of an earlier member', { entry: { role: 'manager', raftId: 8 } }, 'deleted'],
    ['a member that is cut off', { entry: { role: 'manager', raftId: 7 } }, 'kept'],
    ['demoted, but still a voter', { entry: { role: 'worker', raftId: 7 } }, 'kept'],
    ['a saved entry without the ID', { entry: { role: 'manager' } }, 'kept'],
    ['the node is not listed', { entry: undefined }, 'kept'],
    ['a stale peer', { version: 99 }, 'kept'],
    ['its own state', { version: 100 }, 'kept'],
    ['a peer without a quorum', { hasQuorum: false }, 'kept'],
    ['it has a leader', { isCutOff: false }, 'kept'],
    ['the group from before its own recovery', { era: 4 }, 'kept'],
    ['a recovery on another manager', { era: 6, version: 50 }, 'moved aside'],
  ] as const)
    t.equal(await compare(facts), outcome, name);
});
