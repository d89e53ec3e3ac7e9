// The programs continue while the data process is starved of CPU or being replaced, so its orders may be out of date.
// So may a flow itself, if its connection has ended unseen.

import t, { type Test } from 'tap';
import {
  CONSTANTS,
  decode,
  encode,
  indexKey,
  PRESENT,
} from '../../../../src/dataplane/kernel/wire/layout.ts';
import { numberOfAddress } from '../../../../src/dataplane/services/offload.ts';
import { addressWords } from '../../../../src/dataplane/services/ports/client-address.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../../../src/dataplane/wire/ipv4.ts';
import { skipWithoutBpf } from '../../../support/bpf.ts';
import {
  ACK,
  CLIENT,
  FlowRig,
  frameOf,
  RST,
  type Segment,
  SYN,
  VIP,
} from '../../../support/kernel-flows.ts';

const skip = skipWithoutBpf();
const PORT = 5000;
const data = Buffer.from('hello');
const syn = { flags: SYN, sequence: 99 };
const synAck = { flags: SYN | ACK, sequence: 499, acknowledgment: 100 };
const request = { flags: ACK, sequence: 100, acknowledgment: 500, data };
/** A frame that keeps the frontend's address is left to the host, and so to the proxy. */
const PROXY = VIP;
/** The offset of `priority` in `struct __sk_buff`. */
const PRIORITY_AT = 32;

/** Returns the last byte of the IPv4 destination and the source port, which together identify an attempt. */
const attemptOf = (frame: Buffer) => [frame[33], frame.readUInt16BE(34)];

/** Ages the flows by TCP's initial retransmission timeout. */
function elapseSecond({ programs: { maps } }: FlowRig): void {
  for (const map of [maps.new_flows, maps.udp_flows])
    for (const [key, value] of map.entries()) {
      const flow = decode('flow', value);
      map.set(key, encode('flow', { ...flow, opened: flow.opened - 1e9 }));
    }
}

/** Creates a service with two backends, and one client of its VIP. */
function openVip(t: Test, balance = {}) {
  const rig = new FlowRig(t);
  rig.setBackends([2, 3], balance);
  const up = (more: Partial<Segment>) =>
    rig.pass(frameOf({ from: CLIENT, to: VIP, ports: [PORT, 80], ...more }));
  return { rig, first: up, up };
}

/** Publishes that service at port 80, with the VIP as the host's address. The client is outside. */
function openPublished(t: Test, balance = {}) {
  const { rig } = openVip(t, balance);
  const { maps } = rig.programs;
  const words = [...addressWords(`10.0.1.${VIP}`)];
  const id = encode('service_id', {
    vni: rig.agent.store.vniOf(1) ?? 0,
    number: numberOfAddress(words),
  });
  for (const protocol of [PROTOCOL_TCP, PROTOCOL_UDP])
    maps.frontends.set(encode('frontend', { port: 80, protocol }), id);
  maps.flow_setup.set(indexKey(0), encode('flow_setup', { balancer: 3, entry: 1, is_current: 1 }));
  maps.locals.set(encode('address', { words }), PRESENT);
  maps.external_devs.set(indexKey(1), encode('external_dev', { mtu: 1500 }));
  // Test runs arrive on loopback, whose MAC is zero.
  const frame = (more: Partial<Segment>) =>
    frameOf({ from: CLIENT, to: VIP, ports: [PORT, 80], ...more }).fill(0, 0, 6);
  const up = (more: Partial<Segment>) => rig.passTo('from_outside', frame(more));
  const accepted = Buffer.concat([
    Buffer.alloc(PRIORITY_AT),
    indexKey(CONSTANTS.FIREWALL_ACCEPTED),
  ]);
  /** Sends a flow's first packet, which passes the host's firewall. */
  const first = (more: Partial<Segment>) => {
    up(more);
    return rig.passTo('from_firewall', frame(more), accepted);
  };
  return { rig, first, up };
}

/** Responds as the backend that got the frame. */
const respond = (rig: FlowRig, to: Buffer, more: Partial<Segment>) =>
  rig.pass(
    frameOf({ from: to.readUInt8(33), to: CLIENT, ports: [80, to.readUInt16BE(34)], ...more }),
  );

t.test('queued SYN retransmissions leave a connection with the proxy', { skip }, async (t) => {
  for (const count of [1, 2, 3]) {
    const { rig, first, up } = openPublished(t);
    t.not(first(syn)[33], PROXY, 'the first attempt goes to a backend');
    rig.stall('upcall');
    for (let i = 0; i < count; i++) {
      elapseSecond(rig);
      up(syn);
    }
    t.strictSame(rig.resume().map(attemptOf), Array(count).fill([PROXY, PORT]));
    t.strictSame(attemptOf(up(request)), [PROXY, PORT], `the request after ${count}`);
  }
});

for (const [name, opening, next] of [
  ['connection', syn, request],
  ['UDP flow', { data }, { data }],
] as const)
  t.test(`a queued first packet leaves a ${name} with the proxy`, { skip }, async (t) => {
    for (const at of ['upcall', 'order'] as const) {
      const { rig, first, up } = openPublished(t, { method: 'lc' });
      rig.stall(at);
      t.equal(first(opening).length, 0, 'it waits for a backend');
      elapseSecond(rig);
      t.strictSame(attemptOf(up(opening)), [PROXY, PORT], 'the proxy takes over');
      t.strictSame(rig.resume().map(attemptOf), [[PROXY, PORT]]);
      t.strictSame(attemptOf(up(next)), [PROXY, PORT], `after a late ${at}`);
    }
  });

t.test('a queued first packet opens a flow that is still pending', { skip }, async (t) => {
  const { rig, first, up } = openPublished(t, { preferLocal: true, method: 'lc' });
  rig.stall('upcall');
  first(syn);
  t.strictSame(rig.resume().map(attemptOf), [[2, PORT]]);
  t.strictSame(attemptOf(up(request)), [2, PORT]);
});

for (const [name, open] of [
  ['a VIP', openVip],
  ['a published port', openPublished],
] as const) {
  t.test(`a late retry leaves a connection to ${name} with its backend`, { skip }, async (t) => {
    for (const isEstablished of [false, true]) {
      const { rig, first, up } = open(t);
      const sent = first(syn);
      elapseSecond(rig);
      rig.stall('order');
      up(syn);
      t.equal(respond(rig, sent, synAck)[29], VIP, 'the late SYN-ACK reaches the client');
      if (isEstablished) up(request);
      t.strictSame(rig.resume().map(attemptOf), [attemptOf(sent)]);
      t.strictSame(attemptOf(up(request)), attemptOf(sent));
    }
  });

  t.test(`a late retry moves an unanswered connection to ${name}`, { skip }, async (t) => {
    const { rig, first, up } = open(t);
    const sent = first(syn);
    elapseSecond(rig);
    rig.stall('order');
    up(syn);
    const otherBackend = sent[33] === 2 ? 3 : 2;
    t.strictSame(
      rig.resume().map((frame) => frame[33]),
      [open === openVip ? otherBackend : PROXY],
    );
  });

  t.test(`a late refusal leaves an accepted connection to ${name}`, { skip }, async (t) => {
    const { rig, first, up } = open(t);
    const sent = first(syn);
    rig.stall('order');
    respond(rig, sent, { flags: RST | ACK, acknowledgment: 100 });
    respond(rig, sent, synAck);
    t.strictSame(rig.resume().map(attemptOf), [attemptOf(sent)]);
    t.strictSame(attemptOf(up(request)), attemptOf(sent));
  });
}

t.test('a stale flow does not refuse the next connection from its port', { skip }, async (t) => {
  const { rig, first, up } = openPublished(t);
  const { flows } = rig.programs.maps;
  const sent = first(syn);
  respond(rig, sent, synAck);
  up(request);
  const refusal = { flags: RST | ACK, sequence: 0, acknowledgment: 9000 };
  t.not(respond(rig, sent, refusal).length, 0, 'without a SYN, a stray reset passes');
  t.equal(flows.entries().length, 1, 'and leaves the flow');

  const reuse = { flags: SYN, sequence: 8999 };
  t.strictSame(attemptOf(up(reuse)), attemptOf(sent), 'the SYN follows the old flow');
  t.equal(respond(rig, sent, refusal).length, 0, 'the client does not see the refusal');
  t.equal(flows.entries().length, 0);
  const other = first(reuse)[33];
  t.strictSame([sent[33], other].sort(), [2, 3], 'its retransmission gets the next backend');
});
