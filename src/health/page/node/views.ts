import { FULL_VERSION } from '../../../base/io/build-info.ts';
import { describeActor, describeDetails, type HistoryItem } from '../../../model/history.ts';
import {
  describeSample,
  findFleetTone,
  foldFleetRepeats,
  formatSpan,
  listMembers,
  type Overview,
  type ProblemCode,
} from '../../problems/index.ts';
import { publicTaskNote } from '../core/disclosure.ts';
import { type Block, type Cell, type Page, VIEWS } from '../index.ts';
import {
  facts,
  fleetLink,
  heading,
  limitRows,
  nodeLink,
  noteBlock,
  numberCell,
  type Sources,
  shareCell,
  sortByName,
  stackLink,
  stateCell,
  table,
  tasksCell,
} from './blocks.ts';
import {
  findFoldedStacks,
  fleetBlocks,
  fleetView,
  foldedNote,
  withoutFolded,
} from './fleet-views.ts';
import { flowsView } from './flow-views.ts';
import { networksView, portBlocks, portsView, routeBlocks } from './network-views.ts';
import { mapBlock, nodesView, nodeView } from './node-views.ts';
import { overviewProblemBlocks, problemBlocks, putNotesLast, verdict } from './problem-blocks.ts';
import { excludedTasks, failureLogBlocks, servicesView, serviceView } from './service-views.ts';
import { listStacks, stacksView, stackView } from './stack-views.ts';

/** The overview has the logs of this many crashing services. */
const OVERVIEW_LOGS_MAX = 3;
const OUTDATING: readonly ProblemCode[] = ['no_leader', 'no_manager', 'stale_answer'];
const OVERVIEW_EVENTS = 8;
const SEARCHED_REPEATS_MAX = 200;
const TASK_ID = /\.[0-9a-z]{25}$/;
/** Events that the filter searches; `shoal history` has more. */
const EVENTS_MAX = 2000;

/** Attributes of events that hold only names, ids and numbers. */
const PUBLIC_ATTRIBUTES = ['container', 'type', 'by', 'for', 'planes'];
/** Requests and credentials need a login. */
const PUBLIC_OBJECTS = ['cluster', 'node', 'network', 'secret', 'config', 'service', 'task'];

const BLOCKS: Readonly<
  Record<keyof typeof VIEWS, (sources: Sources, filter: string) => Block[] | Promise<Block[]>>
> = {
  overview: overviewView,
  nodes: nodesView,
  networks: (sources) => [...foldedNote(sources), ...networksView(sources)],
  stacks: stacksView,
  services: (sources) => [...foldedNote(sources), ...servicesView(withoutFolded(sources))],
  flows: flowsView,
  ports: (sources) => [...foldedNote(sources), ...portsView(withoutFolded(sources))],
  events: (sources) => eventBlocks(sources, EVENTS_MAX),
  control: controlView,
};

export function inactivePage(overview: Overview): Page {
  const blocks = problemBlocks({ overview });
  return {
    title: overview.node,
    subtitle: `version ${FULL_VERSION}`,
    blocks: blocks.length > 0 ? blocks : [noteBlock('This node is connecting to its swarm.')],
  };
}

export async function viewPage(
  view: string,
  filter: string,
  given: Omit<Sources, 'excluded' | 'foldedStacks'>,
): Promise<Page> {
  const foldedStacks = findFoldedStacks(given.overview, filter);
  const sources = { ...given, excluded: excludedTasks(given.swarm), foldedStacks };
  const { overview, swarm } = sources;
  const sample = describeSample(overview);
  const page = (title: string, blocks: Block[]): Page => ({
    title,
    subtitle: `As seen by ${overview.node}: ${swarm.identity.role}, version ${FULL_VERSION}`,
    blocks: [
      ...(view === 'overview' ? [verdict(overview)] : alerts(overview)),
      ...(sample === undefined ? [] : [noteBlock(sample)]),
      ...putNotesLast(limitRows(blocks, filter)),
    ],
  });
  if (Object.hasOwn(VIEWS, view)) {
    const name = view as keyof typeof VIEWS;
    return page(VIEWS[name], await BLOCKS[name](sources, filter));
  }
  const [folder, key, taskId] = view.split('/');
  if (folder === 'flows') return page(VIEWS.flows, await flowsView(sources, filter, view));
  const find = <Item extends { id: string; name: string }>(all: readonly Item[]) =>
    all.find(({ id }) => id === key) ?? all.find(({ name }) => name === key);
  const service = folder === 'services' && find(overview.services);
  if (service) return page(service.name, await serviceView(sources, service, taskId));
  const node = folder === 'nodes' && find(overview.nodes);
  if (node) return page(node.name, await nodeView(sources, node));
  const fleet = overview.fleets?.find(({ name }) => fleetLink(name).view === view);
  if (fleet) return page(fleet.name, fleetView(sources, fleet));
  const stack = listStacks(sources).find(({ name }) => stackLink(name).view === view);
  if (stack) return page(stack.name, stackView(sources, stack));
  return page('Not found', [
    noteBlock('There is no such view, stack, service or node. It may have been removed.'),
  ]);
}

/** Every view names the problems that make its content out of date. */
function alerts({ problems, node }: Overview): Block[] {
  const cause = problems.find(
    ({ code, effects, nodes }) =>
      nodes.includes(node) && [code, ...effects].some((one) => OUTDATING.includes(one)),
  );
  if (cause === undefined) return [];
  const text = `Nodes, services and tasks are shown as last known: ${cause.summary}`;
  return [{ kind: 'text', text, tone: 'bad' }];
}

/** Puts the log of a crashing service below its problem. */
async function problemsWithLogs(sources: Sources): Promise<Block[]> {
  const { services } = sources.overview;
  const { problems, omissions } = foldFleetRepeats(sources.overview);
  const crashing = problems
    .filter(({ code }) => code === 'tasks_crashing')
    .slice(0, OVERVIEW_LOGS_MAX);
  const logs = await Promise.all(
    crashing.map(({ object }) => {
      const service = services.find(({ name }) => name === object.name);
      return service && sources.logOf ? failureLogBlocks(sources, service) : [];
    }),
  );
  const blocks = overviewProblemBlocks({ overview: { ...sources.overview, problems } });
  return [
    ...blocks.flatMap((block, i) => [block, ...(logs[crashing.indexOf(problems[i]!)] ?? [])]),
    ...omissions.map((text) => noteBlock(`${text}.`)),
  ];
}

async function overviewView(sources: Sources): Promise<Block[]> {
  const { services, scope, fleets = [] } = sources.overview;
  const nodes = listMembers(sources.overview);
  const { assignments } = sources.swarm;
  const listed = withoutFolded(sources);
  const ready = nodes.filter(({ state }) => state === 'ready');
  // A bad release is one problem for each site, which its fleet's row sums up.
  const leadsWithFleets = fleets.some(({ sites }) => findFleetTone(sites) === 'bad');
  return [
    ...(leadsWithFleets ? fleetBlocks(sources) : []),
    ...(await problemsWithLogs(sources)),
    facts([
      ['Nodes ready', shareCell(ready.length, nodes.length)],
      ['Services', numberCell(services.length)],
      [scope === 'swarm' ? 'Tasks running' : 'Tasks running here', tasksCell(services)],
      ['Networks', numberCell(assignments.networks.length)],
    ]),
    ...(leadsWithFleets ? [] : fleetBlocks(sources)),
    mapBlock(sources),
    heading('Ports'),
    ...foldedNote(sources),
    ...portBlocks(listed),
    ...routeBlocks(listed),
    heading('Latest events'),
    ...eventBlocks(sources, OVERVIEW_EVENTS, true),
  ];
}

/** Only a client with a login learns who has acted, and which settings have changed. The note of a node has only the managers' own words. */
function historyDetails({ isAdministrator }: Sources, item: HistoryItem): string {
  const { objectKind, note = '', by } = item;
  if (!isAdministrator) return objectKind === 'node' ? note : publicTaskNote(note);
  return [describeDetails(item), by && `by ${describeActor(item)}`].filter(Boolean).join('; ');
}

/** @param skipsRepeats Only the latest of equal events is shown, so that a crashing task does not fill a short list. */
function eventBlocks(sources: Sources, limit: number, skipsRepeats = false): Block[] {
  const { swarm, events, nowMs, isAdministrator } = sources;
  // Each task has attachments, which would crowd out the rest.
  const history =
    swarm.manager
      ?.wholeHistory()
      .filter(({ objectKind }) => objectKind !== 'attachment')
      .filter(({ objectKind }) => isAdministrator || PUBLIC_OBJECTS.includes(objectKind))
      .slice(skipsRepeats ? -SEARCHED_REPEATS_MAX : -limit) ?? [];
  const all = [
    ...history.map((item) => ({
      atMs: item.atMs,
      cells: [
        `${item.objectKind} ${item.objectKind === 'task' ? item.name.replace(TASK_ID, '') : item.name}`,
        item.action === 'access' ? item.kind : item.action,
        historyDetails(sources, item),
      ],
    })),
    ...events.map(({ atMs, kind, action, attributes: { name = '', ...more } }) => ({
      atMs,
      cells: [
        `${kind} ${name}`,
        action,
        Object.entries(more)
          .filter(([key]) => isAdministrator || PUBLIC_ATTRIBUTES.includes(key))
          .map((pair) => pair.join('='))
          .join(', '),
      ],
    })),
    ...swarm.paths.list().map(({ changedAt, hostname, state, cause, reason }) => ({
      atMs: Date.parse(changedAt),
      cells: [`path to ${hostname}`, state, cause === 'none' ? '' : reason],
    })),
  ];
  all.sort((a, b) => a.atMs - b.atMs).reverse();
  const seen = new Set<string>();
  const isFirst = (key: string) => !seen.has(key) && seen.add(key);
  const latest = all.filter(({ cells }) => !skipsRepeats || isFirst(cells.join())).slice(0, limit);
  const rows = latest.map(({ atMs, cells }) =>
    cells.toSpliced(2, 0, `${formatSpan(nowMs - atMs)} ago`),
  );
  return [
    table(['Object', 'Event', 'When', 'Details'], rows),
    ...(swarm.manager
      ? []
      : [noteBlock("Changes of nodes, services and networks are on a manager's page.")]),
  ];
}

function controlView({ swarm: { manager, session, assignments }, nameOf }: Sources): Block[] {
  const raft = manager?.stats().raft;
  const members = manager?.group.raftReport().members ?? [];
  const tiles: [string, Cell][] = [
    ['Session with a manager', stateCell(session.connected ? 'connected' : 'down')],
  ];
  const leader = nameOf(members.find(({ raftId }) => raftId === raft?.leader)?.nodeId);
  if (raft !== undefined)
    tiles.push(
      ['Leader', leader || { text: 'none', tone: 'bad' }],
      ['Term', numberCell(raft.term)],
      ['Committed entries', numberCell(raft.commitIndex)],
      ['Applied entries', numberCell(raft.appliedIndex)],
    );
  const rows = assignments.nodes
    .filter(({ role }) => role === 'manager')
    .map(({ id, hostname, state, address }) => {
      const status = manager?.node(id)?.manager;
      const raftId = members.find(({ nodeId }) => nodeId === id)?.raftId;
      const follower = raft?.followers.find((one) => one.id === raftId);
      return [
        nodeLink(id, hostname),
        status ? (status.leader ? 'leader' : 'follower') : '',
        stateCell(status?.reachability ?? state),
        status?.address ?? address,
        numberCell(raft && follower && raft.lastIndex - follower.matchIndex),
      ];
    });
  return [
    facts(tiles),
    heading('Managers'),
    table(['Manager', 'Role', 'State', 'Address', 'Entries behind'], sortByName(rows)),
  ];
}
