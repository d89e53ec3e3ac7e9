import type { Duplex } from 'node:stream';
import t, { type Test } from 'tap';
import { Prng } from '../../../../../src/base/prng.ts';
import type { Member, RaftId, RaftMessage } from '../../../../../src/control/raft/core/types.ts';
import {
  encodeFrames,
  encodeHello,
  FRAME_BYTES_MAX,
} from '../../../../../src/control/raft/io/transport/frames.ts';
import { RaftTransport } from '../../../../../src/control/raft/io/transport/transport.ts';
import { until } from '../../../../support/until.ts';
import { useVirtualClock } from '../../../../support/virtual-clock.ts';
import { idOf, RAFT_WAIT } from '../cluster.ts';
import { Pipe } from '../pipe.ts';

const SILENCE_MS = 300;
const members: readonly Member[] = [1, 2].map((n) => ({
  id: idOf(n),
  voter: true,
  context: `host-${n}`,
}));

const heartbeat = (from: number, to: number, readRound = 0): RaftMessage => ({
  kind: 'heartbeat',
  from: idOf(from),
  to: idOf(to),
  term: 1,
  commitIndex: 0,
  readRound,
});

const append = (from: number, to: number, bytes: number): RaftMessage => ({
  kind: 'append',
  from: idOf(from),
  to: idOf(to),
  term: 1,
  prevIndex: 0,
  prevTerm: 0,
  commitIndex: 0,
  entries: [{ index: 1, term: 1, kind: 'command', data: new Uint8Array(bytes) }],
});

/** A transport whose dials end as `answer` specifies. */
class Side {
  readonly id: RaftId;
  readonly transport: RaftTransport;
  readonly received: RaftMessage[] = [];
  readonly gone: RaftId[] = [];
  losses = 0;
  dials = 0;
  answer: (signal: AbortSignal) => Promise<Duplex> = () => Promise.reject(new Error('nobody'));
  readonly #ticker: NodeJS.Timeout;

  constructor(t: Test, id: number) {
    this.id = idOf(id);
    this.transport = new RaftTransport({
      self: this.id,
      prng: new Prng(id),
      idleTimeoutMs: SILENCE_MS,
      frameMs: SILENCE_MS,
      dial: (_member, signal) => {
        this.dials++;
        return this.answer(signal);
      },
      onMessage: (message) => this.received.push(message),
      onGone: (peer) => this.gone.push(peer),
      onLoss: () => this.losses++,
    });
    this.#ticker = setInterval(() => this.transport.tick(), 20);
    t.teardown(() => this.stop());
  }

  send(...messages: RaftMessage[]): void {
    for (const message of messages) this.transport.send(message);
    this.transport.flush();
  }

  stop(): void {
    clearInterval(this.#ticker);
    this.transport.stop(false);
  }
}

const refused = () => Promise.reject(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }));

/** Two transports that can dial each other. `pipes` are those dialled by the first one. */
function pair(t: Test) {
  const one = new Side(t, 1);
  const two = new Side(t, 2);
  const pipes: Pipe[] = [];
  one.answer = async () => {
    const pipe = new Pipe();
    pipes.push(pipe);
    two.transport.accept(pipe.b, one.id);
    return pipe.a;
  };
  two.answer = async () => {
    const pipe = new Pipe();
    one.transport.accept(pipe.b, two.id);
    return pipe.a;
  };
  return { one, two, pipes };
}

/** An incoming connection to `side`, written by the test. */
function incoming(side: Side, from?: RaftId): Pipe {
  const pipe = new Pipe();
  pipe.a.on('error', () => {});
  side.transport.accept(pipe.b, from);
  return pipe;
}

t.test('delivers messages in order, including those sent while dialling', async (t) => {
  const { one, two } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2, 1), heartbeat(1, 2, 2));
  one.send(heartbeat(1, 2, 3));
  await until('all arrived', RAFT_WAIT, () => two.received.length === 3);
  t.strictSame(
    two.received.map((message) => message.kind === 'heartbeat' && message.readRound),
    [1, 2, 3],
  );
  t.strictSame(one.losses, 0);
});

t.test('a node without known members replies on the accepted connection', async (t) => {
  const { one, two } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('the message arrived', RAFT_WAIT, () => two.received.length === 1);
  two.send(heartbeat(2, 1));
  await until('the reply arrived', RAFT_WAIT, () => one.received.length === 1);
  t.equal(two.dials, 0);
});

t.test('splits large batches into several frames', async (t) => {
  const { one, two } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  one.send(...Array.from({ length: 8 }, () => append(1, 2, 1 << 20)));
  await until('all arrived', RAFT_WAIT, () => two.received.length === 9);
  t.strictSame(two.transport.dropped, {});
});

t.test('a peer that does not read: limits the backlog and reports lost messages', async (t) => {
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  const pipe = pipes[0] as Pipe;
  pipe.mode = 'stuck';
  for (let i = 0; i < 100; i++) one.send(append(1, 2, 256 << 10));
  t.ok(pipe.a.writableLength < 5 << 20, `${pipe.a.writableLength} bytes buffered`);
  t.ok((one.transport.dropped.slow_peer ?? 0) > 50);
  t.ok(one.losses > 50);
  await until('the connection times out', RAFT_WAIT, () => !pipe.alive || pipe.a.destroyed);
  t.equal(one.transport.dropped.silent, 1);
  await until('dialled again', RAFT_WAIT, () => pipes.length === 2);
  one.send(heartbeat(1, 2, 7));
  await until('a message arrives', RAFT_WAIT, () =>
    two.received.some((message) => message.kind === 'heartbeat' && message.readRound === 7),
  );
});

t.test('detects a dead connection by missing replies', async (t) => {
  const clock = useVirtualClock(t);
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  (pipes[0] as Pipe).mode = 'lost';
  one.send(heartbeat(1, 2));
  const start = clock.nowMs;
  await until('dialled again', RAFT_WAIT, () => pipes.length === 2);
  t.ok(clock.nowMs - start >= SILENCE_MS - 50);
  t.equal(one.transport.dropped.silent, 1);
});

t.test('keeps an idle connection open', async (t) => {
  const clock = useVirtualClock(t);
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  const until3 = clock.nowMs + 3 * SILENCE_MS;
  await until('some time has passed', RAFT_WAIT, () => clock.nowMs > until3);
  t.equal(pipes.length, 1);
  t.strictSame(one.transport.dropped, {});
});

t.test('reports a peer as gone if its process ended, not if it is unreachable', async (t) => {
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  one.answer = () => new Promise(() => {});
  pipes[0]?.cut();
  await until('lost', RAFT_WAIT, () => one.losses === 1);
  t.strictSame(one.gone, [], 'a timeout proves nothing');
  const connect = pair(t);
  connect.one.transport.setMembers(members);
  connect.one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => connect.two.received.length === 1);
  connect.one.answer = refused;
  connect.pipes[0]?.cut();
  await until('gone', RAFT_WAIT, () => connect.one.gone.length === 1);
  await until('several more attempts', RAFT_WAIT, () => connect.one.dials > 4);
  t.equal(connect.one.gone.length, 1, 'reported once');
});

t.test('a peer that was never connected is not reported as gone', async (t) => {
  const one = new Side(t, 1);
  one.answer = refused;
  one.transport.setMembers(members);
  await until('several attempts', RAFT_WAIT, () => one.dials > 3);
  t.strictSame(one.gone, []);
});

t.test('a peer that connects is dialled without backoff', async (t) => {
  const clock = useVirtualClock(t);
  const { one, two, pipes } = pair(t);
  const answer = one.answer;
  one.answer = () => Promise.reject(new Error('unreachable'));
  one.transport.setMembers(members);
  await until('several attempts', RAFT_WAIT, () => one.dials >= 5);
  one.answer = answer;
  two.transport.setMembers(members);
  const start = clock.nowMs;
  await until('dialled', RAFT_WAIT, () => pipes.length === 1);
  t.ok(clock.nowMs - start < 200, 'shorter than the backoff');
});

t.test('dials again after an address change', async (t) => {
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  one.send(heartbeat(1, 2));
  await until('connected', RAFT_WAIT, () => two.received.length === 1);
  one.transport.setMembers(members.map((member) => ({ ...member, context: 'elsewhere' })));
  await until('dialled again', RAFT_WAIT, () => pipes.length === 2);
  t.notOk(pipes[0]?.alive);
});

const frames: readonly (readonly [string, () => Uint8Array, string])[] = [
  ['an oversized frame', () => Buffer.from([0xff, 0, 0, 0]), 'oversized_frame'],
  ['garbage', () => Buffer.from([0, 0, 0, 3, 1, 2, 3]), 'malformed_frame'],
  ['an incomplete frame', () => Buffer.from([0, 0, 1, 0, 1]), 'slow_frame'],
];
for (const [what, bytes, counter] of frames)
  t.test(`${what} ends the connection and is counted`, async (t) => {
    const side = new Side(t, 1);
    const pipe = incoming(side, idOf(2));
    pipe.a.write(encodeHello({ from: idOf(2), to: idOf(1) }));
    for (const frame of encodeFrames([heartbeat(2, 1)])) pipe.a.write(frame);
    await until('a valid frame arrives', RAFT_WAIT, () => side.received.length === 1);
    pipe.a.write(bytes());
    await until('the connection is closed', RAFT_WAIT, () => !pipe.alive);
    t.strictSame(side.transport.dropped, { [counter]: 1 });
    t.equal(side.received.length, 1);
  });

const hellos: readonly (readonly [string, Uint8Array, string])[] = [
  ['garbage', Buffer.from([0, 0, 0, 3, 1, 2, 3]), 'malformed_hello'],
  [
    'another version',
    Buffer.from([0, 0, 0, 15, 0x53, 0x52, 99, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 1]),
    'malformed_hello',
  ],
  ['a hello to another member', encodeHello({ from: idOf(2), to: idOf(3) }), 'wrong_hello'],
  ['a hello from another member', encodeHello({ from: idOf(3), to: idOf(1) }), 'wrong_hello'],
  ['a hello from this member', encodeHello({ from: idOf(1), to: idOf(1) }), 'wrong_hello'],
];
for (const [what, bytes, counter] of hellos)
  t.test(`rejects a connection that starts with ${what}`, async (t) => {
    const side = new Side(t, 1);
    const pipe = incoming(side, idOf(2));
    pipe.a.write(bytes);
    for (const frame of encodeFrames([heartbeat(2, 1)])) pipe.a.write(frame);
    await until('the connection is closed', RAFT_WAIT, () => !pipe.alive);
    t.equal(side.transport.dropped[counter as 'wrong_hello'], 1);
    t.strictSame(side.received, []);
  });

t.test('connections without a hello are limited, and closed after a while', async (t) => {
  const side = new Side(t, 1);
  const pipes = Array.from({ length: 70 }, () => incoming(side));
  await until(
    'some are rejected',
    RAFT_WAIT,
    () => (side.transport.dropped.too_many_connections ?? 0) === 6,
  );
  await until('all are closed', RAFT_WAIT, () => pipes.every((pipe) => !pipe.alive));
  t.equal(side.transport.dropped.late_hello, 64);
});

t.test('ignores messages with another sender, and snapshot messages', async (t) => {
  const side = new Side(t, 1);
  const pipe = incoming(side, idOf(2));
  pipe.a.write(encodeHello({ from: idOf(2), to: idOf(1) }));
  const snapshot: RaftMessage = {
    kind: 'snapshot',
    from: idOf(2),
    to: idOf(1),
    term: 5,
    meta: { index: 9, term: 4, members },
  };
  const messages = [heartbeat(3, 1), heartbeat(2, 4), snapshot, heartbeat(2, 1, 9)];
  for (const frame of encodeFrames(messages)) pipe.a.write(frame);
  await until('the valid message arrives', RAFT_WAIT, () => side.received.length > 0);
  t.strictSame(side.received, [heartbeat(2, 1, 9)]);
  t.equal(side.transport.dropped.misdirected_message, 3);
});

t.test('a newer connection of a peer replaces the older one', async (t) => {
  const side = new Side(t, 1);
  const [first, second] = [incoming(side, idOf(2)), incoming(side, idOf(2))] as const;
  first.a.write(encodeHello({ from: idOf(2), to: idOf(1) }));
  await until('connected', RAFT_WAIT, () => side.transport.connectedTo(idOf(2)));
  second.a.write(encodeHello({ from: idOf(2), to: idOf(1) }));
  await until('the first connection is closed', RAFT_WAIT, () => !first.alive);
  side.send(heartbeat(1, 2));
  t.ok(second.alive);
  t.strictSame(side.transport.dropped, { replaced: 1 });
});

t.test('limits the size of frames', async (t) => {
  const messages = Array.from({ length: 30 }, () => append(1, 2, 400 << 10));
  const cut = encodeFrames(messages);
  t.ok(cut.length > 2);
  for (const frame of cut) t.ok(frame.length <= FRAME_BYTES_MAX + 4);
});

t.test('messages of a newer version are dropped, and the connection stays', async (t) => {
  const side = new Side(t, 1);
  const pipe = incoming(side, idOf(2));
  pipe.a.write(encodeHello({ from: idOf(2), to: idOf(1) }));
  pipe.a.write(Buffer.from([0, 0, 0, 3, 2, 1, 0, 0, 0, 0, 3, 1, 1, 99]));
  for (const frame of encodeFrames([heartbeat(2, 1)])) pipe.a.write(frame);
  await until('the next frame arrives', RAFT_WAIT, () => side.received.length === 1);
  t.equal(side.transport.dropped.unsupported_message, 2);
});

t.test('replies use the connection of their request while it is open', async (t) => {
  const clock = useVirtualClock(t);
  const { one, two, pipes } = pair(t);
  one.transport.setMembers(members);
  two.transport.setMembers(members);
  one.send(append(1, 2, 1));
  two.send(heartbeat(2, 1));
  await until('connected', RAFT_WAIT, () => one.received.length + two.received.length === 2);
  const pipe = pipes[0] as Pipe;
  const usesPipe = async (message: RaftMessage) => {
    const count = one.received.length;
    const bytesBefore = pipe.bytes;
    two.send(message);
    await until('the message arrived', RAFT_WAIT, () => one.received.length > count);
    return pipe.bytes - bytesBefore >= Buffer.concat(encodeFrames([message])).length;
  };
  const envelope = { from: two.id, to: one.id, term: 1 };
  const reply = {
    ...envelope,
    kind: 'append_reply',
    index: 1,
    accepted: true,
    hintIndex: 0,
    hintTerm: 0,
  } as const;
  t.equal(await usesPipe(reply), true);
  const heartbeatReply = { ...envelope, kind: 'heartbeat_reply', readRound: 0 } as const;
  t.equal(await usesPipe(heartbeatReply), true);
  const probeMs = clock.nowMs + 2 * SILENCE_MS;
  await until('a probe is due', RAFT_WAIT, () => clock.nowMs > probeMs);
  t.equal(await usesPipe(heartbeatReply), false, 'one reply tests the unused connection');
  t.equal(await usesPipe(heartbeatReply), true);
  one.answer = refused;
  pipe.cut();
  await until('the leader knows that replies may be lost', RAFT_WAIT, () => one.losses > 0);
  t.equal(await usesPipe(reply), false, 'falls back to the dialled connection');
});
