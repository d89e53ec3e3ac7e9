import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { Assignments } from '../../../control/index.ts';
import {
  coveredFromMs,
  describeGaps,
  formatEdgePort,
  formatEnd,
  OUTSIDE,
  readPolicy,
  type SwarmEdge,
} from '../../../model/policy/index.ts';
import { counted, formatSpan } from '../../problems/index.ts';
import type { Block, Cell, Graph, Tone } from '../index.ts';
import {
  flowsLink,
  matching,
  noteBlock,
  numberCell,
  type Sources,
  serviceLink,
  stacksOf,
  table,
} from './blocks.ts';
import { problemBlocks } from './problem-blocks.ts';

/** A label has as many ports as fit into `labelCharsMax`, which leaves a phone room for a name beside it. */
const GRAPH = { arrowsMax: 200, attachmentsMax: 4, labelCharsMax: 14 };
const TONES: Readonly<Record<SwarmEdge['verdict'], Tone>> = {
  allowed: 'good',
  audited: 'warning',
  denied: 'bad',
};

const SERVICE = 'service:';

const rankOf = ({ verdict }: SwarmEdge) => Object.keys(TONES).indexOf(verdict);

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
  return { name: service.name, view: flowsLink('services', service.name, '').view, mode };
}

function labelPorts(edges: readonly SwarmEdge[]): string {
  const ports = [...new Set(edges.map(formatEdgePort))];
  const all = ports.join(',');
  return all.length <= GRAPH.labelCharsMax ? all : `${ports[0]} +${ports.length - 1}`;
}

/** Returns the stacks and then the services, each with the keys of its services. */
function listSubjects(names: Names) {
  const stacks = [...stacksOf(names)].sort(([a], [b]) => compareNames(a, b));
  const ofStacks = groupBy(stacks, ([, stack]) => stack)
    .entries()
    .filter(([stack]) => stack !== '')
    .toArray();
  return [
    ...ofStacks.map(([stack, members]) => ({
      ...flowsLink('stacks', stack, `stack ${stack}`),
      keys: members.map(([name]) => SERVICE + name),
    })),
    ...stacks.map(([name]) => ({ ...flowsLink('services', name, name), keys: [SERVICE + name] })),
  ];
}

/**
 * Draws one stack or service with its neighbours. The edges of one pair and verdict are one arrow. The edges come worst
 * first, so the limit leaves out allowed ones.
 *
 * @param view Without it the graph is about the destination of the first edge, or else its source, with its stack.
 */
export function drawFlows(all: readonly SwarmEdge[], names: Names, view?: string) {
  const subjects = listSubjects(names);
  const known = new Set(subjects.flatMap(({ keys }) => keys));
  const endsOf = ({ source, destination }: SwarmEdge) => [destination, source];
  const current = all.filter((edge) =>
    endsOf(edge).every((key) => known.has(key) || !key.startsWith(SERVICE)),
  );
  const active = new Set(current.flatMap(endsOf));
  const first = active.values().find((key) => known.has(key)) ?? '';
  const subject = subjects.find((one) => (view ? one.view === view : one.keys.includes(first)));
  const own = new Set(subject?.keys);
  const isOwn = (edge: SwarmEdge) => endsOf(edge).some((key) => own.has(key));
  const edges = current.filter(isOwn);
  const attachments = new Set(edges.flatMap(endsOf).filter((key) => key.startsWith('attachment:')));
  const boxesOf = ({ source, destination }: SwarmEdge) =>
    [source, destination].map((key) => boxOf(key, attachments.size > GRAPH.attachmentsMax));
  const pairs = groupBy(edges, (edge) => JSON.stringify([boxesOf(edge), edge.verdict]));
  // The order of allowed edges follows their counts, and would move the boxes at each refresh.
  const arrows = [...pairs]
    .slice(0, GRAPH.arrowsMax)
    .sort(([a, [x]], [b, [y]]) => rankOf(y) - rankOf(x) || compareNames(a, b))
    .map(([, group]) => group);
  const keys = [...new Set(arrows.flatMap(([edge]) => boxesOf(edge)))];
  const graph: Graph = {
    kind: 'graph',
    title: 'Who talks to whom',
    unit: 'by destination port',
    choices: subjects
      .filter((one) => one === subject || one.keys.some((key) => active.has(key)))
      .map((one) => ({ text: one.text, view: one.view, isChosen: one === subject })),
    nodes: keys.map((key) => ({ ...describeBox(key, names), isChosen: own.has(key) })),
    edges: arrows.map((group) => {
      const [from = 0, to = 0] = boxesOf(group[0]).map((key) => keys.indexOf(key));
      const label = labelPorts(group.toSorted((a, b) => a.port - b.port));
      return { from, to, verdict: group[0].verdict, label };
    }),
  };
  return { graph, omitted: pairs.size - arrows.length, isOwn };
}

/** @param view The table has the flows of all services, unless this names a stack or a service. */
export async function flowsView(sources: Sources, filter: string, view?: string): Promise<Block[]> {
  const { swarm, isAdministrator } = sources;
  const answer = await sources.flows();
  const ids = new Map(swarm.assignments.services.map(({ id, name }) => [`service:${name}`, id]));
  const endCell = (key: string): Cell => {
    const id = ids.get(key);
    if (id !== undefined) return serviceLink(id, formatEnd(key));
    if (key.startsWith(SERVICE)) return { text: `${formatEnd(key)} (removed)`, tone: 'muted' };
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
  const evaluate = await sources.flowEvaluator();
  // An audited flow that has got its rule needs no second arrow.
  const settle = (edge: SwarmEdge): SwarmEdge =>
    edge.verdict === 'audited' && evaluate(edge) === 'allowed'
      ? { ...edge, verdict: 'allowed' }
      : edge;
  const { graph, omitted, isOwn } = drawFlows(
    rows.flatMap(({ edge, cells }) => (cells.some(matching(filter)) ? settle(edge) : [])),
    swarm.assignments,
    view,
  );
  const nodes = counted(answer.nodes.filter(({ error }) => error === undefined).length, 'node');
  return [
    ...(graph.choices?.length ? [graph] : []),
    ...(omitted > 0
      ? [noteBlock(`${counted(omitted, 'more arrow')} would not fit: use the filter to see them.`)]
      : []),
    ...problemBlocks(sources, ({ code }) => code.startsWith('policy_')),
    table(
      ['Source', 'Destination', 'Port', 'Network', 'Verdict', 'Flows', 'Open', 'Last'],
      rows.filter(({ edge }) => view === undefined || isOwn(edge)).map(({ cells }) => cells),
      'No flow has been counted.',
    ),
    noteBlock(
      `The table counts the flows that have begun in the last ${formatSpan(answer.toMs - coveredFromMs(answer))} on ${nodes}, and the TCP connections that are open now.`,
    ),
    ...describeGaps(answer).map((gap) => noteBlock(`Note: ${gap}.`)),
  ];
}
