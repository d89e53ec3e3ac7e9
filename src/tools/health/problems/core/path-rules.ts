/** These rules judge the data paths. All paths with the same trouble that share a node are one problem. */
import { groupBy } from '../../../../base/collections.js';
import type { Severity } from '../../../../model/problem-codes.js';
import type { Age, ReportedPath } from '../wire/node-report.js';
import type { NodeFacts } from './facts.js';
import {
  type Condition,
  earliest,
  linkBetween,
  type Rule,
  type RuleContext,
  type RuleResult,
  sinceAge,
} from './rule.js';
import { byName, counted, isPlainWord, listNodes, listWords, shellName } from './words.js';

/** Paths to a node that has joined or returned need this long to settle. */
const SETTLE_MS = 5000;

interface Path {
  readonly from: NodeFacts;
  readonly to: NodeFacts;
  readonly path: ReportedPath;
}

interface Trouble {
  /** Returns since when the path has this trouble, or `undefined` if it has not. */
  ageOf(path: ReportedPath): Age | undefined;
  /** @param between The form is `between node1 and node2`. @param nodes These two are the ends of one of the paths. */
  describe(
    between: string,
    paths: readonly ReportedPath[],
    nodes: string,
  ): Pick<RuleResult, 'summary' | 'remedy'>;
  /** Returns further evidence if several paths have the trouble, and all of them end at this node. */
  suspect?(node: NodeFacts, context: RuleContext): string;
  readonly severity?: Severity;
  /** Connections on such a path may fail. */
  readonly harmsFlows?: boolean;
}

export const isCut = ({ state, cause }: ReportedPath) =>
  state === 'unreachable' || (state === 'unknown' && cause === 'port_blocked');

/** A node gives up its path to one that counts as down, although that one's data process may still answer. */
export const isGivenUp = ({ cause }: ReportedPath, to: NodeFacts | undefined) =>
  cause === 'node_down' && to?.isForwarding === true;

const causesOf = ({ from, to, path }: Path): Condition[] => [
  `node ${from.id}`,
  `node ${to.id}`,
  linkBetween(from.id, to.id),
  ...(path.cause === 'small_mtu' ? [from, to].filter((end) => isLimitedBy(end, path)) : []).map(
    ({ id }): Condition => `mtu ${id}`,
  ),
  // A node that is cut off from the quorum loses its paths before gossip declares the other side dead.
  ...(isCut(path) && from.report?.cutOff && to.answer === 'none' ? ['quorum' as const] : []),
];

const isLimitedBy = ({ report }: NodeFacts, { mtuBytes = 0 }: ReportedPath) =>
  report?.link !== undefined && mtuBytes >= report.link.mtuBytes;

function pathRule({ ageOf, describe, suspect, severity, harmsFlows }: Trouble): Rule {
  return (context) => {
    const troubled = context.nodes.flatMap((from) =>
      (from.report?.paths ?? []).flatMap((path) => {
        const to = ageOf(path) && context.nodeById.get(path.node);
        return to === undefined || to === from || isGivenUp(path, to) ? [] : { from, to, path };
      }),
    );
    const groups = [...groupBy(troubled, (one) => context.findCause(causesOf(one)))].flatMap(
      ([cause, paths]) => (cause === undefined ? connectedGroups(paths) : [paths]),
    );
    return groups.map((paths) => {
      const [first] = paths;
      const nodes = [...new Set(paths.flatMap(({ from, to }) => [from, to]))].sort(byName);
      const reported = paths.map(({ path }) => path);
      const pair = [first.from, first.to].sort(byName);
      const hub =
        nodes.length > 2
          ? pair.find((end) => paths.every(({ from, to }) => from === end || to === end))
          : undefined;
      return {
        ...describe(describeEnds(paths, nodes), reported, pair.map(shellName).join()),
        severity,
        evidence: hub && suspect ? [suspect(hub, context)] : [],
        object: { kind: 'path', name: pair.map(({ name }) => name).join('-') },
        nodes,
        since: earliest(paths.map(({ from, path }) => sinceAge(context, from, ageOf(path)))),
        durationMsMin: SETTLE_MS,
        causes: paths.flatMap(causesOf),
        explains: harmsFlows ? paths.map(({ from, to }) => linkBetween(from.id, to.id)) : [],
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

/** Names the two sides if all paths lead from one to the other, as they do around one node or one site. */
function describeEnds(paths: readonly Path[], nodes: readonly NodeFacts[]): string {
  const far = new Set(
    paths.flatMap(({ from, to }) => (from === nodes[0] ? to : to === nodes[0] ? from : [])),
  );
  if (paths.some(({ from, to }) => far.has(from) === far.has(to))) {
    const count = new Set(paths.map(({ from, to }) => linkBetween(from.id, to.id))).size;
    return `on ${counted(count, 'path')} among ${listNodes(nodes)}`;
  }
  const sides = [nodes.filter((node) => !far.has(node)), [...far]];
  const [small = [], large = []] = sides.sort((a, b) => a.length - b.length);
  return large.length === 1
    ? `between ${listNodes(small)} and ${listNodes(large)}`
    : `between ${listNodes(small)} on one side and ${listNodes(large)} on the other`;
}

const greatest = (paths: readonly ReportedPath[], read: (path: ReportedPath) => number) =>
  paths.reduce((a, b) => (read(b) > read(a) ? b : a));

export const cutPaths = pathRule({
  ageOf: (path) => (isCut(path) ? path.since : undefined),
  describe: (between, _, nodes) => ({
    summary: `no packet passes ${between}`,
    remedy: `run 'shoal doctor --nodes ${nodes}' on a manager: it names the port and the firewall`,
  }),
  harmsFlows: true,
});

const blockedPaths = pathRule({
  ageOf: (path) => (path.cause === 'port_blocked' && !isCut(path) ? path.since : undefined),
  describe: (between, _, nodes) => ({
    summary: `the data port is blocked ${between}, so packets take a slower detour`,
    remedy: `run 'shoal doctor --nodes ${nodes}' on a manager: it names the direction and the firewall`,
  }),
  suspect({ name }, { services }) {
    const published = services.flatMap(({ ports }) =>
      ports.flatMap((one) => one.publishedPort || []),
    );
    const also =
      published.length > 0
        ? `: clients may not reach its published ${published.length > 1 ? 'ports' : 'port'} ${listWords(published)}`
        : '';
    return `all these paths end at ${name}, whose firewall may close its other ports too${also}`;
  },
});

const relayedForNat = pathRule({
  ageOf: (path) => (path.cause === 'nat' && path.state === 'relayed' ? path.since : undefined),
  describe: (between) => ({
    summary: `NAT makes packets ${between} pass a relay`,
    remedy: 'for a direct path, forward the data port on one side and advertise its public address',
  }),
  severity: 'note',
});

export const relayedPaths: Rule = (context) => [
  ...blockedPaths(context),
  ...relayedForNat(context),
];

export const lossyPaths = pathRule({
  ageOf: (path) => (isCut(path) ? undefined : path.lossy),
  describe(between, paths, nodes) {
    const { loss = 0 } = greatest(paths, (path) => path.loss ?? 0);
    return {
      summary: `up to ${Math.round(100 * loss)} % of the probes ${between} are lost`,
      remedy: `check the links and cables in between; 'shoal doctor --nodes ${nodes}' on a manager finds the direction`,
    };
  },
  harmsFlows: true,
});

export const slowPaths = pathRule({
  ageOf: (path) => (isCut(path) ? undefined : path.slow),
  describe(between, paths, nodes) {
    const { rttMs = 0, slow } = greatest(paths, (path) => path.rttMs ?? 0);
    const usual =
      slow && slow.usualRttMs < rttMs / 2 ? `, not ${Math.ceil(slow.usualRttMs)} ms` : '';
    return {
      summary: `a round trip ${between} takes ${Math.round(rttMs)} ms${usual}`,
      remedy: `look for a saturated link or an overloaded host; 'shoal bench mesh --nodes ${nodes}' compares overlay and underlay`,
    };
  },
});

/** Finds the nodes whose own link limits a path: its MTU has fallen, or is below that of most nodes. */
export const narrowLinks: Rule = ({ nodes, isPublic }) => {
  const mtus = nodes.flatMap(({ report }) => report?.link?.mtuBytes ?? []).sort((a, b) => a - b);
  const usualBytes = mtus[mtus.length >> 1] ?? 0;
  const narrow = nodes.flatMap((from) =>
    (from.report?.paths ?? []).flatMap((path) =>
      path.cause === 'small_mtu' ? { from, path } : [],
    ),
  );
  return nodes.flatMap((node): RuleResult[] => {
    const link = node.report?.link;
    if (link === undefined || link.mtuBytes >= Math.max(usualBytes, link.startMtuBytes)) return [];
    const limits = ({ from, path }: (typeof narrow)[number]) =>
      (from === node || path.node === node.id) && isLimitedBy(node, path);
    if (!narrow.some(limits)) return [];
    const word = !isPublic && isPlainWord(link.name) ? link.name : undefined;
    const [wantedBytes, comparison] =
      link.mtuBytes < usualBytes
        ? [usualBytes, `other nodes have ${usualBytes}`]
        : [link.startMtuBytes, `it had ${link.startMtuBytes} when the agent started`];
    return [
      {
        object: { kind: 'node', name: node.name },
        summary: `${node.name}: the MTU of ${word ?? 'its link'} is ${link.mtuBytes}, but ${comparison}`,
        remedy: `unless that is intended, run 'ip link set ${word ?? 'LINK'} mtu ${wantedBytes}' on ${node.name}`,
        nodes: [node],
        explains: [`mtu ${node.id}`],
      },
    ];
  });
};

export const narrowPaths = pathRule({
  ageOf: (path) => (path.cause === 'small_mtu' ? path.since : undefined),
  describe(between, paths) {
    const { mtuBytes } = greatest(paths, (path) => -(path.mtuBytes ?? 0));
    return {
      summary: `packets above ${mtuBytes} bytes do not pass ${between}; overlays adapt to that`,
      remedy: `raise the MTU of the nodes' links and of those in between, or set that of all nodes to ${mtuBytes}`,
    };
  },
});
