import { Emitter } from '../../base/emitter.ts';
import type { ClusterFacts, NodeEntry } from '../../control/index.ts';
import { TRUST_GRACE_MS } from '../../model/trust.ts';

interface TrustFacts {
  readonly cluster: Pick<ClusterFacts, 'enforcesTrust'>;
  readonly nodes: readonly Pick<NodeEntry, 'id' | 'isLegacy'>[];
}

/** Stands for the whole swarm among the ids of exempt nodes. */
const EVERYONE = '';

/**
 * Says from which nodes this one demands proof. An exemption outlasts its reason by the grace period, so that a peer
 * that hears from the managers a little later loses no traffic. A restart grants no new grace period.
 */
export class PeerTrust {
  readonly #changed = new Emitter();
  /** Called after `isEnforced` or a result of `isStrict` has changed. */
  readonly onChange = this.#changed.on;
  readonly #graceMs: number;
  /** An exemption has a timer during its grace period. */
  readonly #exempt = new Map<string, NodeJS.Timeout | undefined>();
  #facts: TrustFacts | undefined;

  constructor(facts: TrustFacts, graceMs = TRUST_GRACE_MS) {
    this.#graceMs = graceMs;
    this.update(facts);
  }

  get isEnforced(): boolean {
    return !this.#exempt.has(EVERYONE);
  }

  /** Whether messages in this node's name must be authenticated with its own key. */
  isStrict(nodeId: string): boolean {
    return this.isEnforced && !this.#exempt.has(nodeId);
  }

  update({ cluster, nodes }: TrustFacts): void {
    if (cluster === this.#facts?.cluster && nodes === this.#facts.nodes) return;
    this.#facts = { cluster, nodes };
    const current = new Set<string>(nodes.flatMap(({ id, isLegacy }) => (isLegacy ? id : [])));
    if (!cluster.enforcesTrust) current.add(EVERYONE);
    const sizeBefore = this.#exempt.size;
    for (const id of current) {
      clearTimeout(this.#exempt.get(id));
      this.#exempt.set(id, undefined);
    }
    for (const [id, timer] of this.#exempt)
      if (timer === undefined && !current.has(id))
        this.#exempt.set(id, setTimeout(() => this.#expire(id), this.#graceMs).unref());
    if (this.#exempt.size > sizeBefore) this.#changed.emit();
  }

  close(): void {
    for (const timer of this.#exempt.values()) clearTimeout(timer);
  }

  #expire(id: string): void {
    this.#exempt.delete(id);
    this.#changed.emit();
  }
}
