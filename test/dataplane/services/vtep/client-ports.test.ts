// A client that uses one port for a VIP and for the task behind it. test/e2e/executors.test.ts has real sockets.

import t from 'tap';
import { checksum, ipv4 } from '../../../support/frames.ts';
import { endpointOf, macOfEndpoint as M, portOf } from '../../../support/overlay.ts';
import {
  ACK,
  frameOf,
  ofService,
  RST,
  SYN,
  tcpPacket,
  toVip,
  udpPacket,
  VIP,
  VipBench,
  vipInputs,
} from '../../../support/vips.ts';

const [CLIENT, TASK, PORT, MOVED] = ['10.0.1.1', '10.0.1.3', 40_000, 1024];

function rig() {
  const bench = new VipBench(
    vipInputs({ ports: [portOf(1)], endpoints: [endpointOf('b', 3, ofService(3))] }),
  );
  const packetOf = (sent: readonly { frame: Buffer }[]) => sent[0]?.frame.subarray(14);
  return {
    up: (packet: Buffer) =>
      packetOf(
        bench.egress(
          'port-1',
          packet[19] === 3 ? frameOf(M(1), M(3), packet, TASK) : toVip(1, packet),
        ),
      ),
    down: (packet: Buffer) =>
      packetOf(bench.ingress('192.0.2.98', frameOf(M(3), M(1), packet, TASK))),
  };
}

const request = (to: string, fromPort: number, flags: number, sequence = 99) =>
  tcpPacket({ from: CLIENT, to, fromPort, toPort: 80, flags, sequence });
const answer = (from: string, toPort: number, flags: number) =>
  tcpPacket({ from, to: CLIENT, fromPort: 80, toPort, flags, sequence: 499 });

t.test('a direct connection beside one through the VIP gets another port', async (t) => {
  const { up, down } = rig();
  t.same(up(request(VIP, PORT, SYN)), request(TASK, PORT, SYN));
  t.same(down(answer(TASK, PORT, SYN | ACK)), answer(VIP, PORT, SYN | ACK));
  t.same(up(request(TASK, PORT, SYN)), request(TASK, MOVED, SYN));
  t.same(down(answer(TASK, MOVED, SYN | ACK)), answer(TASK, PORT, SYN | ACK));
  t.same(up(request(TASK, PORT, ACK)), request(TASK, MOVED, ACK));
  t.same(down(answer(TASK, PORT, ACK)), answer(VIP, PORT, ACK));
  t.same(up(request(TASK, MOVED, SYN)), request(TASK, MOVED + 1, SYN), 'also beside that one');
});

t.test('a direct connection keeps the port of a flow that has ended', async (t) => {
  const { up, down } = rig();
  up(request(VIP, PORT, SYN));
  down(answer(TASK, PORT, RST | ACK));
  t.same(up(request(TASK, PORT, SYN)), request(TASK, PORT, SYN));
  t.same(down(answer(TASK, PORT, SYN | ACK)), answer(TASK, PORT, SYN | ACK));
});

t.test('a connection through the VIP avoids a direct one that came first', async (t) => {
  const { up, down } = rig();
  up(request(VIP, PORT, SYN));
  t.same(down(answer(TASK, PORT, ACK)), answer(VIP, PORT, ACK), 'the challenge');
  t.same(up(request(VIP, PORT, RST, 7)), request(TASK, MOVED, RST, 7), 'spares the direct one');
  t.same(up(request(VIP, PORT, SYN)), request(TASK, MOVED, SYN));
  t.same(down(answer(TASK, MOVED, SYN | ACK)), answer(VIP, PORT, SYN | ACK));
  t.same(down(answer(TASK, PORT, ACK)), answer(TASK, PORT, ACK));
});

t.test('a UDP flow gives way to direct datagrams, and errors follow it', async (t) => {
  const { up, down } = rig();
  const ask = (to: string, fromPort: number) =>
    udpPacket({ from: CLIENT, to, fromPort, toPort: 53, payload: 'abcd' });
  const reply = (from: string, toPort: number) =>
    udpPacket({ from, to: CLIENT, fromPort: 53, toPort, payload: 'efgh' });
  t.same(up(ask(VIP, PORT)), ask(TASK, PORT));
  t.same(up(ask(TASK, PORT)), ask(TASK, PORT));
  t.same(up(ask(VIP, PORT)), ask(TASK, MOVED));
  t.same(down(reply(TASK, PORT)), reply(TASK, PORT));
  t.same(down(reply(TASK, MOVED)), reply(VIP, PORT));

  // Receivers do not check the quoted checksum, so the quote ends before it.
  const error = (source: string, destination: string, about: Buffer) => {
    const message = Buffer.concat([Buffer.from('0303000000000000', 'hex'), about.subarray(0, 26)]);
    message.writeUInt16BE(checksum(message), 2);
    return ipv4({ source, destination, protocol: 1 }, message);
  };
  t.same(down(error(TASK, CLIENT, ask(TASK, MOVED))), error(VIP, CLIENT, ask(VIP, PORT)));
  t.same(up(error(CLIENT, VIP, reply(VIP, PORT))), error(CLIENT, TASK, reply(TASK, MOVED)));
});
