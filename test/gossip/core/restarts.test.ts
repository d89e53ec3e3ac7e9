import t from 'tap';
import type { ConnectResult } from '../../../src/gossip/core/probe.ts';
import { Restarts, type RestartsInput } from '../../../src/gossip/core/restarts.ts';
import type { MemberState, MemberUpdate } from '../../../src/gossip/wire/update.ts';
import { namesOf } from './bench.ts';

const endpoint = { address: '192.0.2.1', port: 7946 };
const grace = (graceMs: number, ids = ['a'], isMonitored = false): RestartsInput => ({
  kind: 'expected',
  members: new Map(ids.map((id) => [id, { endpoint, graceMs, isMonitored }])),
});
function swim(from: MemberState | undefined, state: MemberState, more = {}): RestartsInput {
  const update = { member: 'a', state, incarnation: 1, endpoint, ...more } as MemberUpdate;
  return { kind: 'changes', changes: [{ update, from, forgotten: false }] };
}

/** The host of a kept member is probed for ever. */
const END_MS = 3_700_000;

type Host = (atMs: number, isPing: boolean) => ConnectResult;

/** Runs inputs at their times against a host, until no deadline is left. @returns When restarts and stalls begin and end. */
function observe(host: Host, ...inputs: [number, RestartsInput][]) {
  const core = new Restarts(500);
  const queue: typeof inputs = [[0, grace(60_000)], ...inputs];
  const seen = { restarts: [] as number[], stalls: [] as number[], connects: 0 };
  for (;;) {
    queue.sort((a, b) => a[0] - b[0]);
    const deadlineMs = core.nextDeadlineMs() ?? Infinity;
    if (deadlineMs < (queue[0]?.[0] ?? Infinity)) queue.unshift([deadlineMs, { kind: 'timeout' }]);
    const [nowMs = 0, input] = queue.shift() ?? [];
    if (input === undefined || nowMs > END_MS) return seen;
    core.step(input, nowMs);
    const { restarting, stalled, connects, pings } = core.takeReady();
    if (restarting.size !== seen.restarts.length % 2) seen.restarts.push(nowMs);
    if (stalled.size !== seen.stalls.length % 2) seen.stalls.push(nowMs);
    seen.connects += connects.length;
    for (const probe of [...connects, ...pings]) {
      const { id, timeoutMs } = probe;
      const result = host(nowMs, 'member' in probe);
      queue.push([nowMs + (result === 'timeout' ? timeoutMs : 1), { kind: 'connect', id, result }]);
    }
  }
}

const play = (...args: Parameters<typeof observe>) => observe(...args).restarts;
const up = () => 'refused' as const;
const alive: [number, RestartsInput] = [0, swim(undefined, 'alive')];
const exit: [number, RestartsInput] = [1000, swim('alive', 'dead', { exited: true })];
const dead: [number, RestartsInput] = [5000, swim('suspect', 'dead')];
const monitored: [number, RestartsInput] = [0, grace(60_000, ['a'], true)];
const suspect: [number, RestartsInput] = [1000, swim('alive', 'suspect')];

t.test('a member restarts from its exit until it is back or its grace period ends', async (t) => {
  t.strictSame(play(up, alive, exit, [9000, swim('dead', 'alive')]), [1000, 9000]);
  t.strictSame(play(up, alive, exit), [1000, 61_000]);
  t.strictSame(play(up, alive, exit, [2000, grace(3_600_000)]), [1000, 3_601_000], 'extended');
  t.strictSame(play(up, alive, exit, [2000, grace(0)]), [1000, 2000], 'cut short');
  t.strictSame(play(up, alive, [1000, swim('alive', 'left')]), [], 'left for good');
});

t.test('a refused connection shows an exit that no member has reported', async (t) => {
  t.strictSame(play(up, alive, suspect, [5000, swim('suspect', 'dead')]), [1001, 61_000]);
  t.strictSame(play(up), [3001, 60_000], 'unknown to SWIM');
});

t.test('a member that joins later gets a minute before its host is probed', async (t) => {
  const joins: [number, RestartsInput] = [1000, grace(90_000, ['a', 'b'])];
  t.strictSame(play(up, alive, joins), [61_001, 91_000]);
});

t.test('a lost host is neither restarting nor stalled', async (t) => {
  t.strictSame(
    observe(() => 'timeout', alive, monitored, suspect, dead),
    { restarts: [], stalls: [], connects: 4 },
  );
});

t.test(
  'a frozen process whose data path answers is restarting once SWIM gives it up',
  async (t) => {
    const frozen: Host = (_, isPing) => (isPing ? 'refused' : 'connected');
    t.strictSame(observe(frozen, alive, suspect, dead), {
      restarts: [5000, 61_000],
      stalls: [1001, 61_000],
      connects: 1,
    });
    const lost: Host = (atMs, isPing) => (atMs < 9000 ? frozen(atMs, isPing) : 'timeout');
    t.strictSame(
      observe(lost, alive, suspect, dead).restarts,
      [5000, 11_001],
      'until its host is lost',
    );
    t.strictSame(observe(lost, alive, monitored, suspect, dead).stalls, [1001, 13_001]);
    const killed: Host = (atMs, isPing) =>
      isPing ? 'timeout' : atMs < 2000 ? 'connected' : 'refused';
    t.strictSame(
      observe(killed, alive, monitored, suspect, dead).restarts,
      [3002, 61_000],
      'or it exits',
    );
  },
);

t.test('a host on which only the kernel answers is stalled, and serves nothing', async (t) => {
  const kernel: Host = (_, isPing) => (isPing ? 'timeout' : 'connected');
  const { restarts, stalls, connects } = observe(kernel, alive, monitored, suspect, dead);
  t.strictSame([restarts, stalls], [[], [1001, 61_000]]);
  t.ok(connects <= 30, `${connects} connections fill its backlog`);
  t.equal(observe(kernel, alive, suspect, dead).connects, 1, 'only managers go on connecting');
});

t.test('a restart ends two seconds after the host is lost, but survives packet loss', async (t) => {
  t.strictSame(
    play((ms) => (ms < 5000 ? 'refused' : 'timeout'), alive, exit),
    [1000, 7000],
  );
  t.strictSame(
    play((ms) => (ms % 2000 ? 'timeout' : 'refused'), alive, exit),
    [1000, 61_000],
  );
});

t.test('a member that starts later does not extend the grace period', async (t) => {
  t.strictSame(play(up, [0, swim(undefined, 'dead', { ageSeconds: 45 })]), [0, 15_000]);
  t.strictSame(play(up, [0, swim(undefined, 'dead', { ageSeconds: 61 })]), []);
});

t.test('concurrent probes are limited, and each host gets its turn', async (t) => {
  const core = new Restarts(500);
  core.step(
    grace(
      60_000,
      Array.from({ length: 200 }, (_, i) => `m${i}`),
    ),
    0,
  );
  core.step({ kind: 'timeout' }, 3000);
  t.equal(core.takeReady().connects.length, 128);
  for (let id = 1; id <= 200; id++) core.step({ kind: 'connect', id, result: 'refused' }, 4000);
  t.equal(core.takeReady().restarting.size, 200);
});

t.test(
  'behind NAT an announced exit or an answer of the data path is a restart, whatever answers at the address',
  async (t) => {
    const indirect: [number, RestartsInput] = [0, { kind: 'indirect', members: new Set(['a']) }];
    t.strictSame(
      play(() => 'timeout', alive, indirect, exit),
      [1000, 61_000],
    );
    const lost = (_: number, isPing: boolean) => (isPing ? 'timeout' : 'refused');
    t.strictSame(play(lost, alive, indirect, suspect), []);
    const crashed = (atMs: number, isPing: boolean) =>
      isPing && atMs < 9000 ? 'refused' : 'timeout';
    t.strictSame(play(crashed, alive, indirect, suspect), [1001, 11_000], 'until the host is lost');
  },
);

t.test('a restarting member keeps its endpoints while it changes its uplink', async (t) => {
  const listed: [number, RestartsInput] = [0, { kind: 'multihomed', members: new Set(['a']) }];
  const silentUntil =
    (endMs: number): Host =>
    (atMs, isPing) =>
      atMs < 9000 || (isPing && atMs > endMs) ? 'refused' : 'timeout';
  t.strictSame(play(silentUntil(12_000), alive, listed, exit), [1000, 61_000]);
  t.strictSame(
    play(silentUntil(Infinity), alive, listed, exit),
    [1000, 14_000],
    'unless it is lost',
  );
});

t.test('in a large group a suspect is not probed until it is dead', async (t) => {
  const others = Array.from({ length: 30 }, (_, i): [number, RestartsInput] => [
    0,
    swim(undefined, 'alive', { member: `m${i}` }),
  ]);
  t.strictSame(
    play(up, alive, ...others, suspect, [5000, swim('suspect', 'dead')]),
    [5001, 61_000],
  );
  t.strictSame(
    play(up, alive, ...others, monitored, suspect),
    [1001, 61_000],
    'except by a manager',
  );
});

/** Gives the inputs at one time. @returns The output of the last. */
function giveAll(core: Restarts, nowMs: number, ...inputs: RestartsInput[]) {
  return inputs
    .map((input) => {
      core.step(input, nowMs);
      return core.takeReady();
    })
    .at(-1)!;
}

t.test('a member that is expected again starts anew, unless SWIM lists it', async (t) => {
  const again: [number, RestartsInput][] = [
    [10_000, grace(60_000, [])],
    [20_000, grace(60_000)],
  ];
  t.strictSame(play(up, ...again), [3001, 10_000, 23_001, 80_000]);
  t.strictSame(play(up, alive, exit, ...again), [1000, 10_000, 20_000, 61_000]);
  t.strictSame(
    play(up, [10_000, grace(60_000)]),
    [3001, 60_000],
    'a repeated list changes nothing',
  );
  const update = { member: 'a', state: 'dead', incarnation: 1, endpoint } as MemberUpdate;
  const changes = [{ update, from: 'dead', forgotten: true }] as const;
  t.strictSame(
    play(up, alive, exit, [5000, { kind: 'changes', changes }], ...again),
    [1000, 5000, 23_001, 80_000],
    'SWIM has forgotten it',
  );
});

t.test('the grace period starts when SWIM first lists a member as failed', async (t) => {
  t.strictSame(play(up, [2000, swim(undefined, 'suspect')]), [2001, 62_000]);
  t.strictSame(play(up, [2000, swim(undefined, 'dead')]), [2000, 62_000]);
});

t.test('an accepted connection means nothing for a member that SWIM never listed', async (t) => {
  t.strictSame(
    observe(() => 'connected'),
    { restarts: [], stalls: [], connects: 4 },
  );
});

t.test('after the exit of a stalled member, its host is probed again', async (t) => {
  const host: Host = (atMs, isPing) => (isPing ? 'timeout' : atMs < 2000 ? 'connected' : 'refused');
  const reported: [number, RestartsInput] = [2000, swim('suspect', 'dead', { exited: true })];
  t.strictSame(play(host, alive, suspect, reported), [2000, 61_000]);
  const unexpected = observe(host, alive, suspect, [2900, grace(60_000, [])]);
  t.strictSame(unexpected.stalls, [1001, 2900], 'but not once it is no longer expected');
});

t.test('a suspect is probed immediately in a group of up to 24', async (t) => {
  for (const [others, want] of [
    [23, 1],
    [24, 0],
  ] as const) {
    const listed = namesOf(others).map((member) => swim(undefined, 'alive', { member }));
    const { connects } = giveAll(new Restarts(500), 0, grace(60_000), ...listed, suspect[1]);
    t.equal(connects.length, want, `${others} other members`);
  }
});

t.test('a finished probe makes room for exactly one more', async (t) => {
  const core = new Restarts(500);
  giveAll(core, 0, grace(60_000, namesOf(200)));
  giveAll(core, 3000, { kind: 'timeout' });
  const finish = () =>
    giveAll(core, 3001, { kind: 'connect', id: 1, result: 'refused' }).connects.length;
  t.strictSame([finish(), finish()], [1, 0]);
});

t.test('the set of restarting members is replaced only when it changes', async (t) => {
  const core = new Restarts(500);
  const exits = ['a', 'b', 'c'].map((member) => swim('alive', 'dead', { member, exited: true }));
  const { restarting } = giveAll(core, 0, grace(60_000, ['a', 'b']), ...exits);
  t.equal(giveAll(core, 1, { kind: 'timeout' }).restarting, restarting);
  t.strictSame([...giveAll(core, 2, grace(60_000, ['a', 'c'])).restarting], ['a', 'c']);
});

const keep = (graceMs: number, atMs = 0): [number, RestartsInput] => [
  atMs,
  { kind: 'expected', members: new Map([['a', { endpoint, graceMs, isKept: true }]]) },
];

t.test('a kept member restarts for as long as its host responds', async (t) => {
  const silent =
    (fromMs: number, untilMs = Infinity): Host =>
    (atMs) =>
      atMs >= fromMs && atMs < untilMs ? 'timeout' : 'refused';
  t.strictSame(play(up, alive, keep(60_000), exit), [1000]);
  t.strictSame(play(silent(600_000), alive, keep(60_000), exit), [1000, 602_000]);
  t.strictSame(play(silent(600_000, 605_000), alive, keep(60_000), exit), [1000, 602_000, 607_001]);
  t.strictSame(
    play(up, alive, [0, grace(0)], exit, keep(0, 2000)),
    [2001],
    'without a grace period',
  );
  const { update } = (exit[1] as Extract<RestartsInput, { kind: 'changes' }>).changes[0] ?? {};
  const forgotten = { kind: 'changes', changes: [{ update, from: 'dead', forgotten: true }] };
  t.strictSame(play(up, alive, keep(60_000), exit, [900_000, forgotten as never]), [1000]);
});

t.test('a kept member whose host may have rebooted needs its data path', async (t) => {
  const bare: Host = (_, isPing) => (isPing ? 'timeout' : 'refused');
  const rebooted: Host = (atMs, isPing) =>
    atMs >= 20_000 && atMs < 30_000 ? 'timeout' : bare(atMs, isPing);
  for (const graceMs of [0, 60_000, Infinity]) {
    t.strictSame(play(rebooted, alive, keep(graceMs), exit).slice(1), [22_000], `${graceMs}`);
    t.equal(play(bare, alive, keep(graceMs), exit).length, 1, 'it was never silent');
  }
  const unseen: [number, RestartsInput] = [1000, swim(undefined, 'dead')];
  t.strictSame(play(bare, keep(Infinity), unseen), [1000, 3500], 'before this member started');
  t.strictSame(play(bare, keep(60_000), unseen), [1000, 63_000], 'it gets its grace period');
  t.strictSame(play(up, keep(Infinity), unseen), [1000]);
  const late: Host = (atMs, isPing) => (atMs < 6000 ? bare(atMs, isPing) : 'refused');
  t.strictSame(play(late, keep(Infinity), unseen), [1000, 3500, 8501], 'a path is found late');
});

t.test('a kept member whose host has never responded is given up', async (t) => {
  t.strictSame(
    observe(() => 'timeout', keep(0), [1000, swim(undefined, 'dead', { ageSeconds: 600 })]),
    { restarts: [], stalls: [], connects: 4 },
  );
});

t.test('the backlog of a kept member that is frozen does not fill', async (t) => {
  const frozen: Host = (_, isPing) => (isPing ? 'refused' : 'connected');
  t.match(observe(frozen, alive, keep(60_000), suspect, dead), { restarts: [5000], connects: 1 });
  const seen = observe(frozen, keep(Infinity), [1000, swim(undefined, 'dead')]);
  t.strictSame([seen.restarts, seen.connects], [[1000], 32], 'it froze before this member started');
});

t.test('a kept member that opens a session does not appear dead before it rejoins', async (t) => {
  const returned: [number, RestartsInput] = [600_000, grace(60_000)];
  const back: [number, RestartsInput] = [601_000, swim('dead', 'alive')];
  t.strictSame(play(up, alive, keep(60_000), exit, returned, back), [1000, 601_000]);
  t.strictSame(play(up, alive, keep(60_000), exit, returned), [1000, 610_000]);
});
