import type { Logger } from '../../base/logger.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import { CLAIMS, type ClaimKind } from '../../model/trust.ts';

/** A problem stays this long after the last rejection. */
const SHOWN_MS = 10 * 60_000;
const NODES_PER_KIND_MAX = 64;

interface Rejection {
  readonly atMs: number;
  /** Whether the node still makes the claim. */
  isCurrent(): boolean;
  /** The claim has turned out to be true: this node's own knowledge was outdated. */
  isExcused(): boolean;
}

export interface RejectedClaimsOptions {
  readonly log: Pick<Logger, 'warn'>;
  /** Returns `undefined` for an id that is not of this swarm. */
  hostnameOf(nodeId: string): string | undefined;
  nowMs(): number;
}

/** Counts and reports the false claims that any part of this node has rejected. */
export class RejectedClaims {
  /** Rejections since the agent started, by kind. */
  readonly counts = Object.fromEntries(Object.keys(CLAIMS).map((kind) => [kind, 0])) as Record<
    ClaimKind,
    number
  >;
  readonly #options: RejectedClaimsOptions;
  /** The last rejection, by kind and node id. */
  readonly #recent = new Map<ClaimKind, Map<string, Rejection>>();

  constructor(options: RejectedClaimsOptions) {
    this.#options = options;
  }

  /** Do not call this for a race between honest nodes: it tells the operator that a node may be compromised. */
  reject(kind: ClaimKind, nodeId: string, isCurrent = () => true, isExcused = () => false): void {
    const { log, hostnameOf, nowMs } = this.#options;
    this.counts[kind] += 1;
    const nodes = this.#recentOf(kind);
    if (!nodes.has(nodeId)) {
      const hostname = hostnameOf(nodeId);
      if (hostname === undefined || nodes.size >= NODES_PER_KIND_MAX) return;
      log.warn({ kind, node: nodeId, hostname }, 'claim rejected');
    }
    nodes.set(nodeId, { atMs: nowMs(), isCurrent, isExcused });
  }

  /** Removing a node from the swarm ends the problems about it. */
  problems(): DetectedProblem[] {
    return [...this.#recent.keys()].flatMap((kind) => {
      const nodes = [...this.#recentOf(kind).keys()].flatMap(
        (id) => this.#options.hostnameOf(id) ?? [],
      );
      if (nodes.length === 0) return [];
      return createProblem('claim_rejected', { what: CLAIMS[kind], nodes });
    });
  }

  #recentOf(kind: ClaimKind): Map<string, Rejection> {
    const nodes = this.#recent.getOrInsertComputed(kind, () => new Map<string, Rejection>());
    const oldestMs = this.#options.nowMs() - SHOWN_MS;
    // An honest node that was cut off from the managers also announces withdrawn endpoints, until it reconnects.
    for (const [id, { atMs, isCurrent, isExcused }] of nodes)
      if (atMs < oldestMs || isExcused() || (kind === 'endpoint_withdrawn' && !isCurrent()))
        nodes.delete(id);
    return nodes;
  }
}
