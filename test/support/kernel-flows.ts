import { closeSync } from 'node:fs';
import type { Test } from 'tap';
import { openUdpSocket } from '../../src/dataplane/io/sockets.ts';
import { runProgram } from '../../src/dataplane/kernel/io/bpf.ts';
import { type ProgramName, Programs } from '../../src/dataplane/kernel/io/programs.ts';
import { CONSTANTS, encode, indexKey, MAPS } from '../../src/dataplane/kernel/wire/layout.ts';
import type { AddressWords } from '../../src/dataplane/overlay/core/diff.ts';
import { VIP_MAC_TEXT } from '../../src/dataplane/overlay/index.ts';
import { DEFAULT_BALANCE } from '../../src/dataplane/services/balance/config.ts';
import { FlowAccounting } from '../../src/dataplane/services/kernel/core/flow-accounting.ts';
import { FlowSender } from '../../src/dataplane/services/kernel/core/flow-sender.ts';
import { FlowStore } from '../../src/dataplane/services/kernel/core/flow-store.ts';
import { FlowSweep } from '../../src/dataplane/services/kernel/core/flow-sweep.ts';
import { KernelVips } from '../../src/dataplane/services/kernel/core/kernel-vips.ts';
import { ServiceTables } from '../../src/dataplane/services/kernel/core/service-tables.ts';
import { Upcalls } from '../../src/dataplane/services/kernel/core/upcalls.ts';
import { EventRing } from '../../src/dataplane/services/kernel/io/event-ring.ts';
import { numberOfAddress } from '../../src/dataplane/services/offload.ts';
import { addressWords } from '../../src/dataplane/services/ports/client-address.ts';
import { checksum, checksum6, ethernet, ip4, ipv4, ipv6, mac, udp } from './frames.ts';
import type { TaskHealth } from './unready-tasks.ts';

export const [FIN, SYN, RST, ACK] = [1, 2, 4, 16];
/** Stations are numbers; the others are backends. */
export const [CLIENT, VIP] = [1, 100];
const TC_ACT_SHOT = 2;
const VNI = 7;

export interface Segment {
  from: number;
  to: number;
  ports: readonly [number, number];
  /** Absent: UDP. */
  flags?: number;
  sequence?: number;
  acknowledgment?: number;
  data?: Buffer;
  is6?: boolean;
  /** These are IPv4 options. */
  options?: Buffer;
}

/** Where a starved data process stops: before it reads an upcall, or between its decision and the order. */
type StallPoint = 'upcall' | 'order';

const addressOf = (n: number, is6 = false) => (is6 ? `fd00:1::${n}` : `10.0.1.${n}`);
const wordsOf = (n: number, is6 = false) =>
  [...addressWords(addressOf(n, is6))] as unknown as AddressWords;
export const macOf = (n: number) =>
  n === VIP ? VIP_MAC_TEXT : `02:00:00:00:00:${n.toString(16).padStart(2, '0')}`;
const macNumber = (n: number) => mac(macOf(n)).readUIntBE(0, 6);

function transportOf({
  ports,
  flags,
  sequence = 0,
  acknowledgment = 0,
  data = Buffer.alloc(0),
}: Segment): Buffer {
  if (flags === undefined) return udp(...ports, data);
  const tcp = udp(...ports, Buffer.concat([Buffer.alloc(12), data]));
  tcp.writeUInt32BE(sequence >>> 0, 4);
  tcp.writeUInt32BE(acknowledgment >>> 0, 8);
  tcp.writeUInt16BE(0x5000 | flags, 12);
  return tcp;
}

/** With valid checksums. */
export function frameOf(segment: Segment): Buffer {
  const { from, to, is6, options = Buffer.alloc(0) } = segment;
  const [source, destination] = [addressOf(from, is6), addressOf(to, is6)];
  const [protocol, field] = segment.flags === undefined ? [17, 6] : [6, 16];
  const body = transportOf(segment);
  const length = Buffer.of(0, protocol, body.length >> 8, body.length);
  const sum = is6
    ? checksum6(source, destination, protocol, body)
    : checksum(Buffer.concat([ip4(source), ip4(destination), length, body]));
  body.writeUInt16BE(protocol === 17 ? sum || 0xffff : sum, field);
  if (is6)
    return ethernet(
      macOf(to),
      macOf(from),
      0x86dd,
      ipv6({ source, destination, next: protocol }, body),
    );
  const packet = ipv4({ source, destination, protocol }, Buffer.concat([options, body]));
  packet.fill(0, 10, 12)[0] = 0x45 + options.length / 4;
  packet.writeUInt16BE(checksum(packet.subarray(0, 20 + options.length)), 10);
  return ethernet(macOf(to), macOf(from), 0x0800, packet);
}

/** The programs with one attachment, `CLIENT`, and the cores of an agent. Frames go between them by BPF_PROG_TEST_RUN. */
export class FlowRig {
  readonly programs: Programs;
  /** Frames that have left the programs. */
  readonly out: Buffer[] = [];
  agent!: ReturnType<typeof createAgent>;
  readonly #ring: EventRing;
  readonly #socket = openUdpSocket('127.0.0.1', 0);
  #stall: { readonly at: StallPoint; readonly waiting: (() => void)[] } | undefined;

  constructor(t: Test, flags = 0, programs = new Programs()) {
    this.programs = programs;
    const { maps } = programs;
    this.#ring = new EventRing(maps.events.fd, MAPS.events.entriesMax);
    t.teardown(() => {
      closeSync(this.#socket);
      this.#ring.close();
      this.programs.close();
    });
    // Test runs arrive on loopback.
    maps.ports.set(
      indexKey(1),
      encode('port', { vni: VNI, veth: 1, tap: 2, mtu: 1450, mac: macNumber(CLIENT), flags }),
    );
    maps.flow_setup.set(indexKey(0), encode('flow_setup', { balancer: 3, is_current: 1 }));
    for (let n = 2; n < 10; n++) {
      for (const is6 of [false, true])
        maps.neighbors.set(
          encode('neighbor_key', { vni: VNI, address: wordsOf(n, is6) }),
          mac(macOf(n)),
        );
      maps.endpoints.set(
        encode('endpoint_key', { vni: VNI, mac: macNumber(n) }),
        encode('endpoint', {}),
      );
    }
    this.startAgent();
  }

  get nowMs(): number {
    return Number(process.hrtime.bigint()) / 1e6;
  }

  stopAgent(): void {
    this.programs.maps.sockets.delete(indexKey(0));
  }

  startAgent(): void {
    this.programs.maps.sockets.set(indexKey(0), indexKey(this.#socket));
    this.loseEvents();
    this.agent = createAgent(this, (frame) =>
      this.#runUnlessStalled('order', () => this.#run('from_balancer', frame)),
    );
  }

  /** Queues upcalls or orders until `resume`. The programs continue meanwhile. */
  stall(at: StallPoint): void {
    this.#stall = { at, waiting: [] };
  }

  /** @returns The frames that the queued work has sent. */
  resume(): Buffer[] {
    const waiting = this.#stall?.waiting ?? [];
    this.#stall = undefined;
    for (const work of waiting) work();
    return this.out.splice(0);
  }

  setBackends(ready: readonly number[], balance = {}, draining: readonly number[] = []): void {
    const stateOf = (n: number) => (ready.includes(n) ? 'ready' : 'draining');
    this.setTasks(new Map([...ready, ...draining].map((n) => [n, { state: stateOf(n) }])), balance);
  }

  setTasks(
    tasks: ReadonlyMap<
      number,
      TaskHealth | { readonly state: 'reserve' | 'starting' | 'ready'; readonly key?: string }
    >,
    balance = {},
  ): void {
    const backends = Array.from(tasks, ([n, health]) => ({
      key: String(n),
      ...health,
      weight: n,
      isLocal: n === 2,
      mac: macNumber(n),
      words4: wordsOf(n),
      words6: wordsOf(n, true),
    }));
    const addresses = [wordsOf(VIP), wordsOf(VIP, true)];
    const vipsSet = [
      {
        vni: VNI,
        serviceId: 'web',
        addresses,
        balance: { ...DEFAULT_BALANCE, ...balance },
        backends,
      },
    ];
    this.agent.vips.apply({ vipsSet, vipsRemoved: [], backendsChanged: [] }, this.nowMs);
  }

  /** Makes `CLIENT` the task of a second service. */
  setClientService(memberKey: string): void {
    const task = { key: 'client', state: 'ready', weight: 1, isLocal: true } as const;
    const backends = [
      { ...task, mac: macNumber(CLIENT), words4: wordsOf(CLIENT), words6: undefined },
    ];
    const balance = { ...DEFAULT_BALANCE, memberKey };
    const vipsSet = [
      { vni: VNI, serviceId: 'client', addresses: [wordsOf(VIP + 1)], balance, backends },
    ];
    this.agent.vips.apply({ vipsSet, vipsRemoved: [], backendsChanged: [] }, this.nowMs);
  }

  /** Open flows, as the balancer counts them. */
  activeOf(backend: number): number | undefined {
    this.deliverEvents();
    return this.agent.tables
      .get({ vni: VNI, number: numberOfAddress(wordsOf(VIP)) })
      ?.service.balancer.activeOf(String(backend));
  }

  deliverEvents(): void {
    const { accounting } = this.agent;
    accounting.tick(this.nowMs, this.#ring.read(accounting.handle) === 'full');
  }

  loseEvents(): void {
    this.#ring.read(() => {});
  }

  /** @returns The frames that the sweep has sent. */
  sweep(afterMs = 0): Buffer[] {
    this.deliverEvents();
    const nowMs = this.nowMs + afterMs;
    Array.from(this.agent.sweep.flows(nowMs));
    Array.from(this.agent.sweep.returnPaths(nowMs));
    return this.out.splice(0);
  }

  /** From the attachment or to it. @returns What comes out; empty if nothing. */
  pass(frame: Buffer): Buffer {
    return this.passTo(frame[11] === CLIENT ? 'from_endpoint' : 'from_agent', frame);
  }

  /** Like `pass`, but begins at any program. @param context The `struct __sk_buff` for that program. */
  passTo(name: ProgramName, frame: Buffer, context?: Buffer): Buffer {
    this.#run(name, frame, 0, context);
    return Buffer.concat(this.out.splice(0));
  }

  /** Sends a first packet. The backend is the last byte of the MAC that it goes to. */
  open(port: number, { isUdp = false, service = 80 } = {}) {
    const up = (more: Partial<Segment> = {}) =>
      this.pass(frameOf({ from: CLIENT, to: VIP, ports: [port, service], ...more }));
    const first = up(isUdp ? { data: Buffer.from('x') } : { flags: SYN, sequence: 99 });
    const [backend, moved] = [first.readUInt8(5), first.readUInt16BE(34)];
    const down = (more: Partial<Segment> = {}) =>
      this.pass(frameOf({ from: backend, to: CLIENT, ports: [service, moved], ...more }));
    return { backend, moved, up, down };
  }

  /** The next sequence numbers are 100 and 500. */
  connect(port: number, service = 80) {
    const flow = this.open(port, { service });
    flow.down({ flags: SYN | ACK, sequence: 499, acknowledgment: 100 });
    flow.up({ flags: ACK, sequence: 100, acknowledgment: 500 });
    return flow;
  }

  /** @returns The frames that the agent's queue of fragments has sent. */
  pollFragments(afterMs = 0): Buffer[] {
    this.agent.upcalls.fragments.poll(this.nowMs + afterMs);
    return this.out.splice(0);
  }

  #runUnlessStalled(at: StallPoint, work: () => void): void {
    if (this.#stall?.at === at) this.#stall.waiting.push(work);
    else work();
  }

  #run(name: ProgramName, sent: Buffer, hops = 0, context?: Buffer): void {
    const { verdict, frame } = runProgram(this.programs.loadLate(name), sent, context);
    if (verdict === TC_ACT_SHOT) return;
    const what = frame.readUInt32LE() === 1 ? frame[4] : undefined;
    // A test run does not show where a frame is redirected to: one that keeps coming back was declined.
    const isBalancer = name === 'from_balancer' || name === 'from_firewall';
    if (isBalancer && frame.subarray(0, 6).equals(mac(VIP_MAC_TEXT)) && hops < 2)
      this.#run('from_endpoint', frame, hops + 1);
    else if (what === undefined) this.out.push(frame);
    else if (what === CONSTANTS.DO_BALANCE || what === CONSTANTS.DO_DIRECT)
      this.#run('from_balancer', frame, hops + 1);
    else
      this.#runUnlessStalled('upcall', () => {
        this.deliverEvents();
        this.agent.upcalls.answer(frame, this.nowMs);
      });
  }
}

function createAgent(
  rig: { readonly programs: Programs; readonly nowMs: number },
  send: (frame: Buffer) => void,
) {
  const tables = new ServiceTables(rig.programs.maps);
  const accounting = new FlowAccounting(tables, 0);
  const sender = new FlowSender(send);
  const parts = { tables, accounting, sender, store: new FlowStore(rig.programs.maps) };
  parts.store.confineUdp(rig.programs.flowsMax);
  const sweep = new FlowSweep(parts, rig.programs.flowsMax);
  const vips: KernelVips = new KernelVips(1, {
    set: (service): void => {
      sweep.removed(service, tables.set(service, rig.nowMs), rig.nowMs);
      accounting.place(service);
    },
    remove: (id) => tables.remove(id),
  });
  return { ...parts, sweep, vips, upcalls: new Upcalls(parts) };
}
