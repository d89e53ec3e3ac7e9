import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { AgentError } from '../../../src/base/error.ts';
import { ForwardClient } from '../../../src/control/forward/io/client.ts';
import {
  LeaderClient,
  type LeaderLocation,
} from '../../../src/control/forward/io/leader-client.ts';
import { proposeOutcome } from '../../../src/control/forward/io/local-calls.ts';
import type { ProposeOutcome } from '../../../src/control/forward/wire/messages.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { nodeId, silent } from '../support.ts';
import { FORWARD_WAIT, Pair } from './support.ts';

const A = nodeId('a');
const B = nodeId('b');
const ADDRESS = { address: '10.0.0.1', port: 2377 };
const at = (id: NodeId): LeaderLocation => ({ local: false, nodeId: id, address: ADDRESS });
const COMMAND = { kind: 'network_remove', ref: 'x', atMs: 1 };
const refused: ProposeOutcome = {
  kind: 'refused',
  refusal: { detail: { code: 'SWARM_OUT_OF_SEQUENCE' }, message: 'update out of sequence' },
};

type Outcome = ProposeOutcome | 'never';

/** A manager `me` and two others with scripted outcomes. Committed commands are recorded by id. */
class World {
  readonly client: LeaderClient;
  readonly committed = new Map<string, number>();
  /** Managers that received a request, in order. */
  readonly requests: string[] = [];
  readonly scripts: Record<string, Outcome[]> = { me: [], a: [], b: [] };
  readonly #pairs: Record<string, Pair>;
  readonly #listeners = new Set<() => void>();
  #leader: LeaderLocation | undefined;
  appliedIndex = 0;

  constructor(leader: LeaderLocation | undefined, more: object = {}) {
    this.#leader = leader;
    const methods = (name: string) => ({
      whoami: async () => {
        this.requests.push(`${name} call`);
        return name;
      },
    });
    this.#pairs = {
      a: new Pair((dedupe) => this.#propose('a', dedupe), methods('a')),
      b: new Pair((dedupe) => this.#propose('b', dedupe), methods('b')),
    };
    this.client = new LeaderClient({
      self: nodeId('me'),
      log: silent,
      leader: () => this.#leader,
      onLeaderChange: (listener) => {
        this.#listeners.add(listener);
        return () => this.#listeners.delete(listener);
      },
      propose: (dedupe) => this.#propose('me', dedupe),
      methods: methods('me'),
      createAgentClient: (place) => this.#pair(place.nodeId).client,
      appliedIndex: () => this.appliedIndex,
      waitApplied: async (index) => {
        await until(`${index} is applied`, FORWARD_WAIT, () => this.appliedIndex >= index);
      },
      noLeaderMsMax: 150,
      proposeMsMax: 1_000,
      attemptMsMax: 300,
      ...more,
    });
  }

  elect(leader: LeaderLocation | undefined): void {
    this.#leader = leader;
    for (const listener of this.#listeners) listener();
  }

  pair(name: 'a' | 'b'): Pair {
    return this.#pairs[name] as Pair;
  }

  close(): void {
    this.client.close();
    for (const pair of Object.values(this.#pairs)) pair.close();
  }

  #pair(id: NodeId): Pair {
    return this.pair(id === A ? 'a' : 'b');
  }

  /** Records the command, once per id. */
  #propose(name: string, dedupe: string): Promise<ProposeOutcome> {
    this.requests.push(name);
    const answer = this.scripts[name]?.shift() ?? { kind: 'done', id: 'x', index: 1 };
    if (answer === 'never') {
      this.committed.set(dedupe, 1);
      return new Promise(() => {});
    }
    if (answer.kind === 'done' || answer.kind === 'unknown') this.committed.set(dedupe, 1);
    if (answer.kind === 'done') this.appliedIndex = Math.max(this.appliedIndex, answer.index);
    return Promise.resolve(answer);
  }
}

const play = async (world: World) => {
  const result = await world.client.propose(COMMAND).then(
    (done) => done,
    (error: unknown) => (error instanceof SwarmError ? error.code : error),
  );
  world.close();
  return result;
};

t.test('a command is sent to the leader, local or remote', async (t) => {
  const local = new World({ local: true });
  t.strictSame(await play(local), { id: 'x', index: 1 });
  t.strictSame(local.requests, ['me']);
  const remote = new World(at(A));
  t.strictSame(await play(remote), { id: 'x', index: 1 });
  t.strictSame(remote.requests, ['a']);
});

t.test('a refusal of the store is thrown without a retry', async (t) => {
  const world = new World(at(A));
  world.scripts['a'] = [refused];
  await t.rejects(world.client.propose(COMMAND), {
    code: 'SWARM_OUT_OF_SEQUENCE',
    message: 'update out of sequence',
  });
  t.strictSame(world.requests, ['a']);
  world.close();
});

t.test('a command with an unknown outcome is retried with the same id', async (t) => {
  const world = new World(at(A));
  world.scripts['a'] = [{ kind: 'unknown' }, { kind: 'busy', reason: 'r' }, { kind: 'unknown' }];
  t.strictSame(await play(world), { id: 'x', index: 1 });
  t.strictSame(world.requests, ['a', 'a', 'a', 'a']);
  t.equal(world.committed.size, 1, 'committed once');
});

t.test('a request without response is sent to the next leader', async (t) => {
  for (const first of [at(A), { local: true } as const]) {
    const world = new World(first);
    world.scripts['a'] = ['never'];
    world.scripts['me'] = ['never'];
    const done = world.client.propose(COMMAND);
    await until('the request arrives', FORWARD_WAIT, () => world.requests.length === 1);
    world.elect(undefined);
    world.elect(at(B));
    t.match(await done, { index: 1 });
    t.equal(world.requests.at(-1), 'b');
    t.equal(world.committed.size, 1);
    t.equal(world.pair('a').client.stats().outstanding, 0, 'the first request is cancelled');
    world.close();
  }
});

t.test('a hint to another leader is followed once', async (t) => {
  const world = new World(at(A));
  world.scripts['a'] = [{ kind: 'not_leader', leader: { nodeId: B, address: ADDRESS } }];
  t.match(await play(world), { index: 1 });
  t.strictSame(world.requests, ['a', 'b']);
  const here = new World(at(A));
  here.scripts['a'] = [{ kind: 'not_leader', leader: { nodeId: nodeId('me'), address: ADDRESS } }];
  t.match(await play(here), { index: 1 });
  t.strictSame(here.requests, ['a', 'me']);
  const circle = new World(at(A));
  circle.scripts['a'] = Array(50).fill({
    kind: 'not_leader',
    leader: { nodeId: B, address: ADDRESS },
  });
  circle.scripts['b'] = Array(50).fill({
    kind: 'not_leader',
    leader: { nodeId: A, address: ADDRESS },
  });
  t.equal(
    await play(circle),
    'SWARM_NO_QUORUM',
    'managers that name each other are retried with pauses',
  );
  t.ok(circle.requests.length < 30, `${circle.requests.length} requests in a second`);
});

t.test(
  'without a leader a request fails after a timeout; the error tells whether it was sent',
  async (t) => {
    const clock = useVirtualClock(t);
    const none = new World(undefined);
    const startMs = clock.nowMs;
    t.equal(await play(none), 'SWARM_NO_QUORUM');
    const tookMs = clock.nowMs - startMs;
    t.equal(tookMs, 150);
    t.equal(none.committed.size, 0);

    const late = new World(undefined);
    const waiting = play(late);
    await setImmediate();
    late.elect(at(A));
    t.match(await waiting, { index: 1 });

    const lost = new World(at(A));
    lost.scripts['a'] = ['never'];
    const done = lost.client.propose(COMMAND);
    await until('the request arrives', FORWARD_WAIT, () => lost.requests.length === 1);
    lost.pair('a').dialError = new Error('gone');
    lost.pair('a').cut();
    lost.elect(undefined);
    await t.rejects(done, { code: 'SWARM_OUTCOME_UNKNOWN' });
    lost.close();

    const unreachable = new World(at(A));
    unreachable.pair('a').dialError = new Error('gone');
    t.equal(await play(unreachable), 'SWARM_NO_QUORUM', 'never sent, so certainly not committed');
  },
);

t.test('a proposal resolves when it is applied locally', async (t) => {
  let isWaiting = false;
  const world = new World(at(A), {
    appliedIndex: () => 0,
    waitApplied: () => {
      isWaiting = true;
      return until('applied', FORWARD_WAIT, () => world.appliedIndex >= 99);
    },
  });
  let answered = false;
  const done = world.client.propose(COMMAND).then(() => {
    answered = true;
  });
  await until('committed', FORWARD_WAIT, () => world.committed.size === 1);
  await until('the client has the response', FORWARD_WAIT, () => isWaiting);
  await setImmediate();
  t.notOk(answered);
  world.appliedIndex = 99;
  await done;
  world.close();
});

t.test('only repeatable calls are retried after a lost response', async (t) => {
  const world = new World(at(A));
  t.equal(await world.client.callLeader('whoami', null), 'a');
  world.elect({ local: true });
  t.equal(await world.client.callLeader('whoami', null), 'me');
  world.elect(at(B));
  t.equal(await world.client.callLeader('whoami', null), 'b');
  await t.rejects(world.client.callLeader('absent', null), { code: 'SWARM_UNSUPPORTED' });
  world.elect(at(A));
  for (const [near] of world.pair('a').pipes) near.pause();
  const once = world.client.callLeader('whoami', null, { timeoutMs: 100 });
  await t.rejects(once, { code: 'SWARM_OUTCOME_UNKNOWN' });
  const again = world.client.callLeader('whoami', null, { timeoutMs: 2_000, repeatable: true });
  await until(
    'the request is sent',
    FORWARD_WAIT,
    () => world.pair('a').client.stats().outstanding === 1,
  );
  world.pair('a').cut();
  t.equal(await again, 'a');
  world.close();
});

t.test('close fails pending requests', async (t) => {
  const world = new World(undefined, { noLeaderMsMax: 60_000, proposeMsMax: 60_000 });
  const waits = world.client.propose(COMMAND);
  world.close();
  await t.rejects(waits, { code: 'SWARM_NO_QUORUM' });
  await t.rejects(world.client.propose(COMMAND), { code: 'SWARM_NO_QUORUM' });
});

t.test('raft errors are mapped to outcomes', async (t) => {
  class RaftFailure extends AgentError<{ readonly code: string }> {}
  const fail = (error: unknown) =>
    proposeOutcome(Promise.reject(error), () => ({ nodeId: A, address: ADDRESS }));
  const code = (name: string) => new RaftFailure({ code: name }, 'because');
  t.strictSame(await proposeOutcome(Promise.resolve({ id: 'x', index: 3 }), () => undefined), {
    kind: 'done',
    id: 'x',
    index: 3,
  });
  const table: [unknown, object][] = [
    [new SwarmError({ code: 'SWARM_OUT_OF_SEQUENCE' }, 'no'), { kind: 'refused' }],
    [code('RAFT_NOT_LEADER'), { kind: 'not_leader', leader: { nodeId: A } }],
    [code('RAFT_OUTCOME_UNKNOWN'), { kind: 'unknown' }],
    [code('RAFT_OVERLOADED'), { kind: 'busy', reason: 'because' }],
    [code('RAFT_READ_ONLY'), { kind: 'busy' }],
    [code('RAFT_CLOSED'), { kind: 'busy' }],
    [code('RAFT_TOO_LARGE'), { kind: 'refused', refusal: { detail: { code: 'SWARM_INVALID' } } }],
    [new Error('anything'), { kind: 'unknown' }],
  ];
  for (const [error, outcome] of table) t.match(await fail(error), outcome);
});

t.test('a client can be closed while it connects', async (t) => {
  let cancelled = false;
  const client = new ForwardClient({
    log: silent,
    dial: (signal) =>
      new Promise((_, reject) => {
        signal.addEventListener('abort', () => {
          cancelled = true;
          reject(new Error('cancelled'));
        });
      }),
  });
  const answer = client.propose('d', COMMAND, { timeoutMs: 5_000 });
  client.close();
  t.match(await answer, { kind: 'unanswered', sent: false });
  t.ok(cancelled);
});

t.test(
  'by default a write fails after 5 s without a leader, and after 15 s with a silent one',
  async (t) => {
    const clock = useVirtualClock(t);
    const defaults = { noLeaderMsMax: undefined, proposeMsMax: undefined, attemptMsMax: undefined };
    for (const [leader, code, seconds] of [
      [undefined, 'SWARM_NO_QUORUM', 5],
      [at(A), 'SWARM_OUTCOME_UNKNOWN', 15],
    ] as const) {
      const world = new World(leader, defaults);
      world.scripts['a'] = Array(50).fill('never');
      const startMs = clock.nowMs;
      t.equal(await play(world), code);
      t.equal(Math.floor((clock.nowMs - startMs) / 1_000), seconds);
    }
  },
);
