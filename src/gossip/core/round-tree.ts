import type { TreeMember } from '../wire/round.ts';
import type { RecordMember } from './record-dialer.ts';
import { MESH_MEMBERS_MAX, RINGS, ringNeighbours } from './rings.ts';

/** Up to this many subscribers, the ring of their topic is about as short as the way through other members. */
const TOPIC_RING_MEMBERS_MAX = 16;

export interface TreeRequest {
  /** These members must get the request. */
  readonly targets: ReadonlySet<string>;
  readonly asked: Pick<ReadonlySet<string>, 'has'>;
  /** Lists the other subscribers of each topic of the round. */
  readonly topics: readonly (readonly string[])[];
  readonly mayRelay: (id: string) => boolean;
  /** Other links are used only where no path of these exists, which is still cheaper than a new connection. */
  readonly isPreferred: (parent: string, child: string) => boolean;
}

/** Plans the trees of this node's rounds along the connections that the members keep anyway. */
export class RoundTrees {
  readonly #self: string;
  #members: ReadonlyMap<string, RecordMember> = new Map();
  /** The first round after a change of members computes this. */
  #neighbours: ReadonlyMap<string, readonly string[]> | undefined;

  constructor(self: string) {
    this.#self = self;
  }

  setMembers(members: ReadonlyMap<string, RecordMember>): void {
    this.#members = members;
    this.#neighbours = undefined;
  }

  /**
   * Returns a tree of shortest paths from this node to all targets, which may lead through other members. A target
   * without such a path is a child of this node, which then dials it.
   */
  plan(request: TreeRequest): readonly TreeMember[] {
    const parents = this.#search(request);
    const children = new Map<string, string[]>();
    const included = new Set([this.#self]);
    for (const target of request.targets)
      for (let id = target; !included.has(id);) {
        const parent = parents.get(id) ?? this.#self;
        included.add(id);
        children.getOrInsertComputed(parent, () => []).push(id);
        id = parent;
      }
    const tree: TreeMember[] = [];
    const add = (id: string) => {
      const member = { id, size: 0, isAsked: request.asked.has(id) };
      const index = tree.push(member) - 1;
      for (const child of children.get(id) ?? []) add(child);
      member.size = tree.length - index;
    };
    add(this.#self);
    return tree;
  }

  /** Searches breadth first, and returns the parent of each member that it has found. */
  #search({ targets, topics, mayRelay, isPreferred }: TreeRequest): ReadonlyMap<string, string> {
    const self = this.#self;
    const graphs = [
      ...topics
        .filter(({ length }) => length <= TOPIC_RING_MEMBERS_MAX)
        .map((ids) => ringNeighbours([self, ...ids.filter((id) => this.#isOnRings(id))], 1)),
      this.#swarmNeighbours(),
    ];
    const parents = new Map([[self, self]]);
    let left = targets
      .values()
      .filter((id) => id !== self)
      .toArray().length;
    for (const mayUse of [isPreferred, () => true])
      for (const parent of parents.keys()) {
        if (left === 0) break;
        if (parent !== self && !mayRelay(parent)) continue;
        for (const id of graphs.flatMap((graph) => graph.get(parent) ?? [])) {
          if (parents.has(id) || !mayUse(parent, id)) continue;
          parents.set(id, parent);
          if (targets.has(id)) left -= 1;
        }
      }
    return parents;
  }

  #swarmNeighbours(): ReadonlyMap<string, readonly string[]> {
    if (this.#neighbours !== undefined) return this.#neighbours;
    const ids = [this.#self, ...this.#members.keys().filter((id) => this.#isOnRings(id))];
    this.#neighbours = ids.length <= MESH_MEMBERS_MAX ? new Map() : ringNeighbours(ids, RINGS);
    return this.#neighbours;
  }

  #isOnRings(id: string): boolean {
    const { state, isMetered } = this.#members.get(id) ?? {};
    return id !== this.#self && (state === 'alive' || state === 'suspect') && isMetered !== true;
  }
}
