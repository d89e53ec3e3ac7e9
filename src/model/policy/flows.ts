/** The counted flows as nodes report and store them (ADR 50). Later versions may add optional fields. */
import * as z from 'zod';

export const FLOW_WINDOW_MS = 3_600_000;
/** A node keeps this many edges. */
export const EDGES_MAX = 8192;
/** An answer for the whole swarm has this many. */
export const SWARM_EDGES_MAX = 65_536;
/** A destination outside the overlays is this prefix with an address, `host` for the task's node, or `many`. */
export const OUTSIDE = 'outside:';
export const MANY_OUTSIDE = `${OUTSIDE}many`;
export const VERDICTS = ['allowed', 'audited', 'denied'] as const;

export const NODE_FLOWS_PATH = '/shoal/v1/node-flows';
export const SWARM_FLOWS_PATH = '/shoal/v1/swarm-flows';

const name = z.string().max(1024);
const amount = z.number().min(0);

/** An edge stands for all flows with these properties. */
export const edgeSchema = z.object({
  /** The network is empty for a flow to the outside. */
  network: name,
  /** The source and the destination are keys of identities, such as `service:shop_api`. */
  source: name,
  destination: name,
  protocol: z.enum(['tcp', 'udp', 'icmp', 'other']),
  /** The port is 0 for protocols without ports, and for the further ports of a pair that uses very many. */
  port: z.int().min(0).max(65_535),
  verdict: z.enum(VERDICTS),
});
export type Edge = z.infer<typeof edgeSchema>;

export const formatEdgeKey = (edge: Edge): string =>
  JSON.stringify([
    edge.network,
    edge.source,
    edge.destination,
    edge.protocol,
    edge.port,
    edge.verdict,
  ]);

/** Ages stand for times, because the clocks of nodes may differ. */
export const agedEdgeSchema = edgeSchema.extend({
  /** This many flows have begun in the period. It is 0 if only older ones were in use, and for flows to the outside. */
  count: amount,
  /** This many TCP connections are open now, however old they are. */
  open: amount.optional(),
  firstAgeMs: amount,
  lastAgeMs: amount,
});
export type AgedEdge = z.infer<typeof agedEdgeSchema>;

export const nodeFlowsSchema = z.object({
  edges: z.array(agedEdgeSchema).max(2 * EDGES_MAX),
  /** This many flows of the period are in no edge, because a table was full. */
  uncounted: amount,
  /** The node has counted for this much of the period. */
  coveredMs: amount,
  /** A query with this value of `after` gets only later flows. */
  cursor: amount,
});
export type NodeFlows = z.infer<typeof nodeFlowsSchema>;

/** A line of a node's file. Each list of points alternates times and counts. */
export const flowLineSchema = z.object({
  schema: z.literal(1),
  /** Only the first line has the node's id, and the time at which it began to count. */
  start: z.object({ nodeId: name, atMs: amount }).optional(),
  edges: z.array(z.tuple([edgeSchema, z.array(amount)])),
  uncounted: z.array(amount),
});
export type FlowLine = z.infer<typeof flowLineSchema>;

export interface FlowFilter {
  /** A service's name or the key of an identity, at either end. */
  readonly service?: string | undefined;
  readonly network?: string | undefined;
  readonly verdicts?: readonly Edge['verdict'][] | undefined;
}

/** An edge, summed over the nodes. Times are Unix times by the clock of the asked node. */
export interface SwarmEdge extends Edge {
  readonly count: number;
  readonly open: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** These nodes have counted it. */
  readonly nodes: readonly string[];
}

export interface FlowCoverage {
  readonly id: string;
  readonly name: string;
  /** The node has counted from this time on. It is absent if `error` says why the node's flows are missing. */
  readonly fromMs?: number;
  readonly cursor?: number;
  readonly error?: string;
}

export interface SwarmFlows {
  /** A worker answers only for itself. */
  readonly scope: 'swarm' | 'node';
  /** The period that was asked for begins and ends at these times. */
  readonly fromMs: number;
  readonly toMs: number;
  /** Denied edges come first, then audited ones, and each kind is sorted by name. */
  readonly flows: readonly SwarmEdge[];
  /** This counts also the edges beyond the limit. */
  readonly total: number;
  readonly uncounted: number;
  readonly nodes: readonly FlowCoverage[];
}
