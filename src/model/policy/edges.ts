/** These functions filter, sum and name the edges that nodes report. */
import { groupBy } from '../../base/collections.ts';
import { compareNames } from '../../base/compare-names.ts';
import { listSome } from '../../base/list-some.ts';
import {
  type Edge,
  type FlowFilter,
  formatEdgeKey,
  type NodeFlows,
  SWARM_EDGES_MAX,
  type SwarmEdge,
  type SwarmFlows,
  VERDICTS,
} from './flows.ts';

const NAMED_MAX = 10;
/** A node that has begun to count this much later than the period is named. */
const LATE_MS = 60_000;

export function matchesFilter({ service, network, verdicts }: FlowFilter, edge: Edge): boolean {
  const isNamed = (key: string) => key === service || key === `service:${service}`;
  return (
    (service === undefined || isNamed(edge.source) || isNamed(edge.destination)) &&
    (network === undefined || edge.network === network) &&
    (verdicts?.includes(edge.verdict) ?? true)
  );
}

/** Sums the answers of nodes as they arrive. */
export class EdgeSum {
  uncounted = 0;
  readonly #nowMs: number;
  readonly #edges = new Map<string, SwarmEdge & { nodes: string[] }>();

  constructor(nowMs: number) {
    this.#nowMs = nowMs;
  }

  add(node: string, { edges, uncounted }: Pick<NodeFlows, 'edges' | 'uncounted'>): void {
    this.uncounted += uncounted;
    for (const { count, open = 0, firstAgeMs, lastAgeMs, ...edge } of edges) {
      const key = formatEdgeKey(edge);
      const before = this.#edges.get(key);
      if (before === undefined && this.#edges.size >= SWARM_EDGES_MAX) {
        this.uncounted += Math.max(count, 1);
        continue;
      }
      const nodes = before?.nodes ?? [];
      if (nodes.at(-1) !== node) nodes.push(node);
      this.#edges.set(key, {
        ...edge,
        count: count + (before?.count ?? 0),
        open: open + (before?.open ?? 0),
        firstMs: Math.min(this.#nowMs - firstAgeMs, before?.firstMs ?? this.#nowMs),
        lastMs: Math.max(this.#nowMs - lastAgeMs, before?.lastMs ?? 0),
        nodes,
      });
    }
  }

  /** The worst verdict comes first. */
  list(): SwarmEdge[] {
    for (const { nodes } of this.#edges.values()) nodes.sort(compareNames);
    return [...this.#edges.values()].sort(
      (a, b) =>
        VERDICTS.indexOf(b.verdict) - VERDICTS.indexOf(a.verdict) ||
        compareNames(formatEnd(a.source), formatEnd(b.source)) ||
        compareNames(formatEnd(a.destination), formatEnd(b.destination)) ||
        compareNames(a.protocol, b.protocol) ||
        a.port - b.port ||
        compareNames(a.network, b.network),
    );
  }
}

/** Returns a service by its name alone, unless that is the key of another identity. */
export function formatEnd(key: string): string {
  return /^service:(?!(?:ingress|unknown)$)/.test(key) ? key.slice('service:'.length) : key;
}

/** Returns `5432/tcp`, `icmp`, or `many/tcp` for the further ports of a pair. */
export function formatEdgePort({ protocol, port }: Pick<Edge, 'protocol' | 'port'>): string {
  return protocol === 'tcp' || protocol === 'udp' ? `${port || 'many'}/${protocol}` : protocol;
}

export const listFlowNames = (names: readonly string[]) => listSome(names, NAMED_MAX);

/** Returns the time since which the longest-serving node has counted, within the period. */
export const coveredFromMs = ({ nodes, toMs }: SwarmFlows): number =>
  Math.min(toMs, ...nodes.map(({ fromMs = toMs }) => fromMs));

function describeNodes(
  nodes: SwarmFlows['nodes'],
  reasonOf: (node: SwarmFlows['nodes'][number]) => string | undefined,
): string[] {
  return Array.from(groupBy(nodes, reasonOf)).flatMap(([reason, group]) => {
    const names = listFlowNames(group.map(({ name }) => name));
    return reason === undefined ? [] : `${group.length > 1 ? 'each of ' : ''}${names} ${reason}`;
  });
}

/** Says which flows were counted, or should have been, but are not in the answer. */
export function describeMissingFlows({ nodes, uncounted }: SwarmFlows): string[] {
  return [
    ...describeNodes(nodes, ({ error }) => error && `is missing, because it ${error}`),
    ...(uncounted > 0
      ? [`${uncounted} flows are missing, because a flow counter table was full`]
      : []),
  ];
}

/** Says where the answer covers fewer nodes or less time than a reader may assume. */
export function describeFlowScope(answer: SwarmFlows): string[] {
  const { scope, nodes, toMs } = answer;
  const lateMs = coveredFromMs(answer) + LATE_MS;
  return [
    ...(scope === 'node'
      ? ["this node is a worker and shows only its own flows: a manager shows the swarm's"]
      : []),
    ...describeNodes(nodes, ({ error, fromMs = 0 }) =>
      error === undefined && fromMs > lateMs
        ? `has counted for only ${Math.ceil((toMs - fromMs) / 60_000)} min`
        : undefined,
    ),
  ];
}

export const describeGaps = (answer: SwarmFlows): string[] => [
  ...describeFlowScope(answer),
  ...describeMissingFlows(answer),
];
