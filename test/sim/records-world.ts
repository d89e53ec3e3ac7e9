import { createHash } from 'node:crypto';
import { groupBy } from '../../src/base/collections.ts';
import { Prng } from '../../src/base/prng.ts';
import {
  RecordCore,
  type RecordInput,
  type RecordReady,
} from '../../src/gossip/core/record-core.ts';
import type { AnswerProofs } from '../../src/gossip/core/rounds.ts';
import { decodeGossip, encodeGossip } from '../../src/gossip/wire/record-delta.ts';
import { decodeExchange, encodeExchange } from '../../src/gossip/wire/record-exchange.ts';
import { decodeRound, encodeRound } from '../../src/gossip/wire/round.ts';
import { Counts } from './fleet/counts.ts';
import { Scheduler } from './raft/scheduler.ts';

export const sha256 = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest();

export interface WorldConfig {
  readonly seed: number;
  readonly nodeCount: number;
  /** Loss rate of gossip messages, per receiver. */
  readonly lossRate: number;
  readonly duplicateRate: number;
  readonly latencyMsMax: number;
  /** Time until all members detect that another one is unreachable or back. */
  readonly detectMs: number;
  readonly proofsOf?: (id: string) => AnswerProofs;
  readonly idOf?: (index: number) => string;
}

interface Stream {
  readonly member: string;
  readonly exchange: number;
  readonly other: { readonly member: string; readonly exchange: number };
}

/** gossipsub brings a node each message from up to this many neighbours, and takes it to as many. */
const MESH_DEGREE = 6;

export class SimNode {
  readonly id: string;
  readonly index: number;
  readonly counts = new Counts();
  core: RecordCore;
  timerMs = Number.POSITIVE_INFINITY;
  readonly topics = new Set<string>();
  readonly connections = new Set<string>();
  readonly streams = new Map<number, Stream>();
  /** These messages of rounds wait for a connection. */
  readonly unsent = new Map<string, Buffer[]>();
  /** A frozen process leaves its inputs in this queue. */
  frozen: RecordInput[] | undefined;
  boot = 0;
  inbound = 0;
  up = true;
  group = 0;

  constructor(id: string, index: number, core: RecordCore) {
    this.id = id;
    this.index = index;
    this.core = core;
  }
}

/**
 * Nodes with the production core and wire formats on a virtual clock. Gossip is lost, duplicated
 * and reordered. Connections and streams keep the order, and break in crashes and partitions.
 */
export class RecordsWorld {
  readonly nodes = new Map<string, SimNode>();
  readonly config: WorldConfig;
  readonly prng: Prng;
  gossipCount = 0;
  exchangeCount = 0;
  roundMessageCount = 0;
  readonly #time = new Scheduler(Number.POSITIVE_INFINITY);
  readonly #admitted: ReadonlySet<string>;
  readonly #lastArrivalMs = new Map<string, number>();

  constructor(config: WorldConfig) {
    this.config = config;
    this.prng = new Prng(config.seed);
    this.#time.nowMs = 1_000;
    for (let i = 0; i < config.nodeCount; i++) {
      const id = config.idOf?.(i) ?? `node-${i}`;
      this.nodes.set(id, new SimNode(id, i, this.#newCore(id, i, 0)));
    }
    this.#admitted = new Set(this.nodes.keys());
    for (const node of this.nodes.values())
      this.input(node, { kind: 'admitted', ids: this.#admitted });
    this.updateMembers();
  }

  get nowMs(): number {
    return this.#time.nowMs;
  }

  node(index: number): SimNode {
    const node = this.nodes.get(`node-${index}`);
    if (node === undefined) throw new Error('no such node');
    return node;
  }

  up(): SimNode[] {
    return [...this.nodes.values()].filter(({ up }) => up);
  }

  input(node: SimNode, input: RecordInput): void {
    if (!node.up) return;
    if (node.frozen !== undefined) return void node.frozen.push(input);
    node.core.step(input, this.nowMs);
    node.counts.steps += 1;
    this.perform(node, node.core.takeReady());
    this.#setTimer(node);
  }

  thaw(node: SimNode): void {
    const inputs = node.frozen ?? [];
    node.frozen = undefined;
    for (const input of inputs) this.input(node, input);
  }

  /**
   * @param forMs Time to run, or less if `done` returns true. @returns The last result of `done`.
   */
  run(forMs: number, done: () => boolean = () => false): boolean {
    const untilMs = this.nowMs + forMs;
    while (!done()) if (!this.#time.step(untilMs)) return done();
    return true;
  }

  /** Splits the nodes into groups that cannot reach each other. Connections between them stall. */
  partition(groupOf: (node: SimNode) => number): void {
    for (const node of this.nodes.values()) node.group = groupOf(node);
    this.after(this.config.detectMs, () => this.updateMembers());
  }

  heal(): void {
    this.partition(() => 0);
  }

  crash(node: SimNode, isNoticed = true): void {
    node.up = false;
    node.frozen = undefined;
    node.unsent.clear();
    for (const other of [...node.connections]) this.#disconnect(node.id, other);
    if (isNoticed) this.after(this.config.detectMs, () => this.updateMembers());
  }

  /** Starts with a later epoch and without state. */
  restart(node: SimNode, epoch?: number): void {
    this.reboot(node, epoch);
    this.updateMembers();
  }

  /** Like `restart`, but no node learns of any member. */
  reboot(node: SimNode, epoch?: number): void {
    node.boot += 1;
    node.topics.clear();
    node.streams.clear();
    node.core = this.#newCore(node.id, node.index, node.boot, epoch);
    node.up = true;
    this.input(node, { kind: 'admitted', ids: this.#admitted });
  }

  /** Passes the reachable members to every node. */
  updateMembers(): void {
    this.tellMembers(this.up());
  }

  tellMembers(nodes: readonly SimNode[]): void {
    for (const [group, told] of groupBy(nodes, ({ group }) => group)) {
      const members = [...this.nodes.values()].map((other) => ({
        id: other.id,
        address: other.id,
        port: 7946,
        state: other.up && other.group === group ? ('alive' as const) : ('dead' as const),
      }));
      for (const node of told) this.input(node, { kind: 'members', members });
    }
  }

  /** Whether all subscribers of the topic have the same records. */
  agree(topic: string): boolean {
    const digests = this.up()
      .filter(({ core }) => core.table.has(topic))
      .map(({ core }) => core.table.recordsDigest(topic));
    return new Set(digests).size <= 1;
  }

  #newCore(id: string, index: number, boot: number, epoch?: number): RecordCore {
    const seed = this.config.seed * 1_000 + index * 10 + boot;
    return new RecordCore({
      self: id,
      epoch: epoch ?? 1_000_000 + Math.floor(this.nowMs),
      seed,
      hash: sha256,
      proofs: this.config.proofsOf?.(id),
    });
  }

  protected perform(node: SimNode, ready: RecordReady): void {
    for (const topic of ready.subscribe) node.topics.add(topic);
    for (const topic of ready.unsubscribe) node.topics.delete(topic);
    for (const member of ready.disconnects) this.#disconnect(node.id, member);
    for (const { id } of ready.dials) this.#dial(node, id);
    for (const { member, message } of ready.sends) this.#send(node, member, encodeRound(message));
    for (const delta of ready.gossip) this.#gossip(node, delta.topic, encodeGossip(delta));
    for (const { exchange, member } of ready.opens) this.#open(node, exchange, member);
    for (const { exchange, message } of ready.messages) {
      const stream = node.streams.get(exchange);
      if (stream === undefined) continue;
      const bytes = encodeExchange(message);
      this.#count(node, stream.other.member, bytes);
      this.#overConnection(node, stream.other.member, (other) => {
        const decoded = decodeExchange(bytes);
        if (typeof decoded === 'string') throw new Error(decoded);
        this.input(other, {
          kind: 'exchange_message',
          exchange: stream.other.exchange,
          message: decoded,
        });
      });
    }
    for (const { exchange, outcome } of ready.ends) {
      const stream = node.streams.get(exchange);
      if (stream === undefined) continue;
      node.streams.delete(exchange);
      if (outcome === 'complete') continue;
      this.#overConnection(node, stream.other.member, (other) =>
        this.#closeStream(other, stream.other.exchange),
      );
    }
  }

  #send(node: SimNode, member: string, bytes: Buffer): void {
    if (!node.connections.has(member)) {
      if (!node.unsent.has(member)) this.#dial(node, member);
      node.unsent.set(member, [...(node.unsent.get(member) ?? []), bytes]);
      return;
    }
    this.roundMessageCount += 1;
    this.#count(node, member, bytes);
    this.#overConnection(node, member, (other) => {
      const message = decodeRound(bytes);
      if (message === undefined) throw new Error('a message of a round is malformed');
      this.input(other, { kind: 'round_message', member: node.id, message });
    });
  }

  #sendUnsent(node: SimNode, member: string): void {
    const unsent = node.unsent.get(member) ?? [];
    node.unsent.delete(member);
    for (const bytes of unsent) this.#send(node, member, bytes);
  }

  #gossip(from: SimNode, topic: string, bytes: Buffer): void {
    this.gossipCount += 1;
    let heard = false;
    for (const node of this.nodes.values()) {
      if (node === from || !node.up || !node.topics.has(topic) || node.group !== from.group)
        continue;
      heard = true;
      for (let i = 0; i < 2 * MESH_DEGREE; i++) node.counts.add(bytes.length);
      const copies = this.prng.chance(this.config.duplicateRate) ? 2 : 1;
      for (let i = 0; i < copies; i++) {
        if (this.prng.chance(this.config.lossRate)) continue;
        const { boot } = node;
        this.after(this.#latencyMs(), () => {
          const delta = decodeGossip(bytes);
          if (typeof delta === 'string') throw new Error(delta);
          if (node.boot === boot) this.input(node, { kind: 'gossip', delta });
        });
      }
    }
    if (!heard) this.input(from, { kind: 'undelivered', topic });
  }

  #dial(node: SimNode, id: string): void {
    const { boot } = node;
    this.after(this.#latencyMs() * 2, () => {
      const other = this.nodes.get(id);
      if (other === undefined || node.boot !== boot || !node.up) return;
      if (node.connections.has(id)) return;
      if (!other.up || other.group !== node.group) {
        node.unsent.delete(id);
        this.input(node, { kind: 'round_link_failed', member: id });
        this.input(node, { kind: 'disconnected', member: id });
        return;
      }
      node.connections.add(id);
      other.connections.add(node.id);
      this.#sendUnsent(node, id);
      this.#sendUnsent(other, node.id);
      this.input(node, { kind: 'connected', member: id, outbound: true });
      this.input(other, { kind: 'connected', member: node.id, outbound: false });
    });
  }

  #disconnect(a: string, b: string): void {
    for (const [id, otherId] of [
      [a, b],
      [b, a],
    ] as const) {
      const node = this.nodes.get(id);
      if (node === undefined || !node.connections.delete(otherId)) continue;
      for (const stream of [...node.streams.values()]) {
        if (stream.other.member === otherId) this.#closeStream(node, stream.exchange);
      }
      this.after(0, () => {
        this.input(node, { kind: 'round_link_failed', member: otherId });
        if (!node.connections.has(otherId))
          this.input(node, { kind: 'disconnected', member: otherId });
      });
    }
  }

  #open(node: SimNode, exchange: number, member: string): void {
    const other = this.nodes.get(member);
    if (other === undefined || !node.connections.has(member)) {
      this.after(0, () => this.input(node, { kind: 'exchange_closed', exchange }));
      return;
    }
    this.exchangeCount += 1;
    other.inbound -= 1;
    const theirs = other.inbound;
    const mine = { member: node.id, exchange };
    const stream = { ...mine, other: { member, exchange: theirs } };
    node.streams.set(exchange, stream);
    this.#overConnection(node, stream.other.member, () => {
      other.streams.set(theirs, { member, exchange: theirs, other: mine });
      this.input(other, { kind: 'exchange_opened', exchange: theirs, member: node.id });
    });
  }

  #closeStream(node: SimNode, exchange: number): void {
    if (node.streams.delete(exchange))
      this.after(0, () => this.input(node, { kind: 'exchange_closed', exchange }));
  }

  /** Delivers in order, unless the connection breaks or stalls first. */
  #overConnection(from: SimNode, member: string, deliver: (to: SimNode) => void): void {
    const to = this.nodes.get(member);
    if (to === undefined) return;
    const pair = `${from.id}>${to.id}`;
    const earliestMs = this.#lastArrivalMs.get(pair) ?? 0;
    const arrivalMs = Math.max(this.nowMs + this.#latencyMs(), earliestMs);
    this.#lastArrivalMs.set(pair, arrivalMs);
    const boots = [from.boot, to.boot];
    this.after(arrivalMs - this.nowMs, () => {
      if (from.boot !== boots[0] || to.boot !== boots[1] || !to.up) return;
      if (from.group === to.group && to.connections.has(from.id)) deliver(to);
    });
  }

  #count(from: SimNode, to: string, { length }: Uint8Array): void {
    from.counts.add(length);
    this.nodes.get(to)?.counts.add(length);
  }

  #latencyMs(): number {
    return 0.2 + this.prng.nextFloat() * this.config.latencyMsMax;
  }

  after(delayMs: number, run: () => void): void {
    this.#time.after(delayMs, run);
  }

  #setTimer(node: SimNode): void {
    const atMs = node.core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY;
    if (atMs >= node.timerMs) return;
    node.timerMs = atMs;
    this.#time.at(atMs, () => {
      if (node.timerMs !== atMs) return;
      node.timerMs = Number.POSITIVE_INFINITY;
      const isDue = (node.core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY) <= this.nowMs;
      if (isDue) this.input(node, { kind: 'timeout' });
      else this.#setTimer(node);
    });
  }
}
