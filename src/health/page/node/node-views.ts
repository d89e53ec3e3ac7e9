import { isTerminal } from '../../../model/service-model.ts';
import { counted } from '../../problems/core/words.ts';
import {
  formatSpan,
  listMembers,
  locateProblems,
  type NodeOverview,
  type Overview,
  type PathOverview,
  shellName,
} from '../../problems/index.ts';
import { type Block, type Cell, type Fact, mapMesh, type UnusualPath } from '../index.ts';
import {
  facts,
  formatPageBytes,
  heading,
  nodeLink,
  noteBlock,
  numberCell,
  type Sources,
  serviceLink,
  sortByName,
  stateCell,
  table,
} from './blocks.ts';
import { portTable } from './network-views.ts';
import { nodePlots, portPlots } from './plots.ts';
import { problemBlocks } from './problem-blocks.ts';
import { taskCells, tasksOf } from './service-views.ts';

const PATH_ORDER = ['cut', 'lossy', 'relayed', 'unknown', 'direct'] as const;

const nodeStateCell = ({ state, hasLeft, isOutdated }: NodeOverview): Cell =>
  isOutdated ? { text: 'outdated', tone: 'warning' } : stateCell(hasLeft ? 'left' : state);

const formatVia = ({ via }: PathOverview, nameOf: Sources['nameOf']) =>
  via === undefined ? '' : `via ${via === 'tcp' ? 'TCP' : nameOf(via)}`;

export function mapBlock({ overview, nameOf }: Pick<Sources, 'overview' | 'nameOf'>): Block {
  const { problems, scope } = overview;
  const nodes = listMembers(overview);
  const troubled = new Set(
    problems.filter(({ severity }) => severity !== 'note').flatMap(locateProblems(overview)),
  );
  const indexes = new Map(nodes.map(({ id }, i) => [id, i]));
  const paths = nodes.flatMap((node, from) =>
    node.paths.flatMap((path): UnusualPath | [] => {
      const { state: kind, loss = 0 } = path;
      const to = indexes.get(path.to) ?? from;
      if (kind === 'direct' || to === from) return [];
      const label = kind === 'lossy' ? `${Math.round(100 * loss)} % loss` : formatVia(path, nameOf);
      return { from, to, kind, loss, label: label || kind };
    }),
  );
  const mapped = nodes.map(({ id, name, role, state, answer }) => {
    const isWell = state === 'ready' && !troubled.has(name);
    return {
      name,
      view: `nodes/${id}`,
      isManager: role !== 'worker',
      hasReported: answer === 'full',
      state: state === 'down' ? state : isWell ? 'well' : 'troubled',
    } as const;
  });
  const unit = scope === 'swarm' ? '' : `from ${overview.node} only`;
  return { kind: 'map', title: 'Nodes and paths', unit, ...mapMesh(mapped, paths) };
}

function pathCells(path: PathOverview, { nameOf }: Sources): Cell[] {
  return [
    nodeLink(path.to, nameOf(path.to)),
    stateCell(path.state),
    formatVia(path, nameOf),
    numberCell(path.rttMs, 'ms'),
    numberCell(path.loss && 100 * path.loss, '%'),
  ];
}

const PATH_HEADER = ['To', 'State', 'Detour', 'Round trip', 'Loss'];

/** Puts the worst paths first. The sort is stable, so the names stay in order. */
const byState = (rows: readonly (readonly [PathOverview, Cell[]])[]) =>
  PATH_ORDER.flatMap((state) =>
    sortByName(rows.flatMap(([path, cells]) => (path.state === state ? [cells] : []))),
  );

function formatLabels({ swarm, isAdministrator }: Sources, id: string): string {
  return Object.entries(swarm.manager?.node(id)?.spec.labels ?? {})
    .map(([key, value]) => (isAdministrator ? `${key}=${value}` : key))
    .join(', ');
}

const versionOf = ({ swarm }: Sources, { id, version }: NodeOverview) =>
  version ?? swarm.manager?.node(id)?.description.engineVersion ?? '';

export function nodesView(sources: Sources): Block[] {
  const { swarm, overview } = sources;
  const gossip = new Map(swarm.gossip.members().map(({ id, state }) => [id, state]));
  const nodes = overview.nodes.map((node) => [
    nodeLink(node.id, node.name),
    node.role,
    nodeStateCell(node),
    stateCell(gossip.get(node.id) ?? 'unknown'),
    stateCell(node.availability),
    numberCell(node.tasks),
    node.address,
    versionOf(sources, node),
    formatLabels(sources, node.id),
  ]);
  const down = new Set(overview.nodes.flatMap(({ id, state }) => (state === 'down' ? id : [])));
  const unusual = overview.nodes.flatMap(({ id, name, paths }) =>
    paths
      .filter(({ state, to }) => state !== 'direct' && !down.has(to))
      .map((path) => [path, [nodeLink(id, name), ...pathCells(path, sources)] as Cell[]] as const),
  );
  return [
    mapBlock(sources),
    table(
      ['Node', 'Role', 'State', 'Gossip', 'Availability', 'Tasks', 'Address', 'Version', 'Labels'],
      nodes,
    ),
    heading('Unusual paths between nodes that are up'),
    table(['From', ...PATH_HEADER], byState(unusual), "None. A node's view has all its paths."),
  ];
}

/** Only this node's own paths have their transport, MTU and reason. */
function pathTable(sources: Sources, node: NodeOverview): Block {
  const { swarm, nowMs } = sources;
  const own = node.id === swarm.identity.nodeId ? swarm.paths.list() : [];
  const details = new Map(
    own.map(({ node, transport, mtuBytes, changedAt, cause, reason }) => [
      node,
      [
        transport,
        String(mtuBytes ?? ''),
        formatSpan(nowMs - Date.parse(changedAt)),
        cause === 'none' ? '' : reason,
      ],
    ]),
  );
  const rows = node.paths.map(
    (path) =>
      [path, [...pathCells(path, sources), ...(details.get(path.to) ?? [])] as Cell[]] as const,
  );
  return table([...PATH_HEADER, 'Transport', 'MTU', 'For', 'Reason'], byState(rows));
}

function describeDriver({ swarm }: Sources): Block {
  const { driver, ciphers = [] } = swarm.data.facts;
  const names = ciphers.map(({ cipher, backend }) => `${cipher} (${backend})`).join(', ');
  return { kind: 'text', text: `Packet driver: ${driver}.${names && ` Ciphers: ${names}.`}` };
}

/** For a node that has not reported, the page shows how the others reach it. */
function inboundTable(sources: Sources, { id }: NodeOverview): Block {
  const rows = sources.overview.nodes.flatMap((other) =>
    other.paths
      .filter(({ to }) => to === id)
      .map((path) => [path, pathCells({ ...path, to: other.id }, sources)] as const),
  );
  return table(PATH_HEADER.with(0, 'From'), byState(rows));
}

export function whyNoLoad({ scope }: Overview, { id, name, state, answer }: NodeOverview): string {
  if (scope === 'node')
    return `A manager's page has the tasks, the load and the history of ${name}.`;
  if (state !== 'ready') return `${name} is not ready. Its tasks are shown as last known.`;
  if (answer !== 'not_asked')
    return `${name} does not answer, so its load and history are missing.`;
  return `${name} is not polled. 'shoal ui --node ${shellName({ id, name })}' shows its load and history.`;
}

export async function nodeView(sources: Sources, node: NodeOverview): Promise<Block[]> {
  const { swarm, overview } = sources;
  const load = await sources.loadOf(node);
  const { usage, timeline } = load ?? {};
  const used = new Map(usage?.tasks.map((task) => [task.id, task]));
  const isHere = (task: { nodeId?: string }) => task.nodeId === node.id;
  const tasks = swarm.assignments.services.flatMap(({ id, name }) => {
    const siblings = tasksOf(sources, id, isHere);
    return siblings
      .filter(({ status }) => !isTerminal(status.state))
      .map((task): Cell[] => {
        const { cpuCores, memoryBytes, memoryLimitBytes } = used.get(task.id) ?? {};
        const { label, state, health, age, reason } = taskCells(sources, name, task, siblings);
        const memory =
          memoryBytes === undefined ? '' : formatPageBytes(memoryBytes, memoryLimitBytes);
        const processor = numberCell(cpuCores && 100 * cpuCores, '% of a core');
        return [serviceLink(id, label), state, health, age, processor, memory, reason];
      });
  });
  const resources: Fact[] = [];
  if (usage?.cpuCores !== undefined) {
    const percent = Math.round((100 * usage.cpuCores) / usage.cpuCount);
    resources.push(['Processor', `${percent} % of ${counted(usage.cpuCount, 'core')}`]);
  }
  if (usage?.memoryBytes !== undefined)
    resources.push(['Memory', formatPageBytes(usage.memoryBytes, usage.memoryTotalBytes)]);
  const labels = formatLabels(sources, node.id);
  const header = ['Task', 'State', 'Health', 'For', 'Processor', 'Memory', 'Reason'];
  return [
    facts([
      ['State', nodeStateCell(node)],
      ['Role', node.availability === 'active' ? node.role : `${node.role}, ${node.availability}`],
      ...resources,
      ['Address', node.address],
      ['Version', versionOf(sources, node)],
    ]),
    ...problemBlocks(sources, ({ nodes }) => nodes.includes(node.name)),
    ...(timeline ? nodePlots(timeline) : [noteBlock(whyNoLoad(overview, node))]),
    ...(node.tasks === undefined ? [] : [heading('Tasks'), table(header, sortByName(tasks))]),
    ...(node.ports.length === 0 ? [] : [heading('Ports'), portTable(sources, node.ports)]),
    ...(timeline ? portPlots(timeline, node.name) : []),
    heading('Paths'),
    ...(node.id === swarm.identity.nodeId ? [describeDriver(sources)] : []),
    node.answer === 'full' ? pathTable(sources, node) : inboundTable(sources, node),
    ...(labels === '' ? [] : [heading('Labels'), { kind: 'text', text: labels } as const]),
  ];
}
