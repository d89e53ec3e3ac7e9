import t, { type Test } from 'tap';
import { RaftError } from '../../../../src/control/raft/core/errors.ts';
import type { RaftNode } from '../../../../src/control/raft/io/raft-node.ts';
import { until } from '../../../support/until.ts';
import { useVirtualClock } from '../../../support/virtual-clock.ts';
import { Cluster, type Host, idOf, RAFT_WAIT } from './cluster.ts';

const bytes = (text: string) => Buffer.from(text);

async function three(t: Test, options = {}): Promise<Cluster> {
  const cluster = new Cluster(options);
  t.teardown(() => cluster.closeAll());
  await cluster.bootstrap(1, 2, 3);
  return cluster;
}

const others = (cluster: Cluster, leader: Host) => cluster.up.filter((host) => host !== leader);

async function rejection(promise: Promise<unknown>): Promise<RaftError> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof RaftError) return error;
    throw error;
  }
  throw new Error('not rejected');
}

t.test('three members elect a leader and apply commands in the same order', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  const results = await Promise.all(
    Array.from({ length: 100 }, (_, i) => leader.running.propose(bytes(`c${i}`))),
  );
  t.equal(results.length, 100);
  t.strictSame(
    results,
    [...results].sort((a, b) => Number(a) - Number(b)),
    'in order of the proposals',
  );
  await cluster.settled();
  const [first, ...rest] = cluster.up.map(({ machine }) => machine.commands);
  t.equal(first?.length, 100);
  for (const commands of rest) t.strictSame(commands, first);
});

t.test('proposals of one turn share a flush', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  await cluster.settled();
  const before = leader.disk.flushes;
  await Promise.all(Array.from({ length: 256 }, (_, i) => leader.running.propose(bytes(`c${i}`))));
  t.ok(leader.disk.flushes - before <= 3, `${leader.disk.flushes - before} flushes`);
});

t.test('a single proposal is not delayed by a timer', async (t) => {
  const clock = useVirtualClock(t);
  const cluster = await three(t);
  const leader = await cluster.leader();
  const start = clock.nowMs;
  for (let i = 0; i < 100; i++) await leader.running.propose(bytes('x'));
  const each = (clock.nowMs - start) / 100;
  t.ok(each < 1, `${each} ms each, less than the shortest timer`);
});

t.test('a trailing follower receives batches, and takes over when the quorum stalls', async (t) => {
  const clock = useVirtualClock(t);
  const cluster = await three(t, { heartbeatMs: 200 });
  const leader = await cluster.leader();
  const [fast, slow] = others(cluster, leader) as [Host, Host];
  await cluster.settled();
  fast.disk.flushMs = 1;
  slow.disk.flushMs = 2;
  const write = async () => {
    const index = Number(await leader.running.propose(bytes('x')));
    const copies = cluster.up.filter(({ disk }) =>
      disk.entries.some((entry) => entry.index === index),
    );
    t.ok(copies.length >= 2, 'an acknowledged write is on a majority of the disks');
  };
  const flushesBefore = slow.disk.flushes;
  for (let i = 0; i < 40; i++) await write();
  t.ok(slow.disk.flushes - flushesBefore <= 8, `${slow.disk.flushes - flushesBefore} flushes`);

  cluster.part(leader.id, fast.id);
  const stalledMs = clock.nowMs;
  for (let i = 0; i < 10; i++) await write();
  const extraMs = clock.nowMs - stalledMs - 10 * slow.disk.flushMs;
  t.ok(extraMs <= 10, `only the first write is delayed: ${extraMs} ms`);
});

t.test('a follower refuses proposals and returns the leader', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  const follower = others(cluster, leader)[0] as Host;
  await until(
    'it follows the leader',
    RAFT_WAIT,
    () => follower.running.status().leader === leader.id,
  );
  const { detail } = await rejection(follower.running.propose(bytes('x')));
  t.strictSame(detail, { code: 'RAFT_NOT_LEADER', leader: leader.id });
});

t.test('refuses a proposal above the size limit', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  const { code } = await rejection(leader.running.propose(new Uint8Array(1_536 * 1_024 + 1)));
  t.equal(code, 'RAFT_TOO_LARGE');
  t.type(await leader.running.propose(new Uint8Array(1_536 * 1_024)), 'string');
});

t.test('a read on any member sees all commands acknowledged before', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  for (let i = 0; i < 30; i++) {
    await leader.running.propose(bytes(`c${i}`));
    for (const { running, machine } of cluster.up) {
      await running.read();
      t.ok(machine.commands.includes(`c${i}`), `c${i}`);
    }
  }
});

t.test('reads without a quorum fail after about an election timeout', async (t) => {
  const clock = useVirtualClock(t);
  const cluster = await three(t);
  const leader = await cluster.leader();
  for (const host of others(cluster, leader)) cluster.kill(host.id);
  const start = clock.nowMs;
  const { code } = await rejection(leader.running.read());
  t.equal(code, 'RAFT_NO_LEADER');
  t.ok(clock.nowMs - start < 2_000);
});

t.test('a read without a leader waits for the next one', async (t) => {
  useVirtualClock(t);
  const cluster = await three(t, { electionTimeoutMs: 400 });
  const leader = await cluster.leader();
  const acknowledged = `${await leader.running.propose(bytes('x'))}`;
  const [one] = others(cluster, leader) as [Host];
  await until('it follows the leader', RAFT_WAIT, () => one.running.status().leader === leader.id);
  cluster.kill(leader.id);
  // The leader's process has ended, so the election starts at once.
  await one.running.read();
  t.ok(one.machine.commands.includes('x'), acknowledged);
  t.not(one.running.status().leader, leader.id);
});

t.test('acknowledged commands survive repeated leader failures', async (t) => {
  const cluster = await three(t);
  const acknowledged: string[] = [];
  const unknown = new Set<string>();
  let running = true;
  const client = async (name: string) => {
    for (let i = 0; running; i++) {
      const command = `${name}-${i}`;
      const host = cluster.up.find(({ node }) => node?.status().role === 'leader');
      try {
        await host?.running.propose(bytes(command));
        if (host === undefined) await new Promise((resolve) => setTimeout(resolve, 5));
        else acknowledged.push(command);
      } catch {
        unknown.add(command);
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
    }
  };
  const clients = ['a', 'b', 'c', 'd'].map(client);
  for (let round = 0; round < 4; round++) {
    const before = acknowledged.length;
    await until('progress', RAFT_WAIT, () => acknowledged.length > before + 20);
    const leader = await cluster.leader();
    cluster.kill(leader.id);
    await cluster.leader(10_000, leader.id);
    await cluster.start(leader.id);
  }
  const before = acknowledged.length;
  await until('more commands are acknowledged', RAFT_WAIT, () => acknowledged.length > before + 20);
  running = false;
  await Promise.all(clients);
  await cluster.settled();
  for (const { id, machine } of cluster.up) {
    const count = new Map<string, number>();
    for (const command of machine.commands) count.set(command, (count.get(command) ?? 0) + 1);
    const lost = acknowledged.filter((command) => count.get(command) !== 1);
    t.strictSame(lost, [], `member ${id} has every acknowledged command once`);
  }
  t.ok(acknowledged.length > 100, `${acknowledged.length} acknowledged, ${unknown.size} not`);
});

t.test('all members restart from their storage', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  for (let i = 0; i < 20; i++) await leader.running.propose(bytes(`c${i}`));
  for (const id of [1, 2, 3]) cluster.kill(id);
  for (const id of [1, 2, 3]) await cluster.start(id);
  const next = await cluster.leader();
  await next.running.propose(bytes('after'));
  await cluster.settled();
  for (const { machine } of cluster.up)
    t.strictSame(machine.commands, [...Array.from({ length: 20 }, (_, i) => `c${i}`), 'after']);
});

t.test("the end of a leader's process is detected before the election timeout", async (t) => {
  const clock = useVirtualClock(t);
  const cluster = await three(t, { electionTimeoutMs: 1_500, heartbeatMs: 50 });
  const first = await cluster.leader();
  await cluster.settled();
  await until('connections', RAFT_WAIT, () =>
    cluster.up.every(({ running }) => running.status().peers.every((peer) => peer.connected)),
  );
  const start = clock.nowMs;
  cluster.kill(first.id);
  await cluster.leader(10_000, first.id);
  const tookMs = Math.round(clock.nowMs - start);
  t.ok(tookMs < 1_400, `${tookMs} ms`);
});

t.test('leadership is transferred to the requested member', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  const target = others(cluster, leader)[1] as Host;
  const pending = Array.from({ length: 50 }, (_, i) => leader.running.propose(bytes(`c${i}`)));
  await leader.running.transferLeadership(target.id);
  await until(
    'the target is the leader',
    RAFT_WAIT,
    () => target.running.status().role === 'leader',
  );
  t.equal(leader.running.status().leader, target.id);
  const outcomes = await Promise.allSettled(pending);
  await target.running.propose(bytes('after'));
  await cluster.settled();
  for (const [i, outcome] of outcomes.entries())
    if (outcome.status === 'fulfilled')
      t.ok(leader.machine.commands.includes(`c${i}`), 'acknowledged and applied');
  t.equal(target.machine.commands.at(-1), 'after');
});

t.test('a leader transfers leadership when closing, and settles its proposals', async (t) => {
  const clock = useVirtualClock(t);
  const cluster = await three(t, { electionTimeoutMs: 1_000 });
  const leader = await cluster.leader();
  const pending = Promise.allSettled(
    Array.from({ length: 20 }, (_, i) => leader.running.propose(bytes(`c${i}`))),
  );
  const start = clock.nowMs;
  await cluster.close(leader.id);
  t.ok(clock.nowMs - start < 1_000, 'the transfer does not run into its timeout');
  t.ok(
    cluster.up.some(({ running }) => running.status().role === 'leader'),
    'a successor leads before the old leader is gone',
  );
  await pending;
  await cluster.leader(900, leader.id);
  t.equal(
    (
      await rejection(
        (leader.node as RaftNode | undefined)?.propose(bytes('x')) ??
          Promise.reject(new RaftError({ code: 'RAFT_CLOSED' }, 'closed')),
      )
    ).code,
    'RAFT_CLOSED',
  );
});

t.test('a proposal of a lost leader is reported as lost if it was replaced', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  await cluster.settled();
  for (const host of others(cluster, leader)) cluster.part(leader.id, host.id);
  const proposal = rejection(leader.running.propose(bytes('lost')));
  const next = await cluster.leader(10_000, leader.id);
  await next.running.propose(bytes('kept'));
  for (const host of others(cluster, leader)) cluster.part(leader.id, host.id, false);
  const { code } = await proposal;
  t.match(code, /^RAFT_(LOST|OUTCOME_UNKNOWN)$/);
  await cluster.settled();
  for (const { machine } of cluster.up) t.strictSame(machine.commands, ['kept']);
});

t.test('members join as learners, are promoted, and are removed', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  for (let i = 0; i < 200; i++) void leader.running.propose(bytes(`c${i}`));
  await cluster.start(4);
  await leader.running.addVoter(idOf(4), 'host-4');
  const four = leader.running.status().members.find(({ id }) => id === 4);
  t.strictSame(four, { id: 4, voter: true, context: 'host-4' });
  await cluster.settled();
  t.equal(cluster.host(4).machine.commands.length, 200);
  const gone = others(cluster, leader).find(({ id }) => id !== 4) as Host;
  await leader.running.changeMembers({ kind: 'remove', id: gone.id });
  t.equal(leader.running.status().members.length, 3);
  cluster.kill(gone.id);
  await leader.running.propose(bytes('last'));
  await cluster.settled();
  const { detail } = await rejection(leader.running.changeMembers({ kind: 'remove', id: gone.id }));
  t.strictSame(detail, { code: 'RAFT_MEMBERS', reason: 'members_invalid' });
});

t.test('the others continue after a leader removes itself', async (t) => {
  const cluster = await three(t);
  const leader = await cluster.leader();
  await leader.running.changeMembers({ kind: 'remove', id: leader.id });
  const next = await cluster.leader(10_000, leader.id);
  await next.running.propose(bytes('x'));
  t.equal(next.running.status().members.length, 2);
});

for (const [mayRest, perSecond] of [
  [false, 10],
  [true, 4],
] as const)
  t.test(`an idle leader sends ${perSecond} heartbeats a second, and no keepalives`, async (t) => {
    const clock = useVirtualClock(t);
    const wait = (ms: number, endMs = clock.nowMs + ms) =>
      until('time has passed', { ...RAFT_WAIT, pollMs: 50 }, () => clock.nowMs >= endMs);
    const cluster = await three(t, { heartbeatMs: 100, mayRest: () => mayRest });
    const { term } = (await cluster.leader()).running.status();
    await wait(3_000);
    const sizes: number[] = [];
    cluster.lines(1, 2)[0]?.b.on('data', (chunk: Buffer) => sizes.push(chunk.length));
    await wait(5_000);
    t.ok(Math.abs(sizes.length - 5 * perSecond) <= 2, `${sizes.length} frames`);
    t.equal(new Set(sizes).size, 1);
    for (const { running } of cluster.up) {
      t.has(running.status(), { term, leader: 1 });
      t.equal(running.status().dropped.silent, undefined);
    }
  });

t.test(
  'a new member gets a snapshot of evicted entries, and a restart still finds them',
  async (t) => {
    useVirtualClock(t);
    const cluster = await three(t);
    const leader = await cluster.leader();
    for (let i = 0; i < 8; i++) await leader.running.propose(bytes(`${i}`.repeat(512 << 10)));
    await cluster.settled();
    t.equal(leader.running.status().snapshots.saved, 0);
    cluster.kill(2);
    await cluster.start(2);
    t.equal(cluster.host(2).storage?.restart.entries.length, 0, 'the storage keeps no copy');
    await cluster.start(4);
    await leader.running.addVoter(idOf(4), 'host-4');
    await cluster.settled();
    t.strictSame(
      cluster.up.map(({ machine }) => machine.restores),
      [0, 0, 0, 1],
    );
    for (const { machine } of cluster.up)
      t.equal(machine.commands.map((text) => text[0]).join(''), '01234567');
  },
);
