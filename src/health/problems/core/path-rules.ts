/** These rules evaluate the data paths. All paths with the same trouble that share a node are one problem. */
import { groupBy } from '../../../base/collections.ts';
import type { Age, ReportedPath } from '../wire/node-report.ts';
import { causesOfPath, isCut, isLimitedBy, type Path } from './conditions.ts';
import type { NodeFacts } from './facts.ts';
import { earliest, linkBetween, type Rule, type Rules, sinceAge } from './rule.ts';
import { createSwarmProblem } from './rule-texts.ts';
import { byName } from './words.ts';

/** Paths to a node that has joined or returned need this long to settle. */
const SETTLE_MS = 5000;

interface PathSymptom {
  /** Returns since when the path has this trouble, or `undefined` if it has not. */
  ageOf(path: ReportedPath): Age | undefined;
  readonly key:
    | 'packet_loss'
    | `path_${'cut' | 'slow' | 'mtu' | 'relayed/blocked' | 'relayed/nat'}`;
}

/** A node gives up its path to one that counts as down, although that one's data process may still answer. */
export const isGivenUp = ({ cause }: ReportedPath, to: NodeFacts | undefined) =>
  cause === 'node_down' && to?.isForwarding === true;

function pathRule({ ageOf, key }: PathSymptom): Rule {
  return (context) => {
    const troubled = context.nodes.flatMap((from) =>
      (from.report?.paths ?? []).flatMap((path) => {
        const to = ageOf(path) && context.nodeById.get(path.node);
        return to === undefined || to === from || isGivenUp(path, to) ? [] : { from, to, path };
      }),
    );
    const groups = [...groupBy(troubled, (one) => context.findCause(causesOfPath(one)))].flatMap(
      ([cause, paths]) => (cause === undefined ? connectedGroups(paths) : [paths]),
    );
    return groups.map((paths) => {
      const [first] = paths;
      const nodes = [...new Set(paths.flatMap(({ from, to }) => [from, to]))].sort(byName);
      const pair = [first.from, first.to].sort(byName);
      const hub =
        nodes.length > 2
          ? pair.find((end) => paths.every(({ from, to }) => from === end || to === end))
          : undefined;
      const fields = { nodes, pair, hub, ...findEnds(paths, nodes), services: context.services };
      return {
        ...createSwarmProblem(key, { ...fields, paths }),
        object: { kind: 'path', name: pair.map(({ name }) => name).join('-') },
        nodes,
        since: earliest(paths.map(({ from, path }) => sinceAge(context, from, ageOf(path)))),
        durationMsMin: SETTLE_MS,
      };
    });
  };
}

function connectedGroups(paths: readonly Path[]): [Path, ...Path[]][] {
  const parents = new Map<NodeFacts, NodeFacts>();
  const rootOf = (node: NodeFacts): NodeFacts => {
    const parent = parents.get(node);
    const root = parent === undefined ? node : rootOf(parent);
    if (parent !== undefined) parents.set(node, root);
    return root;
  };
  for (const { from, to } of paths)
    if (rootOf(from) !== rootOf(to)) parents.set(rootOf(to), rootOf(from));
  return [...groupBy(paths, ({ from }) => rootOf(from)).values()];
}

/** Finds the two sides if all paths lead from one to the other, as they do around one node or one site. */
function findEnds(paths: readonly Path[], nodes: readonly NodeFacts[]) {
  const far = new Set(
    paths.flatMap(({ from, to }) => (from === nodes[0] ? to : to === nodes[0] ? from : [])),
  );
  const count = new Set(paths.map(({ from, to }) => linkBetween(from.id, to.id))).size;
  if (paths.some(({ from, to }) => far.has(from) === far.has(to))) return { count, sides: [] };
  const sides = [nodes.filter((node) => !far.has(node)), [...far]];
  return { count, sides: sides.sort((a, b) => a.length - b.length) };
}

const blockedPaths = pathRule({
  key: 'path_relayed/blocked',
  ageOf: (path) => (path.cause === 'port_blocked' && !isCut(path) ? path.since : undefined),
});

const relayedForNat = pathRule({
  key: 'path_relayed/nat',
  ageOf: (path) => (path.cause === 'nat' && path.state === 'relayed' ? path.since : undefined),
});

/** Finds the nodes whose own link limits a path: its MTU has changed, or is below that of most nodes. */
const narrowLinks: Rule = ({ nodes, isPublic }) => {
  const mtus = nodes.flatMap(({ report }) => report?.link?.mtuBytes ?? []).sort((a, b) => a - b);
  const usualBytes = mtus[mtus.length >> 1] ?? 0;
  const narrow = nodes.flatMap((from) =>
    (from.report?.paths ?? []).flatMap((path) =>
      path.cause === 'small_mtu' ? { from, path } : [],
    ),
  );
  return nodes.flatMap((node) => {
    const link = node.report?.link;
    if (link === undefined) return [];
    if (link.mtuBytes === link.startMtuBytes && link.mtuBytes >= usualBytes) return [];
    const limits = ({ from, path }: (typeof narrow)[number]) =>
      (from === node || path.node === node.id) && isLimitedBy(node, path);
    if (!narrow.some(limits)) return [];
    const key = link.mtuBytes > link.startMtuBytes ? 'link_mtu/raised' : 'link_mtu';
    const problem = createSwarmProblem(key, { node, link, usualBytes, isPublic });
    return { ...problem, nodes: [node] };
  });
};

export const PATH_RULES: Rules = {
  path_cut: pathRule({
    key: 'path_cut',
    ageOf: (path) => (isCut(path) ? path.since : undefined),
  }),
  path_relayed: (context) => [...blockedPaths(context), ...relayedForNat(context)],
  packet_loss: pathRule({
    key: 'packet_loss',
    ageOf: (path) => (isCut(path) ? undefined : path.lossy),
  }),
  path_slow: pathRule({ key: 'path_slow', ageOf: (path) => (isCut(path) ? undefined : path.slow) }),
  link_mtu: narrowLinks,
  path_mtu: pathRule({
    key: 'path_mtu',
    ageOf: (path) => (path.cause === 'small_mtu' ? path.since : undefined),
  }),
};
