import assert from 'node:assert/strict';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { type DialTarget, RecordDialer } from '../../../src/gossip/core/record-dialer.ts';
import {
  MESH_MEMBERS_MAX,
  neighboursOn,
  RINGS,
  ringNeighbours,
} from '../../../src/gossip/core/rings.ts';
import { fc } from '../../support/properties.ts';
import { namesOf, SteadyPrng } from './bench.ts';

const targetsOf = (...ids: string[]) =>
  new Map(ids.map((id): [string, DialTarget] => [id, { id, address: id, port: 7946 }]));
const dialed = (dialer: RecordDialer) => dialer.takeReady().dials.map(({ id }) => id);

/** Returns the members that each one dials when all are on one topic. */
function planAll(ids: readonly string[]): Map<string, string[]> {
  return new Map(
    ids.map((id) => {
      const others = ids.filter((other) => other !== id);
      const dialer = new RecordDialer(id, new Prng(1));
      dialer.plan(targetsOf(...others), [others], 0);
      dialer.timeout(1_000);
      return [id, dialed(dialer)];
    }),
  );
}

t.test('the members form a connected graph, in which each has six neighbours at most', async () => {
  await fc.assert(
    fc.property(
      fc.uniqueArray(fc.string({ minLength: 1 }), { minLength: 2, maxLength: 60, size: 'max' }),
      (ids) => {
        const edges = planAll(ids);
        const reached = new Set(ids.slice(0, 1));
        for (const id of reached) for (const next of edges.get(id) ?? []) reached.add(next);
        assert.equal(reached.size, ids.length);
        for (const [id, next] of edges) {
          const before = ids.filter((other) => edges.get(other)?.includes(id));
          const neighbours = new Set([...next, ...before]);
          assert.ok(neighbours.size <= 6 && !neighbours.has(id));
          // Rounds are planned along these connections.
          if (ids.length > MESH_MEMBERS_MAX)
            assert.deepEqual(new Set(ringNeighbours(ids, RINGS).get(id)), neighbours);
        }
      },
    ),
    { numRuns: 50 },
  );
});

t.test('a new member changes the connections of at most six others', async (t) => {
  const ids = Array.from({ length: 100 }, (_, i) => `m${i}`);
  const [before, after] = [planAll(ids), planAll([...ids, 'new'])];
  t.ok(ids.filter((id) => `${before.get(id)?.sort()}` !== `${after.get(id)?.sort()}`).length <= 6);
});

t.test('redials a member within a second, and immediately after its recovery', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targetsOf('b'), [], 0);
  dialer.timeout(0);
  t.same(dialed(dialer), ['b'], 'the lower id dials immediately');
  let nowMs = 0;
  for (let i = 0; i < 12; i++) {
    dialer.onDisconnected('b', nowMs);
    const nextMs = dialer.nextDeadlineMs() ?? Number.NaN;
    t.ok(nextMs > nowMs && nextMs <= nowMs + 1_000);
    nowMs = nextMs;
    dialer.timeout(nowMs);
    t.same(dialed(dialer), ['b']);
  }
  dialer.onDisconnected('b', nowMs);
  dialer.dialNow('b', nowMs);
  t.equal(dialer.nextDeadlineMs(), nowMs);
  dialer.plan(targetsOf(), [], nowMs);
  t.equal(dialer.nextDeadlineMs(), undefined, 'does not dial dead members');
});

t.test('the greater id dials later, so that two members open one connection', async (t) => {
  const dialer = new RecordDialer('b', new Prng(1));
  dialer.plan(targetsOf('a'), [], 0);
  dialer.timeout(0);
  t.same(dialed(dialer), []);
  dialer.onConnected('a', false, 100);
  dialer.timeout(1_000);
  t.same(dialed(dialer), []);
  t.same(dialer.connected(), ['a']);
});

t.test('closes an outbound connection that no ring needs', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targetsOf('b'), [], 0);
  dialer.onConnected('b', true, 0);
  dialer.plan(targetsOf(), [], 1_000);
  dialer.timeout(30_999);
  t.same(dialer.takeReady().disconnects, []);
  dialer.timeout(31_000);
  t.same(dialer.takeReady().disconnects, ['b']);
  const theirs = new RecordDialer('a', new Prng(1));
  theirs.onConnected('b', false, 0);
  t.equal(theirs.nextDeadlineMs(), undefined, 'does not close inbound connections');
});

t.test('limits the number of connections', async (t) => {
  const ids = Array.from({ length: 300 }, (_, i) => `m${i}`);
  const dialer = new RecordDialer('self', new Prng(1));
  const topics = ids.map((_, i) => ids.slice(i, i + 2));
  dialer.plan(targetsOf(...ids), topics, 0);
  dialer.timeout(1_000);
  t.equal(dialed(dialer).length, 40);
});

t.test('replaces a dial that started before the recovery', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targetsOf('b'), [], 0);
  dialer.timeout(0);
  t.same(dialed(dialer), ['b']);
  dialer.dialNow('b', 3_000);
  t.same(dialer.takeReady().disconnects, ['b']);
  dialer.onDisconnected('b', 3_001);
  const nextMs = dialer.nextDeadlineMs() ?? Number.NaN;
  t.ok(nextMs <= 3_101, 'dials again');
});

t.test('keeps a pinned connection open until it is released', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.pin('b', true, 0);
  dialer.onConnected('b', true, 0);
  t.equal(dialer.nextDeadlineMs(), undefined);
  dialer.timeout(100_000);
  t.same(dialer.takeReady().disconnects, []);
  dialer.pin('b', false, 100_000);
  t.equal(dialer.nextDeadlineMs(), 130_000);
  dialer.timeout(130_000);
  t.same(dialer.takeReady().disconnects, ['b']);
});

t.test('waits longer after each handshake that has timed out', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targetsOf('b'), [], 0);
  let nowMs = 0;
  const failAfter = (tookMs: number) => {
    dialer.timeout(nowMs);
    const failedMs = nowMs + tookMs;
    dialer.onDisconnected('b', failedMs);
    nowMs = dialer.nextDeadlineMs() ?? Number.NaN;
    return nowMs - failedMs;
  };
  for (const maxMs of [8_000, 16_000, 32_000, 64_000, 64_000]) {
    const waitedMs = failAfter(15_000);
    t.ok(waitedMs >= maxMs / 2 && waitedMs <= maxMs, `${waitedMs} ms`);
  }
  t.ok(failAfter(4_000) <= 1_000, 'a host that does not answer has had no work');
});

/** Returns a dialer of `a` whose wanted link to `b` has been in this state since time 0. */
function linkIn(state: 'idle' | 'dialing' | 'connected', target: Partial<DialTarget> = {}) {
  const dialer = new RecordDialer('a', new SteadyPrng());
  const plan = (more: Partial<DialTarget>, nowMs: number) =>
    dialer.plan(new Map([['b', { id: 'b', address: 'b', port: 7946, ...more }]]), [], nowMs);
  plan(target, 0);
  dialer.timeout(0);
  if (state === 'idle') dialer.onDisconnected('b', 0);
  if (state === 'connected') dialer.onConnected('b', true, 0);
  dialer.takeReady();
  return { dialer, plan };
}

t.test('what a request does to a link depends on its state', async (t) => {
  for (const [state, byDisconnect, byDialNow, deadlineMs] of [
    ['idle', [], [], 75],
    ['dialing', ['b'], ['b'], undefined],
    ['connected', ['b'], [], undefined],
  ] as const) {
    const { dialer } = linkIn(state);
    const isConnected = state === 'connected';
    t.strictSame(
      [dialer.isConnected('b'), dialer.connected()],
      [isConnected, isConnected ? ['b'] : []],
    );
    dialer.pin('b', false, 10);
    t.equal(dialer.nextDeadlineMs(), deadlineMs, state);
    dialer.disconnect('b');
    t.strictSame(dialer.takeReady().disconnects, byDisconnect);
    dialer.dialNow('b', 10);
    t.strictSame(dialer.takeReady().disconnects, byDialNow);
  }
});

t.test('events about a member without a link are ignored', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.pin('b', false, 0);
  dialer.onDisconnected('b', 0);
  dialer.dialNow('b', 0);
  dialer.disconnect('b');
  t.strictSame(dialer.takeReady(), { dials: [], disconnects: [] });
  t.strictSame([dialer.isConnected('b'), dialer.nextDeadlineMs()], [false, undefined]);
});

t.test('only a new address cuts the delay of a retry short', async (t) => {
  for (const [change, wantMs] of [
    [{}, 75],
    [{ address: 'new' }, 10],
    [{ port: 1 }, 10],
  ] as const) {
    const { dialer, plan } = linkIn('idle');
    plan(change, 10);
    t.equal(dialer.nextDeadlineMs(), wantMs, JSON.stringify(change));
  }
});

t.test('retries back off further across a metered link', async (t) => {
  for (const [isMetered, maxMs] of [
    [false, 1_000],
    [true, 30_000],
  ] as const) {
    const { dialer } = linkIn('idle', { isMetered });
    for (let i = 0; i < 10; i++) dialer.onDisconnected('b', 0);
    t.equal(dialer.nextDeadlineMs(), 0.75 * maxMs);
  }
});

t.test('only a dial that took ten seconds counts as a slow handshake', async (t) => {
  for (const [state, afterMs, wantMs] of [
    ['dialing', 9_999, 75],
    ['dialing', 10_000, 6_000],
    ['connected', 10_000, 75],
  ] as const) {
    const { dialer } = linkIn(state);
    dialer.onDisconnected('b', afterMs);
    t.equal(dialer.nextDeadlineMs(), afterMs + wantMs, `${state} for ${afterMs} ms`);
  }
});

t.test('an unwanted connection lingers, and is closed again if it stays open', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.onConnected('b', true, 1_000);
  dialer.dialNow('b', 2_000);
  dialer.plan(targetsOf(), [], 3_000);
  t.equal(dialer.nextDeadlineMs(), 31_000);
  dialer.timeout(31_000);
  t.equal(dialer.nextDeadlineMs(), 61_000);
});

t.test('a member that is behind tries its next dial half a second later', async (t) => {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targetsOf('b', 'c'), [], 0);
  dialer.timeout(0, true);
  t.strictSame([dialed(dialer), dialer.nextDeadlineMs()], [['b'], 500]);
});

function dialsOf(
  targets: ReadonlyMap<string, DialTarget>,
  topics: string[][] = [],
  hubs: DialTarget[] = [],
) {
  const dialer = new RecordDialer('a', new Prng(1));
  dialer.plan(targets, topics, 0, hubs);
  dialer.timeout(1_000);
  return dialed(dialer).sort();
}

const onRings = (ids: readonly string[]) =>
  Array.from({ length: RINGS }, (_, ring) => neighboursOn(ring, 'a', ids)).flat();
const distinct = (ids: readonly string[]) => [...new Set(ids)].sort();

t.test('up to seven members form a full mesh, and more only the rings', async (t) => {
  t.strictSame(dialsOf(targetsOf(...namesOf(6))), namesOf(6));
  t.strictSame(dialsOf(targetsOf(...namesOf(7))), distinct(onRings(namesOf(7))));
});

t.test('hubs are dialed even if they are not members, unlike subscribers', async (t) => {
  const hubs = [...targetsOf('hub1', 'hub2').values()];
  t.strictSame(dialsOf(targetsOf('b'), [['b', 'dead']], hubs), ['b', 'hub1', 'hub2']);
});

t.test('across metered links, only the successors on two rings are dialed', async (t) => {
  for (const [meteredCount, free] of [
    [40, ['x', 'y']],
    [4, []],
  ] as const) {
    const targets = targetsOf(...free);
    for (const id of namesOf(meteredCount))
      targets.set(id, { id, address: id, port: 1, isMetered: true });
    const successors = [0, 1].map((ring) => neighboursOn(ring, 'a', [...targets.keys()])[0]!);
    t.strictSame(dialsOf(targets), distinct([...free, ...successors]));
  }
});

t.test('at the limit of connections, every topic keeps its successor', async (t) => {
  const ids = namesOf(60);
  const topics = namesOf(30).map((_, i) => ids.slice(2 * i, 2 * i + 2));
  const dials = dialsOf(targetsOf(...ids), topics);
  t.strictSame(
    topics.filter((pair) => !dials.includes(neighboursOn(0, 'a', pair)[0]!)),
    [],
  );
});
