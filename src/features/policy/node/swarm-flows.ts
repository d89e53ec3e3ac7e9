/** This module answers questions about flows. The nodes are asked on demand, so nothing enters raft or gossip. */

import * as z from 'zod';
import type { SwarmParts } from '../../../agent/swarm/swarm-view.ts';
import { ApiError, askAgent, type SwarmNodes } from '../../../api/index.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { NodeEntry } from '../../../control/index.ts';
import { askNodes, type NoAnswer } from '../../../model/io/ask-nodes.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import {
  type AgedEdge,
  type Edge,
  EdgeSum,
  FLOW_WINDOW_MS,
  type FlowCoverage,
  matchesFilter,
  NODE_FLOWS_PATH,
  type NodeFlows,
  nodeFlowsSchema,
  SWARM_EDGES_MAX,
  type SwarmFlows,
  VERDICTS,
} from '../index.ts';
import { findFlowRecorder } from './node-policy.ts';
import { listOpenEdges } from './open-connections.ts';

const ASK_MS_MAX = 4000;
/** Nodes whose turn has not come by then are not asked. */
const GATHER_MS_MAX = 20_000;
/** Readers share a list of open connections for this many times as long as it took to read. */
const OPEN_REUSE_FACTOR = 50;

const name = z.string().min(1).max(1024).optional();
const integer = (max: number) =>
  z
    .string()
    .regex(/^\d{1,15}$/)
    .transform(Number)
    .pipe(z.int().max(max));

const querySchema = z.object({
  sinceMs: integer(FLOW_WINDOW_MS).default(FLOW_WINDOW_MS),
  after: integer(Number.MAX_SAFE_INTEGER).optional(),
  service: name,
  stack: name,
  network: name,
  verdict: z
    .string()
    .transform((text) => text.split(','))
    .pipe(z.array(z.enum(VERDICTS)))
    .optional(),
  open: z.enum(['true', 'false']).optional(),
  limit: integer(SWARM_EDGES_MAX).default(SWARM_EDGES_MAX),
});

function read<Value>(schema: z.ZodType<Value>, given: unknown): Value {
  const result = schema.safeParse(given);
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  throw new ApiError(
    { code: 'API_BAD_REQUEST' },
    `${String(issue?.path[0] ?? 'body')}: ${issue?.message}`,
  );
}

export const readCursors = (body: unknown) =>
  new Map(
    Object.entries(read(z.object({ cursors: z.record(z.string(), z.int().min(0)) }), body).cursors),
  );

const openEdges = new WeakMap<
  SwarmParts,
  { untilMs: number; readonly edges: Promise<AgedEdge[]> }
>();

function shareOpenEdges(swarm: SwarmParts): Promise<AgedEdge[]> {
  const startMs = performance.now();
  const known = openEdges.get(swarm);
  if (known !== undefined && startMs < known.untilMs) return known.edges;
  const entry = {
    untilMs: Number.POSITIVE_INFINITY,
    edges: listOpenEdges(swarm).finally(() => {
      entry.untilMs = startMs + OPEN_REUSE_FACTOR * (performance.now() - startMs);
    }),
  };
  openEdges.set(swarm, entry);
  return entry.edges;
}

export async function readOwnFlows(swarm: SwarmParts, params: URLSearchParams): Promise<NodeFlows> {
  const query = read(querySchema, Object.fromEntries(params));
  const { services, networks } = swarm.assignments;
  const filter = {
    service: services.find(({ id }) => id === query.service)?.name ?? query.service,
    network: networks.find(({ id }) => id === query.network)?.spec.name ?? query.network,
    verdicts: query.verdict,
  };
  const inStack = new Set(
    services.flatMap((one) =>
      one.labels[NAMESPACE_LABEL] === query.stack ? `service:${one.name}` : [],
    ),
  );
  const isWanted = (edge: Edge) =>
    matchesFilter(filter, edge) &&
    (query.stack === undefined || inStack.has(edge.source) || inStack.has(edge.destination));
  const recorder = findFlowRecorder(swarm);
  const [open] = await Promise.all([
    query.open === 'true' ? shareOpenEdges(swarm) : [],
    recorder.refresh(),
  ]);
  const counted = recorder.read(query, isWanted);
  return { ...counted, edges: [...counted.edges, ...open.filter(isWanted)] };
}

const REASONS: Partial<Record<NoAnswer, string>> = {
  down: 'is down',
  metered: 'is on a metered link',
  late: 'was not asked in time',
};

export interface GatherOptions {
  /** Each of these nodes reports what it has counted since the answer that gave its cursor. The key is its id. */
  readonly cursors?: ReadonlyMap<string, number> | undefined;
  /** Nodes on metered links are not asked, because the question is repeated without end. */
  readonly sparesMetered?: boolean;
}

/** Returns the flows of all nodes on a manager, and a worker's own. */
export async function gatherFlows(
  swarm: SwarmParts,
  nodes: SwarmNodes,
  params: URLSearchParams,
  { cursors, sparesMetered = cursors !== undefined }: GatherOptions,
): Promise<SwarmFlows> {
  const { sinceMs, limit } = read(querySchema, Object.fromEntries(params));
  const self = swarm.identity.nodeId;
  const toMs = Date.now();
  const sum = new EdgeSum(toMs);
  const ask = async ({ id, hostname }: NodeEntry) => {
    const own = new URLSearchParams(params);
    const cursor = cursors?.get(id);
    if (cursor !== undefined) own.set('after', String(cursor));
    const request = { path: `${NODE_FLOWS_PATH}?${own}`, timeoutMs: ASK_MS_MAX };
    const answer = await (id === self
      ? readOwnFlows(swarm, own)
      : askAgent(nodes.upstream(id), request, nodeFlowsSchema));
    if (typeof answer === 'string') return answer;
    sum.add(hostname, answer);
    return { fromMs: toMs - answer.coveredMs, cursor: answer.cursor };
  };
  const asked = swarm.assignments.nodes
    .filter(({ id }) => swarm.manager !== undefined || id === self)
    .toSorted((a, b) => compareNames(a.hostname, b.hostname));
  const rules = { self, skipsDown: true, skipsMetered: sparesMetered, withinMs: GATHER_MS_MAX };
  const coverage = (await askNodes(asked, ask, rules)).map(
    ({ node: { id, hostname: name }, answer }): FlowCoverage =>
      typeof answer === 'string'
        ? { id, name, error: REASONS[answer] ?? 'does not answer' }
        : { id, name, ...answer },
  );
  const flows = sum.list();
  return {
    scope: swarm.manager ? 'swarm' : 'node',
    fromMs: toMs - sinceMs,
    toMs,
    flows: flows.slice(0, limit),
    total: flows.length,
    uncounted: sum.uncounted,
    nodes: coverage,
  };
}
