/**
 * A partition can leave the holder with a task that accepts connections but has lost its database. Being cut off is no
 * reason to move the address, because the database may be on the holder's side. So the nodes compare what their tasks
 * reach: the holder broadcasts the services on its tasks' networks of which it reaches no task, and a standby across
 * the partition takes over only if it reaches all that the holder does, and more (ADR 53).
 */
import { hashText } from '../../../dataplane/core/hash.ts';
import { SILENCE_MS } from './timers.ts';

/** The holder names at most this many services. Omitting one can only prevent a move. */
const STATED_MAX = 63;

/** The services that share a network with an address's tasks, each as a one-byte hash of its id. */
export interface Dependencies {
  readonly reached: readonly number[];
  readonly missing: readonly number[];
  /** The nodes that this node considers dead. */
  readonly lostNodes: ReadonlySet<string>;
}

/** A service on a network. */
export interface NetworkMember {
  readonly network: string;
  readonly id: string;
}

/** @param running The services of the ready tasks on live nodes. */
export function findDependencies(
  own: readonly string[],
  declared: readonly NetworkMember[],
  running: readonly NetworkMember[],
): Omit<Dependencies, 'lostNodes'> {
  const networks = new Set(running.filter(({ id }) => own.includes(id)).map((one) => one.network));
  const idsOf = (members: readonly NetworkMember[]) =>
    new Set(members.filter(({ network }) => networks.has(network)).map(({ id }) => id));
  const [all, live] = [[...idsOf(declared)], idsOf(running)];
  const hash = (id: string) => hashText(id, 0) & 0xff;
  return {
    reached: all.filter((id) => live.has(id)).map(hash),
    missing: all.filter((id) => !live.has(id)).map(hash),
  };
}

export const listStated = (own: Dependencies | undefined) =>
  own?.missing.slice(0, STATED_MAX) ?? [];

/** What the holder has recently reported as missing. */
export class HolderLosses {
  #node: string | undefined;
  readonly #heardMs = new Map<number, number>();

  onMissing(node: string, hash: number, nowMs: number): void {
    if (node !== this.#node) this.#heardMs.clear();
    this.#node = node;
    this.#heardMs.set(hash, nowMs);
  }

  /** Returns whether this node reaches strictly more than the holder. A hash collision never causes a harmful move. */
  canRelieve(holder: string, own: Dependencies | undefined, nowMs: number): boolean {
    // Until the holder counts as dead, its tasks count as reached.
    if (holder !== this.#node || !own?.lostNodes.has(holder)) return false;
    const { reached, missing } = own;
    const isLost = (hash: number) => nowMs - (this.#heardMs.get(hash) ?? -Infinity) < SILENCE_MS;
    return (
      reached.some(isLost) &&
      new Set(missing).size === missing.length &&
      missing.every((hash) => isLost(hash) && !reached.includes(hash))
    );
  }
}
