import type { Test } from 'tap';
import { runProgram } from '../../src/dataplane/kernel/io/bpf.ts';
import { BpfPolicyMaps } from '../../src/dataplane/kernel/io/policy-maps.ts';
import { Programs } from '../../src/dataplane/kernel/io/programs.ts';
import { encode, indexKey } from '../../src/dataplane/kernel/wire/layout.ts';
import {
  type CountedFlow,
  FlowCounts,
  type PolicyUpdate,
  REFUSAL_MAC,
} from '../../src/dataplane/overlay/index.ts';
import { mac } from './frames.ts';
import { macOfEndpoint, vtepAddressOf } from './overlay.ts';
import { type Sent, VipBench } from './vips.ts';

export const VNI = 4097;
const TC_ACT_SHOT = 2;

export const macNumber = (n: number) => mac(macOfEndpoint(n)).readUIntBE(0, 6);

/** Says what has become of a frame for endpoint 1. */
export interface Outcome {
  readonly isDelivered: boolean;
  /** These are resets and ICMP errors. */
  readonly answers: readonly Sent[];
}

/** One data path with the tables of `vipInputs`, seen from the local endpoint 1. */
export interface PolicyPath {
  apply(update: Partial<PolicyUpdate>): void;
  receive(frame: Buffer): Outcome;
  send(frame: Buffer): void;
  /** Lets time pass for the sessions. */
  wait(ms: number): void;
  takeCounts(): { readonly flows: readonly CountedFlow[]; readonly overflow: number };
  /** Another data process takes over, and gets these rows. */
  succeed(rows: Partial<PolicyUpdate>): void;
}

export const toUpdate = (update: Partial<PolicyUpdate>): PolicyUpdate => ({
  identitiesRemoved: [],
  policiesRemoved: [],
  identitiesSet: [],
  policiesSet: [],
  ...update,
});

export class ThreadPath implements PolicyPath {
  bench = new VipBench();

  apply(update: Partial<PolicyUpdate>): void {
    this.bench.vtep.policy.apply(toUpdate(update));
  }

  /** Endpoints 2 and 5 are local, 4 is at node c, and all others are at b. */
  receive(frame: Buffer): Outcome {
    const from = frame.readUInt8(11);
    const sent = [2, 5].includes(from)
      ? this.bench.egress(`port-${from}`, frame)
      : this.bench.ingress(vtepAddressOf(from === 4 ? 'c' : 'b'), frame);
    const isCopy = (one: Sent) => one.frame.equals(frame);
    return {
      isDelivered: sent.some((one) => isCopy(one) && one.to === 'port-1'),
      answers: sent.filter((one) => !isCopy(one)),
    };
  }

  send(frame: Buffer): void {
    this.bench.egress('port-1', frame);
  }

  wait(ms: number): void {
    this.bench.nowMs += ms;
  }

  takeCounts() {
    return this.bench.vtep.policy.counts.take();
  }

  succeed(rows: Partial<PolicyUpdate>): void {
    const before = this.bench;
    this.bench = new VipBench();
    this.bench.nowMs = 1_000_000;
    this.apply(rows);
    before.copyTo(this.bench);
  }
}

/** Runs the programs by BPF_PROG_TEST_RUN, with a packet core that answers what they refuse. */
export class ProgramPath implements PolicyPath {
  readonly programs = new Programs();
  maps = new BpfPolicyMaps(this.programs);
  readonly #thread = new VipBench();

  constructor(t: Test) {
    t.teardown(() => this.programs.close());
    // Test runs arrive on loopback.
    const port = { vni: VNI, veth: 1, tap: 2, mtu: 1450, mac: macNumber(1) };
    this.programs.maps.ports.set(indexKey(1), encode('port', port));
    for (let index = 0; index < 3; index++) this.#thread.vtep.policy.setEvaluator(index, 'kernel');
  }

  /** Empties the maps, which is much faster than loading the programs again. */
  clear(): this {
    const { tcp_peers, udp_peers } = this.programs.maps;
    for (const map of [tcp_peers, udp_peers]) map.drain();
    this.succeed({});
    this.maps.settle();
    this.takeCounts();
    return this;
  }

  apply(update: Partial<PolicyUpdate>): void {
    this.maps.apply(toUpdate(update));
  }

  receive(sent: Buffer): Outcome {
    const { verdict, frame } = runProgram(this.programs.fds.from_agent, sent);
    if (frame.readUIntBE(0, 6) !== REFUSAL_MAC)
      return { isDelivered: verdict !== TC_ACT_SHOT, answers: [] };
    return { isDelivered: false, answers: this.#thread.egress('port-1', frame) };
  }

  send(frame: Buffer): void {
    runProgram(this.programs.fds.from_endpoint, frame);
  }

  wait(ms: number): void {
    // The clock of this cache would have ticked.
    const { passed } = this.programs.maps;
    passed.set(indexKey(0), (passed.get(indexKey(0)) as Buffer).fill(0));
    this.ageSessions(ms);
  }

  ageSessions(ms: number): void {
    const { tcp_peers, udp_peers, denials } = this.programs.maps;
    this.#thread.nowMs += ms;
    denials.set(indexKey(0), encode('policy_state', {}));
    for (const map of [tcp_peers, udp_peers])
      for (const [key, value] of map.entries()) {
        value.writeBigInt64LE(value.readBigInt64LE() - BigInt(ms) * 1_000_000n);
        map.set(key, value);
      }
  }

  takeCounts() {
    const counts = new FlowCounts(Number.POSITIVE_INFINITY);
    counts.addAll(this.maps.takeCounts());
    return counts.take();
  }

  succeed(rows: Partial<PolicyUpdate>): void {
    this.maps = new BpfPolicyMaps(this.programs);
    this.apply(rows);
  }
}
