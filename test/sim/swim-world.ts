import { Prng } from '../../src/base/prng.ts';
import { PROFILES, type SwimConfig } from '../../src/gossip/core/config.ts';
import type { RosterEntry } from '../../src/gossip/core/hearsay.ts';
import {
  type MembershipChange,
  type SwimInput,
  SwimMembership,
} from '../../src/gossip/core/membership.ts';
import type { ConnectResult } from '../../src/gossip/core/probe.ts';
import { type GossipRoute, streamRoute } from '../../src/gossip/core/reachability.ts';
import { OVERHEAD_BYTES } from '../../src/gossip/io/member-cipher.ts';
import type { MemberEndpoint } from '../../src/gossip/wire/endpoint.ts';
import {
  decodePacket,
  encodePacket,
  type Packet,
  swimPacketBytes,
} from '../../src/gossip/wire/packet.ts';
import type { MemberId, MemberState } from '../../src/gossip/wire/update.ts';

export interface WorldConfig {
  readonly seed: number;
  readonly swim: SwimConfig;
  /** One-way latency, uniformly distributed between the two. */
  readonly latencyMs: readonly [number, number];
  /** Loss rate of datagrams, and of the two packets of a TCP handshake. */
  readonly loss: number;
  /** It receives the changes in place of `seen`. Packets are then only measured, and not encoded. */
  readonly observer?: {
    onChange(seen: Seen): void;
    /** The node has sent or received a datagram. */
    onPacket(node: string, bytes: number): void;
    onStep(node: string): void;
  };
}

export const QUIET: Omit<WorldConfig, 'seed'> = {
  swim: PROFILES.lan,
  latencyMs: [0.2, 2],
  loss: 0,
};

/** A state change observed by one node. */
export interface Seen {
  readonly atMs: number;
  readonly by: string;
  readonly member: string;
  readonly to: MemberState;
}

/** The link between a node and the others. */
export interface Link {
  /** Admits only replies, for 30 s; `symmetric` has one mapping per destination. */
  readonly nat?: 'port-restricted' | 'symmetric';
  readonly dropsUdp?: boolean;
  /** In each direction. */
  readonly delayMs?: number;
  readonly loss?: number;
}

interface Node {
  readonly id: MemberId;
  endpoint: MemberEndpoint;
  core: SwimMembership;
  /** `exited`: the host refuses connections. `off`: the host does not reply. */
  state: 'up' | 'exited' | 'off';
  /** Incremented at each start, to ignore events of an earlier process. */
  life: number;
  stalledUntilMs: number;
  backlog: SwimInput[];
  /** Offset of the node's monotonic clock. */
  readonly clockMs: number;
  plannedMs: number | undefined;
}

interface Event {
  readonly atMs: number;
  readonly order: number;
  readonly act: () => void;
}

const MAPPING_MS = 30_000;

/** Membership cores on a virtual network and clock. All randomness comes from one seed. */
export class SwimWorld {
  readonly prng: Prng;
  readonly #config: WorldConfig;
  readonly nodes = new Map<string, Node>();
  readonly #byEndpoint = new Map<string, Node>();
  readonly #events: Event[] = [];
  #order = 0;
  nowMs = 0;
  loss: number;
  /** Partition of each node. Packets between partitions are lost. */
  readonly #group = new Map<string, number>();
  readonly seen: Seen[] = [];
  readonly violations: string[] = [];
  readonly links = new Map<string, Link>();
  /** Relays streams; without one, they carry nothing. */
  hub: string | undefined;
  /** These nodes reach every partition. */
  readonly bridges = new Set<string>();
  /** Called for each packet that arrives. */
  onDelivery: ((from: string, to: string, bytes: number) => void) | undefined;
  /** These nodes receive nothing. */
  readonly deaf = new Set<string>();
  readonly #withoutStreams = new Set<string>();
  /** Sent and received, by node. */
  readonly packetsOf = new Map<string, number>();
  /** By outer and remote endpoint. */
  readonly #mappings = new Map<string, { readonly node: Node; readonly usedMs: number }>();
  readonly #outerPorts = new Map<string, number>();
  /** The managers' list. It keeps each node's first address, as if no manager were reachable afterwards. */
  readonly roster = new Map<string, RosterEntry>();
  /** The nodes that another has reported for false claims. */
  readonly liars = new Set<string>();
  packets = 0;
  bytes = 0;

  constructor(config: WorldConfig) {
    this.#config = config;
    this.prng = new Prng(config.seed);
    this.loss = config.loss;
  }

  /** Starts or restarts a node. */
  start(id: string, seeds: readonly string[], address?: string): void {
    const before = this.nodes.get(id);
    const index = this.nodes.size + 1;
    const endpoint = {
      address: address ?? before?.endpoint.address ?? `10.0.${index >> 8}.${index & 255}`,
      port: 7946,
    };
    const node: Node = {
      id: id as MemberId,
      endpoint,
      core: this.#newCore(id, endpoint),
      state: 'up',
      life: (before?.life ?? 0) + 1,
      stalledUntilMs: 0,
      backlog: [],
      clockMs: this.prng.nextFloat() * 1e9,
      plannedMs: undefined,
    };
    this.nodes.set(id, node);
    if (this.links.get(id)?.nat === undefined) this.#byEndpoint.set(keyOf(endpoint), node);
    this.roster.getOrInsertComputed(id, () => ({
      endpoint,
      publicKey: new Uint8Array(),
      isDown: false,
      isManager: index === 1,
    }));
    this.#step(node, { kind: 'roster', roster: this.roster });
    const at = seeds.map((member) => ({ ...this.node(member).endpoint, member }));
    this.#step(node, at.length > 0 ? { kind: 'join', seeds: at } : { kind: 'timeout' });
  }

  node(id: string): Node {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  move(id: string, address: string): void {
    const node = this.node(id);
    this.#byEndpoint.delete(keyOf(node.endpoint));
    node.endpoint = { ...node.endpoint, address };
    this.#byEndpoint.set(keyOf(node.endpoint), node);
    this.#step(node, { kind: 'move', endpoint: node.endpoint });
  }

  /** The node's connections carry nothing from now on, like those of an address that it no longer has. */
  cutStreams(id: string): void {
    this.#withoutStreams.add(id);
  }

  /** The process exits; its host refuses connections. */
  kill(id: string): void {
    this.node(id).state = 'exited';
  }

  /** The host is off: no replies at all. */
  powerOff(id: string): void {
    this.node(id).state = 'off';
  }

  leave(id: string): void {
    this.roster.set(id, { ...(this.roster.get(id) as RosterEntry), isDown: true });
    this.#step(this.node(id), { kind: 'leave' });
  }

  stall(id: string, forMs: number): void {
    const node = this.node(id);
    node.stalledUntilMs = this.nowMs + forMs;
    this.#at(node.stalledUntilMs, () => this.#resume(node));
  }

  input(id: string, input: SwimInput): void {
    this.#step(this.node(id), input);
  }

  partition(groups: readonly (readonly string[])[]): void {
    this.#group.clear();
    for (const [i, group] of groups.entries()) for (const id of group) this.#group.set(id, i + 1);
  }

  heal(): void {
    this.#group.clear();
  }

  isReachable(from: string, to: string): boolean {
    return this.#reaches(this.node(from), this.node(to));
  }

  at(atMs: number, act: () => void): void {
    this.#at(atMs, act);
  }

  /** Runs to `untilMs`, or until `done` returns true after an event. */
  run(untilMs: number, done?: () => boolean): boolean {
    for (;;) {
      if (done?.() === true) return true;
      const next = this.#events[0];
      if (next === undefined || next.atMs > untilMs) {
        this.nowMs = untilMs;
        return false;
      }
      this.#pop();
      this.nowMs = next.atMs;
      next.act();
    }
  }

  /** The state of `member` as known to `by`. */
  view(by: string, member: string): { state: MemberState; incarnation: number } | undefined {
    const update = this.node(by)
      .core.updates()
      .find((held) => held.member === member);
    return update === undefined
      ? undefined
      : { state: update.state, incarnation: update.incarnation };
  }

  get up(): Node[] {
    return [...this.nodes.values()].filter((node) => node.state === 'up');
  }

  /** Whether all running nodes consider each other alive, at the right endpoints. */
  isConverged(): boolean {
    const up = this.up;
    return up.every((node) => {
      const alive = new Map<string, MemberEndpoint>();
      for (const { member, state, endpoint } of node.core.updates()) {
        if (state === 'alive') alive.set(member, endpoint);
      }
      return up.every(({ id, endpoint }) => keyOf(endpoint) === keyOf(alive.get(id)));
    });
  }

  #newCore(id: string, endpoint: MemberEndpoint): SwimMembership {
    const { swim } = this.#config;
    const prng = new Prng(this.prng.nextUint32());
    const identity = { id: id as MemberId, endpoint };
    return new SwimMembership(swim, identity, swim.packetBytesMax - OVERHEAD_BYTES, prng);
  }

  #step(node: Node, input: SwimInput): void {
    if (node.state !== 'up') return;
    if (node.stalledUntilMs > this.nowMs) {
      node.backlog.push(input);
      return;
    }
    node.core.step(input, node.clockMs + this.nowMs);
    this.#config.observer?.onStep(node.id);
    const ready = node.core.takeReady();
    for (const change of ready.changes) this.#onChange(node, change);
    for (const { to, packet } of ready.sends) this.#transmit(node, to, packet);
    for (const { id, endpoint, timeoutMs } of ready.connects) {
      this.#connect(node, id, endpoint, timeoutMs);
    }
    for (const liar of ready.liars) this.liars.add(liar);
    if (ready.hasLeft) node.state = 'exited';
    this.#schedule(node);
  }

  #onChange(node: Node, { update, forgotten }: MembershipChange): void {
    if (forgotten) return;
    const seen = { atMs: this.nowMs, by: node.id, member: update.member, to: update.state };
    if (this.#config.observer === undefined) this.seen.push(seen);
    else this.#config.observer.onChange(seen);
  }

  #schedule(node: Node): void {
    const deadlineMs = node.core.nextDeadlineMs();
    if (deadlineMs === undefined) return;
    const atMs = Math.max(this.nowMs, deadlineMs - node.clockMs);
    if (node.plannedMs !== undefined && node.plannedMs <= atMs && node.plannedMs >= this.nowMs) {
      return;
    }
    node.plannedMs = atMs;
    const { life } = node;
    this.#at(atMs, () => {
      if (node.life !== life || this.nodes.get(node.id) !== node) return;
      if (node.plannedMs === atMs) node.plannedMs = undefined;
      if (node.stalledUntilMs > this.nowMs) return;
      this.#step(node, { kind: 'timeout' });
    });
  }

  /** Like an event loop: timers first, then the received packets. */
  #resume(node: Node): void {
    if (node.stalledUntilMs > this.nowMs) return;
    const backlog = node.backlog;
    node.backlog = [];
    this.#step(node, { kind: 'timeout' });
    for (const input of backlog) this.#step(node, input);
  }

  #transmit(from: Node, to: GossipRoute, packet: Packet): void {
    if (to.stream !== undefined && this.nodes.get(this.hub ?? '')?.state !== 'up') return;
    const recipient = to.stream ?? to.member;
    if (recipient === undefined) throw new Error(`${from.id} sent a packet that it cannot tag`);
    const bytes = swimPacketBytes(packet) + OVERHEAD_BYTES;
    this.packets += 1;
    this.bytes += bytes;
    if (bytes > this.#config.swim.packetBytesMax) {
      this.violations.push(`${from.id} sent ${bytes} bytes`);
    }
    if (this.prng.chance(this.loss)) return;
    const source =
      to.stream === undefined
        ? { ...this.#translate(from, to), member: from.id }
        : streamRoute(from.id);
    this.#count(from, bytes);
    this.#at(this.nowMs + this.#latencyMs(), () => {
      const target =
        to.stream === undefined
          ? (this.#nodeAt(from, to) ?? this.#behind(to, source))
          : this.nodes.get(to.stream);
      if (target === undefined || !this.#reaches(from, target)) return;
      if (this.deaf.has(target.id) || target.id !== recipient) return;
      if (this.#drops(from, to) || this.#drops(target, to)) return;
      const decoded = this.#config.observer ? { packet } : decodePacket(encodePacket(packet));
      if (typeof decoded === 'string') throw new Error(`${from.id} sent what is ${decoded}`);
      this.#count(target, bytes);
      this.onDelivery?.(from.id, target.id, bytes);
      const deliver = () => this.#step(target, { kind: 'packet', source, packet: decoded.packet });
      this.#at(this.nowMs + this.#delayMs(from, target), deliver);
    });
  }

  #count({ id }: Node, bytes: number): void {
    this.#config.observer?.onPacket(id, bytes);
    this.packetsOf.set(id, (this.packetsOf.get(id) ?? 0) + 1);
  }

  #nodeAt(from: Node, to: MemberEndpoint): Node | undefined {
    return keyOf(to) === keyOf(from.endpoint) ? from : this.#byEndpoint.get(keyOf(to));
  }

  /** @returns The source that the receiver sees. */
  #translate(node: Node, to: MemberEndpoint): MemberEndpoint {
    const nat = this.links.get(node.id)?.nat;
    if (nat === undefined) return node.endpoint;
    const key = `${node.id} ${nat === 'symmetric' ? keyOf(to) : ''}`;
    const port = this.#outerPorts.getOrInsertComputed(
      key,
      () => 1 + (this.#outerPorts.size % 65_535),
    );
    const outer = { address: '203.0.113.1', port };
    this.#mappings.set(`${keyOf(outer)} ${keyOf(to)}`, { node, usedMs: this.nowMs });
    return outer;
  }

  #behind(outer: MemberEndpoint, source: MemberEndpoint): Node | undefined {
    const mapping = this.#mappings.get(`${keyOf(outer)} ${keyOf(source)}`);
    return mapping && this.nowMs - mapping.usedMs < MAPPING_MS ? mapping.node : undefined;
  }

  #drops({ id }: Node, { stream }: GossipRoute): boolean {
    const { dropsUdp = false, loss = 0 } = this.links.get(id) ?? {};
    const isCut = stream === undefined ? dropsUdp : this.#withoutStreams.has(id);
    return isCut || (loss > 0 && this.prng.chance(loss));
  }

  #delayMs(...ends: readonly (Node | undefined)[]): number {
    return ends.reduce((sum, end) => sum + (this.links.get(end?.id ?? '')?.delayMs ?? 0), 0);
  }

  #connect(from: Node, id: number, to: MemberEndpoint, timeoutMs: number): void {
    const target = this.#nodeAt(from, to);
    const isLost = this.loss > 0 && (this.prng.chance(this.loss) || this.prng.chance(this.loss));
    const isReached =
      target !== undefined && target.state !== 'off' && this.#reaches(from, target) && !isLost;
    let result: ConnectResult = 'timeout';
    if (isReached && target.state === 'exited') result = 'refused';
    else if (isReached) result = target.stalledUntilMs > this.nowMs ? 'connected' : 'answered';
    const isSlow = result === 'timeout' || result === 'connected';
    const delayMs = isSlow ? timeoutMs : 2 * this.#latencyMs() + 4 * this.#delayMs(from, target);
    const { life } = from;
    this.#at(this.nowMs + delayMs, () => {
      if (this.nodes.get(from.id)?.life === life) {
        this.#step(from, { kind: 'connect', id, result });
      }
    });
  }

  #reaches(a: Node, b: Node): boolean {
    if (this.bridges.has(a.id) || this.bridges.has(b.id)) return true;
    return (this.#group.get(a.id) ?? 0) === (this.#group.get(b.id) ?? 0);
  }

  #latencyMs(): number {
    const [min, max] = this.#config.latencyMs;
    return min + this.prng.nextFloat() * (max - min);
  }

  #at(atMs: number, act: () => void): void {
    const events = this.#events;
    const event = { atMs, order: this.#order++, act };
    let i = events.push(event) - 1;
    while (i > 0) {
      const parent = (i - 1) >> 1;
      if (isBefore(events[parent] as Event, event)) break;
      events[i] = events[parent] as Event;
      i = parent;
    }
    events[i] = event;
  }

  #pop(): void {
    const events = this.#events;
    const last = events.pop() as Event;
    if (events.length === 0) return;
    let i = 0;
    for (;;) {
      let child = 2 * i + 1;
      if (child >= events.length) break;
      const right = child + 1;
      if (right < events.length && isBefore(events[right] as Event, events[child] as Event)) {
        child = right;
      }
      if (isBefore(last, events[child] as Event)) break;
      events[i] = events[child] as Event;
      i = child;
    }
    events[i] = last;
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.atMs === b.atMs ? a.order < b.order : a.atMs < b.atMs;
}

function keyOf(endpoint: MemberEndpoint | undefined): string {
  return endpoint === undefined ? '' : `${endpoint.address} ${endpoint.port}`;
}

export function names(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `n${i + 1}`);
}

/** A world whose members have joined through the first one and converged. */
export function settledWorld(count: number, config: WorldConfig): SwimWorld {
  const world = new SwimWorld(config);
  const [first, ...rest] = names(count) as [string, ...string[]];
  world.start(first, []);
  for (const id of rest) world.start(id, [first]);
  if (
    !world.run(
      60_000,
      everyMs(world, 50, () => world.isConverged()),
    )
  ) {
    throw new Error(`seed ${config.seed}: did not settle`);
  }
  world.run(world.nowMs + 2_000);
  return world;
}

/** Evaluates an expensive condition once per interval of virtual time. */
export function everyMs(world: SwimWorld, intervalMs: number, test: () => boolean): () => boolean {
  let nextMs = 0;
  return () => {
    if (world.nowMs < nextMs) return false;
    nextMs = world.nowMs + intervalMs;
    return test();
  };
}

/** A settled world whose members rest. */
export function idleWorld(count: number, seed: number, swim = QUIET.swim): SwimWorld {
  const world = settledWorld(count, { ...QUIET, swim, seed });
  world.run(world.nowMs + 40_000 + 15_000 * world.prng.nextFloat());
  world.seen.length = 0;
  return world;
}

/** Time until all other members know that these are dead. */
export function detectionMs(world: SwimWorld, lost: readonly string[]): number {
  const startMs = world.nowMs;
  const others = world.up.filter(({ id }) => !lost.includes(id));
  const isKnown = () =>
    others.every(({ id }) => lost.every((member) => world.view(id, member)?.state === 'dead'));
  world.run(startMs + 120_000, everyMs(world, 50, isKnown));
  return world.nowMs - startMs;
}
