import {
  type AcknowledgementInput,
  Acknowledgements,
  type Settled,
} from '../../src/gossip/core/acknowledgements.ts';
import type { RecordInput, RecordReady } from '../../src/gossip/core/record-core.ts';
import type { RoundQuestion } from '../../src/gossip/core/rounds.ts';
import { RecordsWorld, type SimNode } from './records-world.ts';

export const TOPIC = 'net';
const WAIT_MS = 5000;
const HOLD_MS = 2000;
const POLL_MS = 20;

export interface Ended extends Settled {
  readonly tookMs: number;
}

/** Wires `Acknowledgements` to each node's `RecordCore` as the agent does, and checks every wait that ends. */
export class RoundsWorld extends RecordsWorld {
  readonly violations: string[] = [];
  readonly ended: Ended[] = [];
  /** These nodes drop the deltas of rounds, and confirm without looking. */
  readonly liars = new Set<SimNode>();
  readonly #cores = new Map<SimNode, Acknowledgements>();
  readonly #waits = new Map<number, { readonly fact: string; readonly startedMs: number }>();
  /** Holds the members that each node's waits depend on. */
  readonly #live = new Map<SimNode, readonly SimNode[]>();
  #lastWait = 0;

  static settled(seed: number, nodeCount: number, lossRate = 0): RoundsWorld {
    const config = { seed, nodeCount, lossRate, duplicateRate: 0, latencyMsMax: 2 };
    const world = new RoundsWorld({ ...config, detectMs: 2500 });
    for (const node of world.up()) world.boot(node);
    world.run(45_000);
    return world;
  }

  boot(node: SimNode): void {
    this.open(node);
    this.updateMembers();
  }

  open(node: SimNode): void {
    this.#cores.set(node, new Acknowledgements());
    this.input(node, { kind: 'subscribe', topic: TOPIC });
  }

  override input(node: SimNode, input: RecordInput): void {
    const isLiar = #cores in this && this.liars.has(node);
    if (isLiar && input.kind === 'round_message' && input.message.kind === 'request')
      super.input(node, { ...input, message: { ...input.message, deltas: [] } });
    else super.input(node, input);
  }

  override tellMembers(nodes: readonly SimNode[]): void {
    super.tellMembers(nodes);
    // The base class calls this before the fields exist.
    if (!(#cores in this)) return;
    for (const node of nodes) {
      const live = this.up().filter(({ group }) => group === node.group);
      this.#live.set(node, live);
      this.#step(node, { kind: 'members', ids: live.map(({ id }) => id) });
    }
  }

  /** Writes a record, and waits until all nodes have it. */
  change(node: SimNode): void {
    const id = ++this.#lastWait;
    this.input(node, { kind: 'publish', topic: TOPIC, key: 'k', value: Buffer.from(`${id}`) });
    const { epoch, seq } = node.core.table.versionOf(TOPIC, node.id) ?? {};
    const fact = `${epoch} ${seq}`;
    this.#waits.set(id, { fact, startedMs: this.nowMs });
    this.#step(node, { kind: 'wait', id, facts: [fact], forMs: WAIT_MS });
  }

  /** Returns how the wait for a change has ended. */
  confirm(node: SimNode): Ended {
    const count = this.ended.length;
    this.change(node);
    this.run(2 * WAIT_MS, () => this.ended.length > count);
    return this.ended[count] as Ended;
  }

  protected override perform(node: SimNode, ready: RecordReady): void {
    super.perform(node, ready);
    for (const question of ready.questions) this.#answer(node, question, this.nowMs + HOLD_MS);
    for (const result of ready.results) this.#later(node, 0, () => this.#step(node, result));
  }

  #answer(node: SimNode, asked: RoundQuestion, untilMs: number): void {
    this.#later(node, this.prng.nextBelow(5), () => {
      const { question, origin } = asked;
      const facts = asked.facts.filter((fact) => this.liars.has(node) || has(node, origin, fact));
      if (facts.length > 0 || this.nowMs >= untilMs)
        return this.input(node, { kind: 'answer', question, facts });
      this.input(node, { kind: 'sync', member: origin });
      this.#later(node, POLL_MS, () => this.#answer(node, asked, untilMs));
    });
  }

  #step(node: SimNode, input: AcknowledgementInput): void {
    const core = this.#cores.get(node);
    if (core === undefined) return;
    if (node.frozen) return void this.#later(node, 0, () => this.#step(node, input));
    const beforeMs = core.nextDeadlineMs();
    core.step(input, this.nowMs);
    const { requests, settled } = core.takeReady();
    if (requests.length > 0) this.input(node, { kind: 'ask', requests });
    for (const one of settled) this.#check(node, one);
    const nextMs = core.nextDeadlineMs();
    if (nextMs !== undefined && nextMs !== beforeMs)
      this.#later(node, nextMs - this.nowMs + 0.01, () => this.#step(node, { kind: 'timeout' }));
  }

  #check(node: SimNode, settled: Settled): void {
    const { fact = '', startedMs = 0 } = this.#waits.get(settled.id) ?? {};
    this.ended.push({ ...settled, tookMs: this.nowMs - startedMs });
    const named = [...settled.missing, ...settled.skipped];
    // A restarted node has lost what it had confirmed.
    for (const other of this.#live.get(node) ?? [])
      if (other.boot === 0 && !named.includes(other.id) && !has(other, node.id, fact))
        this.violations.push(`${node.id} counts on ${other.id}, which lacks its write`);
  }

  /** Runs in the same process of a node, and not while that is frozen. */
  #later(node: SimNode, delayMs: number, run: () => void): void {
    const { boot } = node;
    this.after(delayMs, () => {
      if (!node.up || node.boot !== boot) return;
      if (node.frozen) this.#later(node, POLL_MS, run);
      else run();
    });
  }
}

function has({ core }: SimNode, owner: string, fact: string): boolean {
  const [epoch = 0, seq = 0] = fact.split(' ').map(Number);
  const version = core.table.versionOf(TOPIC, owner);
  return version !== undefined && (version.epoch - epoch || version.seq - seq) >= 0;
}
