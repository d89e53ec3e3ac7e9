import { groupBy } from '../../../base/collections.js';
import type { Assignments } from '../../../control/index.js';
import { createEvaluator } from '../../../features/policy/core/verdicts.js';
import {
  coveredFromMs,
  describeGaps,
  formatEdgePort,
  formatEnd,
  OUTSIDE,
  readPolicy,
  type SwarmEdge,
} from '../../../features/policy/index.js';
import { counted, formatSpan } from '../../health/problems/index.js';
import type { Block, Cell, Graph, Tone } from '../index.js';
import { matching, noteBlock, numberCell, type Sources, serviceLink, table } from './blocks.js';
import { problemBlocks } from './problem-blocks.js';

/** A larger graph cannot be read, and takes the browser long to lay out. */
const GRAPH = { nodesMax: 40, edgesMax: 80, portsMax: 2 };
const TONES: Readonly<Record<SwarmEdge['verdict'], Tone>> = {
  allowed: 'good',
  audited: 'warning',
  denied: 'bad',
};

type Names = Pick<Assignments, 'services' | 'networks' | 'cluster'>;

/** All addresses outside are one box, and so are all attachments if they would crowd out the services. */
function boxOf(key: string, joinsAttachments: boolean): string {
  if (key.startsWith(OUTSIDE)) return OUTSIDE;
  return joinsAttachments && key.startsWith('attachment:') ? 'attachment:*' : key;
}

function describeBox(key: string, { services, networks, cluster }: Names): Graph['nodes'][number] {
  const service = services.find(({ name }) => `service:${name}` === key);
  if (service === undefined)
    return { name: key === OUTSIDE ? 'outside' : formatEnd(key), mode: 'other' };
  const own = networks.filter(
    ({ id, spec }) => !spec.ingress && service.networks.some(({ target }) => target === id),
  );
  const modes = (own.length > 0 ? own.map(({ spec }) => spec.labels) : [{}]).map(
    (network) =>
      readPolicy({ service: service.labels, network, swarm: cluster.policyLabels ?? {} })?.mode ??
      'open',
  );
  // A service is as open as it is on its most open network.
  const mode = (['open', 'audit'] as const).find((one) => modes.includes(one)) ?? 'enforce';
  return { name: service.name, view: `services/${service.id}`, mode };
}

/** Joins the edges of one pair and verdict into one arrow. The edges come worst first, so a limit leaves out allowed ones. */
export function drawFlows(
  edges: readonly SwarmEdge[],
  names: Names,
): { graph: Graph; omitted: number } {
  const ends = new Set(edges.flatMap(({ source, destination }) => [source, destination]));
  const box = (key: string) => boxOf(key, ends.size > GRAPH.nodesMax);
  const pairs = groupBy(edges, (edge) =>
    JSON.stringify([box(edge.source), box(edge.destination), edge.verdict]),
  );
  const keys: string[] = [];
  const arrows: Graph['edges'][number][] = [];
  for (const group of pairs.values()) {
    const [{ source, destination, verdict }] = group;
    const added = [...new Set([box(source), box(destination)])].filter(
      (key) => !keys.includes(key),
    );
    if (keys.length + added.length > GRAPH.nodesMax || arrows.length === GRAPH.edgesMax) continue;
    keys.push(...added);
    const ports = [...new Set(group.map(formatEdgePort))];
    const more = ports.length - GRAPH.portsMax;
    const label = ports.slice(0, GRAPH.portsMax).join(', ') + (more > 0 ? ` +${more}` : '');
    arrows.push({
      from: keys.indexOf(box(source)),
      to: keys.indexOf(box(destination)),
      verdict,
      label,
    });
  }
  const nodes = keys.map((key) => describeBox(key, names));
  return {
    graph: {
      kind: 'graph',
      title: 'Who talks to whom',
      unit: 'by destination port',
      nodes,
      edges: arrows,
    },
    omitted: pairs.size - arrows.length,
  };
}

export async function flowsView(sources: Sources, filter: string): Promise<Block[]> {
  const { swarm, overview, isAdministrator } = sources;
  const answer = await sources.flows();
  const ids = new Map(swarm.assignments.services.map(({ id, name }) => [`service:${name}`, id]));
  const endCell = (key: string): Cell => {
    const id = ids.get(key);
    if (id !== undefined) return serviceLink(id, formatEnd(key));
    // The address that a task reaches may be part of its configuration.
    return key.startsWith(OUTSIDE) && !isAdministrator ? 'outside' : formatEnd(key);
  };
  const rows = answer.flows.map((edge) => ({
    edge,
    cells: [
      endCell(edge.source),
      endCell(edge.destination),
      formatEdgePort(edge),
      edge.network,
      { text: edge.verdict, tone: TONES[edge.verdict] },
      numberCell(edge.count || undefined),
      numberCell(edge.open || undefined),
      edge.open > 0 ? 'now' : `${formatSpan(answer.toMs - edge.lastMs)} ago`,
    ],
  }));
  const evaluate = createEvaluator(swarm.assignments);
  // An audited flow that has got its rule needs no second arrow.
  const settle = (edge: SwarmEdge): SwarmEdge =>
    edge.verdict === 'audited' && evaluate(edge) === 'allowed'
      ? { ...edge, verdict: 'allowed' }
      : edge;
  const { graph, omitted } = drawFlows(
    rows.flatMap(({ edge, cells }) => (cells.some(matching(filter)) ? settle(edge) : [])),
    swarm.assignments,
  );
  const nodes = counted(answer.nodes.filter(({ error }) => error === undefined).length, 'node');
  return [
    ...(graph.edges.length > 0 ? [graph] : []),
    ...(omitted > 0
      ? [noteBlock(`${counted(omitted, 'more arrow')} would not fit: use the filter to see them.`)]
      : []),
    ...problemBlocks(
      sources,
      overview.problems.filter(({ code }) => code.startsWith('policy_')),
    ),
    table(
      ['Source', 'Destination', 'Port', 'Network', 'Verdict', 'Flows', 'Open', 'Last'],
      rows.map(({ cells }) => cells),
      'No flow has been counted.',
    ),
    noteBlock(
      `The table counts the flows that have begun in the last ${formatSpan(answer.toMs - coveredFromMs(answer))} on ${nodes}, and the TCP connections that are open now.`,
    ),
    ...describeGaps(answer).map((gap) => noteBlock(`Note: ${gap}.`)),
  ];
}
