import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { Acknowledgements } from '../../src/gossip/core/acknowledgements.ts';
import type { RecordInput } from '../../src/gossip/core/record-core.ts';
import { RecordsWorld, type SimNode } from './records-world.ts';

const FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);
const TOPIC = 'net';
const NODES = 7;
/** Timeout of a wait. */
const FOR_MS = 5000;
/** Longest time that a node holds a request. */
const HOLD_MS = 2000;
/** Largest delay between receiving and applying records. */
const LAG_MS = 30;

/** Records the members that each node considers alive. */
class MemberWorld extends RecordsWorld {
  live: Map<string, readonly string[]> | undefined = new Map();

  override input(node: SimNode, input: RecordInput): void {
    if (input.kind === 'members') {
      const alive = input.members.filter(({ state }) => state === 'alive');
      this.live?.set(
        node.id,
        alive.map(({ id }) => id),
      );
    }
    super.input(node, input);
  }
}

interface HeldRequest {
  readonly requester: string;
  readonly fact: string;
  readonly untilMs: number;
  answer(holds: boolean): void;
}

/** A node whose packet thread applies records with a delay. */
class Peer {
  readonly node: SimNode;
  core = new Acknowledgements();
  /** Records applied by the packet thread: the last `seq` by owner and epoch. */
  applied = new Map<string, number>();
  applyAtMs = Number.POSITIVE_INFINITY;
  heldRequests: HeldRequest[] = [];
  readonly waits = new Map<number, { readonly fact: string; readonly startedMs: number }>();
  waitCount = 0;

  constructor(node: SimNode) {
    this.node = node;
  }
}

/** Nodes that publish and ask each live node directly, as they ask those of older releases, with message loss, crashes and partitions. */
class World {
  readonly records: MemberWorld;
  readonly peers: readonly Peer[];
  readonly violations: string[] = [];
  readonly tookMs: number[] = [];
  expired = 0;
  readonly prng: Prng;
  readonly #lossRate: number;
  /** A mutant that acknowledges received records before its packet thread has applied them. */
  readonly #isMutant: boolean;
  #events: { readonly atMs: number; readonly run: () => void }[] = [];

  constructor(seed: number, lossRate: number, isMutant = false) {
    this.prng = new Prng(seed);
    this.#lossRate = lossRate;
    this.#isMutant = isMutant;
    this.records = new MemberWorld({
      seed,
      nodeCount: NODES,
      lossRate,
      duplicateRate: 0.1,
      latencyMsMax: 10,
      detectMs: 1500,
    });
    this.records.updateMembers();
    this.peers = [...this.records.nodes.values()].map((node) => new Peer(node));
    for (const { node } of this.peers) this.#subscribe(node);
    this.run(8000);
  }

  run(forMs: number): void {
    const untilMs = this.records.nowMs + forMs;
    while (this.records.nowMs < untilMs) {
      this.records.run(1);
      const now = this.records.nowMs;
      const due = this.#events.filter(({ atMs }) => atMs <= now);
      this.#events = this.#events.filter(({ atMs }) => atMs > now);
      for (const { run } of due) run();
      for (const peer of this.peers) if (peer.node.up) this.#step(peer);
    }
  }

  publish(peer: Peer): void {
    const { node } = peer;
    const value = Buffer.from(String(this.prng.nextBelow(1e9)));
    this.records.input(node, { kind: 'publish', topic: TOPIC, key: 'k', value });
    const { epoch, seq } = node.core.table.versionOf(TOPIC, node.id) ?? { epoch: 0, seq: 0 };
    const fact = `${epoch} ${seq}`;
    peer.waitCount += 1;
    const id = peer.waitCount;
    peer.waits.set(id, { fact, startedMs: this.records.nowMs });
    peer.core.step({ kind: 'wait', id, facts: [fact], forMs: FOR_MS }, this.records.nowMs);
  }

  crash(peer: Peer): void {
    this.records.crash(peer.node);
    peer.waits.clear();
    peer.heldRequests = [];
    peer.core = new Acknowledgements();
    peer.applied.clear();
    peer.applyAtMs = Number.POSITIVE_INFINITY;
  }

  restart(peer: Peer): void {
    this.records.restart(peer.node);
    this.#subscribe(peer.node);
  }

  #subscribe(node: SimNode): void {
    this.records.input(node, { kind: 'subscribe', topic: TOPIC });
  }

  #step(peer: Peer): void {
    this.#apply(peer);
    peer.heldRequests = peer.heldRequests.filter((held) => {
      const holds = this.#confirms(peer, held);
      if (!holds && held.untilMs > this.records.nowMs) return true;
      held.answer(holds);
      return false;
    });
    const ids = this.#liveFor(peer).map(({ node }) => node.id);
    peer.core.step({ kind: 'members', ids }, this.records.nowMs);
    this.#perform(peer);
  }

  #liveFor({ node }: Peer): readonly Peer[] {
    const live = this.records.live?.get(node.id) ?? [];
    return this.peers.filter((peer) => live.includes(peer.node.id));
  }

  #apply(peer: Peer): void {
    const vector = peer.node.core.table.vector(TOPIC);
    const isNew = vector.some(({ owner, epoch, seq }) => !has(peer, owner, `${epoch} ${seq}`));
    if (!isNew) return;
    const { nowMs } = this.records;
    if (peer.applyAtMs === Number.POSITIVE_INFINITY)
      peer.applyAtMs = nowMs + this.prng.nextBelow(LAG_MS);
    if (peer.applyAtMs > nowMs) return;
    peer.applyAtMs = Number.POSITIVE_INFINITY;
    for (const { owner, epoch, seq } of vector) peer.applied.set(`${owner} ${epoch}`, seq);
  }

  #confirms(peer: Peer, { requester, fact }: HeldRequest): boolean {
    if (!this.#isMutant) return has(peer, requester, fact);
    const [epoch = 0, seq = 0] = fact.split(' ').map(Number);
    const version = peer.node.core.table.versionOf(TOPIC, requester);
    return version?.epoch === epoch && version.seq >= seq;
  }

  #perform(peer: Peer): void {
    const { requests, settled } = peer.core.takeReady();
    for (const { request, member, facts } of requests) this.#request(peer, request, member, facts);
    for (const { id, missing } of settled) this.#check(peer, id, missing);
  }

  #request(peer: Peer, request: number, member: string, facts: readonly string[]): void {
    const { boot } = peer.node;
    const tell = (input: Parameters<Acknowledgements['step']>[0]) => {
      if (peer.node.up && peer.node.boot === boot) peer.core.step(input, this.records.nowMs);
    };
    if (this.prng.chance(this.#lossRate)) {
      this.#later(20, () => tell({ kind: 'answers', answers: [{ request, facts: [] }] }));
      return;
    }
    const other = this.peers.find(({ node }) => node.id === member);
    if (other === undefined) return;
    this.#send(peer, other, () => {
      const untilMs = this.records.nowMs + HOLD_MS;
      // Answers only one fact, so that the others are requested again.
      const [fact = ''] = facts;
      const answer = (holds: boolean) =>
        this.#send(other, peer, () =>
          tell({ kind: 'answers', answers: [{ request, facts: holds ? [fact] : [] }] }),
        );
      other.heldRequests.push({ requester: peer.node.id, fact, untilMs, answer });
      this.records.input(other.node, { kind: 'sync', member: peer.node.id });
    });
  }

  #check(peer: Peer, id: number, missing: readonly string[]): void {
    const wait = peer.waits.get(id);
    peer.waits.delete(id);
    if (wait === undefined) {
      this.violations.push('a wait was settled twice');
      return;
    }
    const tookMs = this.records.nowMs - wait.startedMs;
    if (tookMs > FOR_MS + 2) this.violations.push(`a wait took ${tookMs} ms`);
    if (missing.length > 0) {
      this.expired += 1;
      return;
    }
    this.tookMs.push(tookMs);
    for (const other of this.#liveFor(peer)) {
      // A restarted node first has to apply the records again.
      const isBusy = other.node.up && other.node.boot === 0 && other.node.group === peer.node.group;
      if (isBusy && !has(other, peer.node.id, wait.fact))
        this.violations.push(
          `${other.node.id} has not applied a write that it acknowledged to ${peer.node.id}`,
        );
    }
  }

  /** Delivers after a latency, unless a node or the connection fails first. */
  #send(from: Peer, to: Peer, deliver: () => void): void {
    const [fromBoot, toBoot] = [from.node.boot, to.node.boot];
    this.#later(1 + this.prng.nextBelow(10), () => {
      if (!from.node.up || !to.node.up || from.node.group !== to.node.group) return;
      if (fromBoot === from.node.boot && toBoot === to.node.boot) deliver();
    });
  }

  #later(delayMs: number, run: () => void): void {
    this.#events.push({ atMs: this.records.nowMs + delayMs, run });
  }
}

function has({ applied }: Peer, owner: string, fact: string): boolean {
  const [epoch = '', seq = 0] = fact.split(' ');
  return (applied.get(`${owner} ${epoch}`) ?? -1) >= Number(seq);
}

function anyOf(world: World): Peer {
  return world.peers[world.prng.nextBelow(NODES)] as Peer;
}

function act(world: World): void {
  const peer = anyOf(world);
  const dice = world.prng.nextFloat();
  if (!peer.node.up) {
    if (dice < 0.3) world.restart(peer);
  } else if (dice < 0.03) world.crash(peer);
  else if (dice < 0.05)
    world.records.partition(({ id }) => (Number(id.slice(5)) < 1 + (NODES >> 1) ? 0 : 1));
  else if (dice < 0.1) world.records.heal();
  else world.publish(peer);
}

t.test('acknowledged records are applied on all live nodes', async (t) => {
  let acknowledged = 0;
  let expired = 0;
  for (let seed = 1; seed <= 3 * FACTOR; seed++) {
    const world = new World(seed, 0.15);
    for (let i = 0; i < 120; i++) {
      act(world);
      world.run(world.prng.nextBelow(150));
    }
    world.run(FOR_MS + 10);
    if (world.violations.length > 0) t.fail(`seed ${seed}: ${world.violations[0]}`);
    const left = world.peers.filter(({ waits }) => waits.size > 0).length;
    if (left > 0) t.fail(`seed ${seed}: ${left} nodes have waits that never complete`);
    acknowledged += world.tookMs.length;
    expired += world.expired;
  }
  t.comment(`${acknowledged} acknowledged, ${expired} expired`);
  t.ok(acknowledged > 150 * FACTOR, `${acknowledged} were acknowledged`);
});

t.test(
  'detects a node that acknowledges before its packet thread has applied the records',
  async (t) => {
    const world = new World(1, 0, true);
    for (let i = 0; i < 60; i++) {
      world.publish(anyOf(world));
      world.run(world.prng.nextBelow(100));
    }
    t.ok(world.violations.length > 0);
  },
);

t.test('a wait takes a round trip, or until a dead node is detected', async (t) => {
  const world = new World(2, 0);
  for (let i = 0; i < 60; i++) {
    world.publish(anyOf(world));
    world.run(world.prng.nextBelow(100));
  }
  world.run(200);
  t.strictSame([world.violations, world.expired], [[], 0]);
  t.ok(Math.max(...world.tookMs) < 120, `${Math.max(...world.tookMs)} ms at most`);

  world.tookMs.length = 0;
  world.crash(world.peers[3] as Peer);
  world.publish(world.peers[0] as Peer);
  world.run(FOR_MS);
  t.equal(world.expired, 0);
  const [tookMs = 0] = world.tookMs;
  t.ok(tookMs >= 1400 && tookMs < 1700, `${tookMs} ms`);
});
