/** Reduces the full mesh of a swarm to a map that can be read, whatever the number of nodes. */
import { LINK_KINDS, type LinkKind, type MapLink, type MapNode, type NodeMap } from './page.ts';

/** A map with more circles than this does not fit a phone. */
export const GROUPS_MAX = 7;
/** A group counts all its nodes, but lists only this many. */
const LISTED_NODES_MAX = 200;

export interface MeshNode extends MapNode {
  /** The node has reported its paths. Those that are not listed as unusual are direct. */
  readonly hasReported: boolean;
}

/** A path that is not known to be direct and free of loss. Its ends are indexes of nodes. */
export interface UnusualPath {
  readonly from: number;
  readonly to: number;
  readonly kind: PathKind;
  /** The loss decides between two directions of the same kind. */
  readonly loss?: number;
  /** The map shows it in place of the kind if a line stands for this path alone: "33 % loss". */
  readonly label?: string;
}

const PATH_KINDS = ['unknown', ...LINK_KINDS] as const;
type PathKind = (typeof PATH_KINDS)[number];
const rankOf = (kind: PathKind) => PATH_KINDS.indexOf(kind);

/**
 * A small swarm gets a circle for each node. In a larger one, nodes that have the same kind of path to every other
 * node share a circle, so a partition is two circles and one line.
 *
 * @param paths Both directions of a pair may be listed; the worse one counts.
 */
export function mapMesh(
  nodes: readonly MeshNode[],
  paths: readonly UnusualPath[],
): Pick<NodeMap, 'groups' | 'links'> {
  const pairs = worstOfPairs(nodes.length, paths);
  const groups = nodes.length <= GROUPS_MAX ? nodes.map((_, i) => [i]) : groupAlike(nodes, pairs);
  const members = groups.map((group) => group.map((i) => nodes[i]!));
  const groupOf = new Map(groups.flatMap((group, at) => group.map((i) => [i, at] as const)));
  const between = new Map<number, UnusualPath[]>();
  for (const path of pairs) {
    const key = pairKey(groups.length, groupOf.get(path.from)!, groupOf.get(path.to)!);
    between.getOrInsertComputed(key, () => []).push(path);
  }
  const silent = members.map((group) => group.filter((node) => !node.hasReported));
  const links = groups.flatMap((_, to) =>
    groups.slice(0, to + 1).flatMap((_, from) => {
      const countPairs = (all: typeof members) =>
        from === to
          ? (all[to]!.length * (all[to]!.length - 1)) / 2
          : all[from]!.length * all[to]!.length;
      const known = countPairs(members) - countPairs(silent);
      const line = summarize(between.get(pairKey(groups.length, from, to)) ?? [], known);
      return line === undefined ? [] : { from, to, ...line };
    }),
  );
  return { groups: members.map(listGroup), links };
}

const pairKey = (count: number, a: number, b: number) => Math.min(a, b) * count + Math.max(a, b);

const badnessOf = ({ kind, loss = 0 }: UnusualPath) => rankOf(kind) + loss / 2;

function worstOfPairs(count: number, paths: readonly UnusualPath[]): UnusualPath[] {
  const worst = new Map<number, UnusualPath>();
  for (const path of paths) {
    const key = pairKey(count, path.from, path.to);
    const other = worst.get(key);
    if (other === undefined || badnessOf(path) > badnessOf(other)) worst.set(key, path);
  }
  return [...worst.values()];
}

/** Hashes one end of a path. A collision only joins two groups, whose paths are still counted correctly. */
function hashEnd(node: number, kind: PathKind): number {
  if (kind === 'direct') return 0;
  const mixed = Math.imul(1 + node * PATH_KINDS.length + rankOf(kind), 0x9e3779b1);
  const again = Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b);
  return (again ^ (again >>> 13)) >>> 0;
}

/** @returns At most `GROUPS_MAX` groups of node indexes. If there are more, the healthiest are joined. */
function groupAlike(nodes: readonly MeshNode[], pairs: readonly UnusualPath[]): number[][] {
  const sums = nodes.map(() => 0);
  const troubles = nodes.map(() => 0);
  for (const { from, to, kind } of pairs) {
    sums[from]! += hashEnd(to, kind);
    sums[to]! += hashEnd(from, kind);
    for (const end of [from, to]) troubles[end]! += rankOf(kind);
  }
  // Two nodes that are alike differ only in their path to each other. So a node's key includes a path to itself, once
  // for each kind that this path may have.
  const candidates = new Map<string, number[]>();
  const choices = nodes.map(({ state, hasReported }, i) =>
    PATH_KINDS.map((kind) => {
      const key = [state === 'down', hasReported, kind, sums[i]! + hashEnd(i, kind)].join();
      const group = candidates.getOrInsertComputed(key, () => []);
      group.push(i);
      return group;
    }),
  );
  const chosen = new Map<number[], number[]>();
  for (const [i, groups] of choices.entries()) {
    const largest = groups.reduce((a, b) => (b.length > a.length ? b : a));
    chosen.getOrInsertComputed(largest, () => []).push(i);
  }
  const all = [...chosen.values()];
  const byTrouble = all.toSorted(([a], [b]) => troubles[b!]! - troubles[a!]!);
  const rest = byTrouble.splice(GROUPS_MAX - 1).flat();
  // The order of the nodes keeps the circles in their places from one refresh to the next.
  return [...byTrouble, ...(rest.length > 0 ? [rest.sort((a, b) => a - b)] : [])].sort(
    ([a], [b]) => a! - b!,
  );
}

/** @param known How many of the pairs have a node that has reported. */
function summarize(
  paths: readonly UnusualPath[],
  known: number,
): Pick<MapLink, 'kind' | 'label'> | undefined {
  const countOf = (kind: LinkKind) =>
    kind === 'direct' ? known - paths.length : paths.filter((path) => path.kind === kind).length;
  const present = LINK_KINDS.filter((kind) => countOf(kind) > 0).reverse();
  const [kind] = present;
  if (kind === undefined) return undefined;
  if (known <= 1) return { kind, label: paths[0]?.label ?? kind };
  const named = present.filter((one) => one !== 'direct' || one === kind);
  const counts = named.map((one) => `${countOf(one).toLocaleString('en-US')} ${one}`);
  return { kind, label: counts.join(', ') };
}

function listGroup(nodes: readonly MeshNode[]): NodeMap['groups'][number] {
  const isWell = (node: MeshNode) => Number(node.state === 'well');
  const listed = new Set(
    nodes.toSorted((a, b) => isWell(a) - isWell(b)).slice(0, LISTED_NODES_MAX),
  );
  return {
    count: nodes.length,
    nodes: nodes.filter((node) => listed.has(node)).map(({ hasReported: _, ...node }) => node),
  };
}
