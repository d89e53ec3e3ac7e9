import type { RecordInput } from '../../src/gossip/core/record-core.ts';
import type { SimNode } from './records-world.ts';
import { RoundsWorld } from './rounds-world.ts';

const CORES = 2;
const SLICE_MS = 3;
/** These processor times are those of agents in a lab of 40, whose code is mostly cold. */
const COST_MS: Partial<Record<RecordInput['kind'], number>> = {
  connected: 60,
  exchange_opened: 8,
  exchange_message: 3,
  gossip: 10,
  round_message: 3,
};

interface Work {
  leftMs: number;
  readonly input: RecordInput | undefined;
}

/** All nodes share two processors, so each step of one node delays all others, and their timers. */
export class CrowdedWorld extends RoundsWorld {
  spentMs = 0;
  connectionCount = 0;
  /** The order of the keys is that of the nodes' slices. */
  readonly #queues = new Map<SimNode, Work[]>();
  #isCrowded = false;

  static override settled(seed: number, nodeCount: number): CrowdedWorld {
    const config = { seed, nodeCount, lossRate: 0, duplicateRate: 0, latencyMsMax: 1 };
    const world = new CrowdedWorld({ ...config, detectMs: 2500 });
    for (const node of world.up()) world.boot(node);
    world.run(45_000);
    world.#crowd();
    return world;
  }

  #crowd(): void {
    this.#isCrowded = true;
  }

  override input(node: SimNode, input: RecordInput): void {
    // `change` reads the version of its write at once.
    if (!(#isCrowded in this && this.#isCrowded) || input.kind === 'publish')
      super.input(node, input);
    else this.#add(node, { leftMs: COST_MS[input.kind] ?? 0.1, input });
  }

  /** Gives a node other work, such as a new service. */
  occupy(node: SimNode, forMs: number): void {
    this.#add(node, { leftMs: forMs, input: undefined });
  }

  #add(node: SimNode, work: Work): void {
    if (this.#queues.size === 0) this.after(0, () => this.#runSlice());
    this.#queues.getOrInsertComputed(node, () => []).push(work);
  }

  #runSlice(): void {
    const [node, queue] = this.#queues.entries().next().value as [SimNode, Work[]];
    const work = queue[0] as Work;
    const sliceMs = Math.min(SLICE_MS, work.leftMs);
    work.leftMs -= sliceMs;
    this.spentMs += sliceMs;
    this.after(sliceMs / CORES, () => {
      if (work.leftMs <= 0 && work.input !== undefined) {
        if (work.input.kind === 'connected' && work.input.outbound) this.connectionCount += 1;
        super.input(node, work.input);
      }
      if (work.leftMs <= 0) queue.shift();
      this.#queues.delete(node);
      if (queue.length > 0) this.#queues.set(node, queue);
      if (this.#queues.size > 0) this.#runSlice();
    });
  }
}
