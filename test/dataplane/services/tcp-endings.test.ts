// The same segments through each table that follows TCP connections.

import t from 'tap';
import { CONSTANTS, decode, encode } from '../../../src/dataplane/kernel/wire/layout.ts';
import { IDLE_MS } from '../../../src/dataplane/services/policy.ts';
import { skipWithoutBpf } from '../../support/bpf.ts';
import { mac } from '../../support/frames.ts';
import { CLIENT, FlowRig, frameOf, macOf, VIP } from '../../support/kernel-flows.ts';
import {
  endpointOf,
  inputsOf,
  macOfEndpoint as M,
  NETWORK_ID,
  portOf,
} from '../../support/overlay.ts';
import { ENDINGS, HANDSHAKE, type Line } from '../../support/tcp-endings.ts';
import * as vips from '../../support/vips.ts';

const skip = skipWithoutBpf();
const RETURN_ENDINGS = ENDINGS.filter(({ hasStrayDown }) => !hasStrayDown);

function fieldsOf([, flags, sequence, acknowledgment, payload = '']: Line) {
  return { flags, sequence: sequence >>> 0, acknowledgment, payload, data: Buffer.from(payload) };
}

/** A packet between `client` and `server` for the packet thread. */
function packetOf(line: Line, client: string, server: string): Buffer {
  return vips.tcpPacket({
    ...fieldsOf(line),
    ...(line[0] === 'up'
      ? { from: client, to: server, fromPort: 4000, toPort: 80 }
      : { from: server, to: client, fromPort: 80, toPort: 4000 }),
  });
}

function passReturn(rig: FlowRig, port: number, line: Line): void {
  const fields = fieldsOf(line);
  rig.pass(
    line[0] === 'up'
      ? frameOf({ from: 50, to: CLIENT, ports: [port, 80], ...fields }).fill(mac(macOf(2)), 6, 12)
      : frameOf({ from: CLIENT, to: 50, ports: [80, port], ...fields }).fill(mac(macOf(VIP)), 0, 6),
  );
}

t.test('flows on the kernel path', { skip }, async (t) => {
  const rig = new FlowRig(t);
  rig.setBackends([2]);
  const { flows, replies } = rig.programs.maps;
  let openCount = 0;
  for (const [i, { name, lines, isOpen }] of ENDINGS.entries()) {
    const flow = rig.connect(1 + i);
    for (const line of lines) flow[line[0]](fieldsOf(line));
    openCount += Number(isOpen);
    t.same(
      [flows.entries().length, replies.entries().length, rig.activeOf(2)],
      [openCount, openCount, openCount],
      name,
    );
  }
});

t.test('a stray segment does not shorten the idle time on the kernel path', { skip }, async (t) => {
  const rig = new FlowRig(t);
  rig.setBackends([2]);
  for (const [i, flags] of [vips.RST, vips.SYN, vips.FIN | vips.ACK].entries())
    rig.connect(1 + i).up({ flags, sequence: 5000, acknowledgment: 500 });
  t.same([rig.sweep(2 * IDLE_MS.halfClosed), rig.activeOf(2)], [[], 3]);
});

t.test('return paths on the kernel path', { skip }, async (t) => {
  const rig = new FlowRig(t, CONSTANTS.IS_INGRESS);
  const { returns } = rig.programs.maps;
  let openCount = 0;
  for (const [i, { name, lines, isOpen }] of RETURN_ENDINGS.entries()) {
    for (const line of [...HANDSHAKE, ...lines]) passReturn(rig, 1 + i, line);
    openCount += Number(isOpen);
    t.equal(returns.entries().length, openCount, name);
  }
  for (const line of [
    ...HANDSHAKE.slice(0, 2),
    ['up', vips.RST, 7, 0],
    ['down', vips.ACK, 500, 100],
  ] as const)
    passReturn(rig, 1000, line);
  t.equal(returns.entries().length, openCount, 'an incomplete handshake is not revived');
});

t.test('a return path of version 0.2 learns the client’s numbers', { skip }, async (t) => {
  const rig = new FlowRig(t, CONSTANTS.IS_INGRESS);
  const { returns } = rig.programs.maps;
  for (const line of HANDSHAKE) passReturn(rig, 1, line);
  for (const [key, value] of returns.entries())
    returns.set(
      key,
      encode('return_path', { ...decode('return_path', value), next_down: 2 ** 30 }),
    );
  passReturn(rig, 1, ['down', vips.ACK, 500, 100]);
  t.equal(returns.entries().length, 1);
  passReturn(rig, 1, ['up', vips.RST, 100, 0]);
  t.equal(returns.entries().length, 0);
});

t.test('flows on the userspace path', async (t) => {
  const inputs = vips.vipInputs({
    ports: [portOf(1)],
    endpoints: [endpointOf('b', 3, vips.ofService(3))],
  });
  for (const { name, lines, isOpen } of ENDINGS) {
    const bench = new vips.VipBench(inputs, 2);
    const pass = (line: Line) =>
      line[0] === 'up'
        ? bench.egress('port-1', vips.toVip(1, packetOf(line, '10.0.1.1', vips.VIP)))
        : bench.ingress(
            '192.0.2.98',
            vips.frameOf(M(3), M(1), packetOf(line, '10.0.1.1', '10.0.1.3'), vips.VIP),
          );
    for (const line of HANDSHAKE) pass(line);
    bench.nowMs += 60_000;
    for (const line of lines) pass(line);
    bench.nowMs += IDLE_MS.closing + 1;
    t.equal(pass(['up', vips.ACK, 100, 500])[0]?.to, isOpen ? '192.0.2.98' : 'port-1', name);
  }
});

t.test('return paths on the userspace path', async (t) => {
  const [client, task] = ['203.0.113.7', '10.0.1.5'];
  const inputs = inputsOf({
    networks: [
      { id: NETWORK_ID, vni: 4097, subnets: [{ subnet: '10.0.1.0/24' }], spec: { ingress: true } },
    ],
    ports: [portOf(5)],
    endpoints: [endpointOf('b', 3), endpointOf('c', 4)],
  });
  for (const { name, lines, isOpen } of RETURN_ENDINGS) {
    const bench = new vips.VipBench(inputs);
    // Ethernet pads short frames, and the node that they enter by passes the padding on.
    const padded = (line: Line) => Buffer.concat([packetOf(line, client, task), Buffer.alloc(6)]);
    for (const line of [...HANDSHAKE, ...lines])
      if (line[0] === 'up')
        bench.ingress('192.0.2.98', vips.frameOf(M(3), M(5), padded(line), task));
      else bench.egress('port-5', vips.toVip(5, packetOf(line, client, task)));
    // After TIME-WAIT another node may take the ports of a closed connection.
    bench.nowMs += 60_000;
    const other = vips.frameOf(M(4), M(5), padded(['up', vips.SYN, 1, 0]), task);
    t.equal(bench.ingress('192.0.2.99', other)[0]?.to, isOpen ? '192.0.2.99' : 'port-5', name);
  }
});
