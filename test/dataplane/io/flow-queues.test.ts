/** The order in which the native driver takes frames from TAPs. Socket pairs stand in for the TAPs. */
import assert from 'node:assert/strict';
import { closeSync, writeSync } from 'node:fs';
import koffi from 'koffi';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import {
  calls,
  int32,
  loadNative,
  NativePacketIo,
  nativeUnavailableReason,
} from '../../../src/dataplane/io/index.ts';
import { signalEventfd } from '../../../src/dataplane/io/sys.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { ACK, superFrame, TCP, UDP, VNET_BYTES } from '../../support/super-frames.ts';

const binding = loadNative()!;
const skip = (binding === undefined && nativeUnavailableReason()) || skipUnless('root');
const CONFIG = { udpPort: 0, receiveBufferBytes: 1 << 16, busyPollMicros: 0, sourcePorts: 1 };
const socketpair = koffi.load(null).func('int socketpair(int, int, int, void *)');
const [SOL_SOCKET, SO_SNDBUFFORCE] = [1, 32];
const SOURCE_PORT_AT = VNET_BYTES + 34;

interface Sent {
  port: number;
  flow: number;
  bytes: number;
  isUdp?: boolean;
}

const bulk = (count: number, flow = 1, port = 0): Sent[] =>
  Array(count).fill({ port, flow, bytes: 60_000 });

function encode({ flow, bytes, isUdp }: Sent, number: number): Buffer {
  const payload = Buffer.alloc(bytes, number);
  payload.writeUInt16BE(number, bytes - 2);
  const frame = superFrame({
    ipv6: false,
    tagged: false,
    protocol: isUdp ? UDP : TCP,
    options: 0,
    flags: ACK,
    id: 0,
    sequence: 0,
    gsoSize: 1000 + (number % 400),
    payload,
  });
  frame.writeUInt16BE(flow, SOURCE_PORT_AT);
  return frame;
}

/** Writes all frames before the driver starts. @returns Their positions, in the order in which they reach the handler. */
function forward(sent: Sent[], afterBatch?: (io: NativePacketIo) => void): number[] {
  const order: number[] = [];
  let seen = -1;
  const poll = () => {
    afterBatch?.(io);
    signalEventfd(io.wakeFd);
    const hasProgressed = order.length > seen;
    seen = order.length;
    return hasProgressed;
  };
  const io = new NativePacketIo(CONFIG, { binding, poll });
  const taps = [0, 1, 2].map((port) => {
    const pair = new Int32Array(2);
    // AF_UNIX, SOCK_SEQPACKET and SOCK_NONBLOCK.
    socketpair(1, 5 | 0o4000, 0, pair);
    calls().setsockopt(pair[1]!, SOL_SOCKET, SO_SNDBUFFORCE, int32(64 << 20), 4);
    io.addPort(port, pair[0]!);
    return pair[1]!;
  });
  const frames = sent.map(encode);
  for (const [i, frame] of frames.entries()) writeSync(taps[sent[i]!.port]!, frame);
  signalEventfd(io.wakeFd);
  io.start({
    ingress() {},
    egress({ arena, rowCount, rowOffset, rowLength, rowPort, rowGsoSize }) {
      for (let row = 0; row < rowCount; row++) {
        const frame = arena.subarray(rowOffset[row], rowOffset[row]! + rowLength[row]!);
        const number = frame.readUInt16BE(frame.length - 2);
        assert.ok(frame.equals(frames[number]!.subarray(VNET_BYTES)), 'the frame is intact');
        assert.deepEqual(
          [rowPort[row], rowGsoSize[row]],
          [sent[number]!.port, frames[number]!.readUInt16LE(4)],
        );
        order.push(number);
      }
    },
  });
  for (const fd of taps) closeSync(fd);
  return order;
}

t.test('a small flow overtakes the backlog of a bulk flow', { skip }, async (t) => {
  for (const isUdp of [false, true]) {
    const order = forward([...bulk(50), { port: 0, flow: 2, bytes: 64, isUdp }]);
    t.equal(order.length, 51);
    t.ok(order.indexOf(50) < 10, `it is sent as number ${order.indexOf(50)}`);
  }
});

t.test('bulk flows take turns', { skip }, async (t) => {
  t.ok(forward([...bulk(50), ...bulk(5, 2)]).indexOf(54) < 25);
});

t.test('each flow arrives complete and in order, also beyond the capacity', { skip }, async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const prng = new Prng(seed);
    const sent = Array.from({ length: 250 * seed }, () => {
      const flow = prng.nextBelow(seed === 2 ? 100 : 4);
      const port = prng.nextBelow(3);
      return { port, flow, isUdp: flow + port === 0, bytes: prng.chance(0.3) ? 8 : 60_000 };
    });
    const byFlow = (a: number, b: number) =>
      sent[a]!.port - sent[b]!.port || sent[a]!.flow - sent[b]!.flow;
    assert.deepEqual(forward(sent).sort(byFlow), [...sent.keys()].sort(byFlow), `seed ${seed}`);
  }
  t.pass();
});

t.test('the backlog of a removed port is discarded', { skip }, async (t) => {
  const order = forward([...bulk(30), ...bulk(30, 1, 1)], (io) => io.removePort(0));
  t.ok(order.filter((number) => number < 30).length <= 10);
  t.equal(order.filter((number) => number >= 30).length, 30);
});
