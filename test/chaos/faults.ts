import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { progress } from '../support/command-line.ts';
import { until } from '../support/until.ts';
import { call, type Reply } from './api.ts';
import type { Probe } from './clients.ts';

const HEAL_MS_MAX = 60_000;

/** Relative frequency of each fault. */
const FAULTS = [
  ['kill-leader', 55],
  ['kill-follower', 12],
  ['pause-leader', 8],
  ['pause-follower', 5],
  ['cut-leader', 12],
  ['cut-follower', 8],
] as const;
type FaultKind = (typeof FAULTS)[number][0];

export interface FaultEvent {
  readonly kind: FaultKind;
  readonly node: string;
  /** Time without successful writes; undefined if none succeeded before the fault was healed. */
  readonly gapMs: number | undefined;
}

/** Raft status of `GET /shoal/v1/status`. */
export interface RaftStatus {
  readonly role: string;
  readonly leader: unknown;
  readonly appliedIndex: number;
  readonly peers: readonly { readonly connected: boolean }[];
}

export const raftOf = (reply: Reply): RaftStatus | undefined =>
  reply.kind === 'answer' ? (reply.value as { raft?: RaftStatus } | undefined)?.raft : undefined;

/** Causes faults at the managers one after another; each is healed before the next. */
export class Faults {
  readonly #lab: Lab;
  readonly #probe: Probe;
  readonly #prng: Prng;
  readonly events: FaultEvent[] = [];

  constructor(lab: Lab, probe: Probe, prng: Prng) {
    this.#lab = lab;
    this.#probe = probe;
    this.#prng = prng;
  }

  /** @throws Error if the managers do not recover. */
  async run(isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      await this.untilHealthy();
      await delay(500 + this.#prng.nextFloat() * 1_500);
      const leader = await this.untilHealthy();
      if (isDone()) return;
      const followers = this.#lab.nodes.map(({ name }) => name).filter((name) => name !== leader);
      const follower = followers[this.#prng.nextBelow(followers.length)] ?? leader;
      const kind = this.#choose();
      await this.#cause(kind, kind.endsWith('-leader') ? leader : follower);
    }
  }

  #choose(): FaultKind {
    let left = this.#prng.nextBelow(FAULTS.reduce((sum, [, weight]) => sum + weight, 0));
    for (const [kind, weight] of FAULTS) {
      left -= weight;
      if (left < 0) return kind;
    }
    return 'kill-leader';
  }

  async #cause(kind: FaultKind, node: string): Promise<void> {
    const durationMs = 800 + this.#prng.nextFloat() * 2_700;
    let startMs = performance.now();
    this.#probe.heat();
    const [action] = kind.split('-');
    if (action === 'kill') await this.#lab.signalAgent(node, 'SIGKILL');
    else if (action === 'pause') await this.#lab.signalAgent(node, 'SIGSTOP');
    else {
      await this.#lab.partition([node]);
      // Writes may succeed until all links are cut.
      startMs = performance.now();
    }
    await delay(durationMs);
    // On a slow machine the fault lasts until writes succeed again, for ten more seconds at most.
    for (let i = 0; i < 200 && this.#probe.isHot; i++) await delay(50);
    const gapMs = this.#probe.gapAfter(startMs);
    this.events.push({ kind, node, gapMs });
    const result =
      gapMs === undefined ? 'no writes in 10000 ms' : `writes after ${gapMs.toFixed(0)} ms`;
    progress(`${kind} ${node}: ${result}`);
    if (action === 'kill') await this.#lab.startAgent(node);
    else if (action === 'pause') await this.#lab.signalAgent(node, 'SIGCONT');
    else await this.#lab.heal();
  }

  /** Waits until the managers agree on a leader and are connected. @returns Name of the leader's node. */
  async untilHealthy(): Promise<string> {
    let rafts: ReturnType<typeof raftOf>[] = [];
    const wait = { timeoutMs: HEAL_MS_MAX, pollMs: 50, explain: () => JSON.stringify(rafts) };
    return until('the managers are healthy', wait, async () => {
      const nodes = this.#lab.nodes;
      const replies = await Promise.all(
        nodes.map(({ socket }) => call(socket, 'GET', '/shoal/v1/status', { timeoutMs: 2_000 })),
      );
      rafts = replies.map(raftOf);
      const at = rafts.findIndex((raft) => raft?.role === 'leader');
      const leader = rafts[at];
      const isAgreed = rafts.every((raft) => raft?.leader && raft.leader === leader?.leader);
      return isAgreed && leader?.peers.every(({ connected }) => connected) && nodes[at]?.name;
    });
  }
}
