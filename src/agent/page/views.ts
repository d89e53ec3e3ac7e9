import type { LocalSwarm } from '../../api/index.js';
import { levelOf } from '../../base/feature-level.js';
import { FULL_VERSION } from '../../base/io/build-info.js';
import { type Block, type Cell, type Page, VIEWS } from '../../observe/index.js';
import {
  byName,
  formatAge,
  heading,
  limitRows,
  note,
  numberCell,
  reasonFor,
  type Sources,
  serviceLink,
  shareCell,
  stateCell,
  table,
} from './blocks.js';
import { networksView, nodesView, portBlocks, portsView } from './network-views.js';
import { excludedTasks, servicesView, serviceView, summarize } from './service-views.js';

const OVERVIEW_EVENTS = 8;
/** Events that the filter searches; `shoal history` has more. */
const EVENTS_MAX = 2000;

/** Attributes of events that hold only names, ids and numbers. */
const PUBLIC_ATTRIBUTES = ['container', 'type', 'by', 'for', 'planes'];

const BLOCKS: Readonly<Record<keyof typeof VIEWS, (sources: Sources) => Block[]>> = {
  overview,
  nodes: nodesView,
  networks: networksView,
  services: servicesView,
  ports: portsView,
  events: (sources) => eventBlocks(sources, EVENTS_MAX),
  control: controlView,
};

export function inactivePage(hostname: string, { state, error }: LocalSwarm): Page {
  const advice: Partial<Record<LocalSwarm['state'], string>> = {
    inactive: "This node is in no swarm: run 'docker swarm init' or 'docker swarm join'.",
    locked: "This manager is locked: run 'docker swarm unlock'.",
  };
  const text = advice[state] ?? (error || 'This node is connecting to its swarm.');
  return {
    title: hostname,
    subtitle: `version ${FULL_VERSION}`,
    blocks: [{ kind: 'text', text, tone: state === 'error' ? 'bad' : 'warning' }],
  };
}

export function viewPage(view: string, filter: string, given: Omit<Sources, 'excluded'>): Page {
  const sources = { ...given, excluded: excludedTasks(given.swarm) };
  const { identity, assignments } = sources.swarm;
  const page = (title: string, blocks: Block[]): Page => ({
    title,
    subtitle: `As seen by ${sources.nameOf(identity.nodeId)}: ${identity.role}, version ${FULL_VERSION}`,
    blocks: [...alerts(sources), ...limitRows(blocks, filter)],
  });
  if (Object.hasOwn(VIEWS, view)) {
    const name = view as keyof typeof VIEWS;
    return page(VIEWS[name], BLOCKS[name](sources));
  }
  const service = assignments.services.find(
    ({ id, name }) => view === `services/${id}` || view === `services/${name}`,
  );
  if (service !== undefined) return page(service.name, serviceView(sources, service));
  return page('Not found', [note('No such view or service. It may have been removed.')]);
}

/** Returns the notices that are shown above every view. */
function alerts({ swarm: { manager, session } }: Sources): Block[] {
  const outdated = 'Nodes, services and tasks are shown as last known.';
  const alert = (text: string): Block[] => [{ kind: 'text', text, tone: 'bad' }];
  if (manager?.stats().raft.readOnly)
    return alert("This manager's disk is full: writes are paused.");
  if (manager ? manager.isCutOff : session.connected && !session.hasQuorum)
    return alert(`No quorum of managers: changes are refused. ${outdated}`);
  return manager || session.connected ? [] : alert(`No manager is reachable. ${outdated}`);
}

function overview(sources: Sources): Block[] {
  const {
    assignments: { nodes, services, networks },
    paths,
    dataplane,
    manager,
  } = sources.swarm;
  const away = nodes.filter(({ state }) => state !== 'ready');
  const all = paths.list();
  const broken = all.filter(({ state }) => state === 'unreachable');
  const troubled = services.flatMap((service) => {
    const { problem } = summarize(sources, service);
    return problem === '' ? [] : [[serviceLink(service.id, `service ${service.name}`), problem]];
  });
  const problems: Cell[][] = [
    ...away.map(({ hostname, state }) => [
      { text: `node ${hostname}`, view: 'nodes' },
      stateCell(state),
    ]),
    ...broken.map(({ hostname, reason }) => [
      { text: `path to ${hostname}`, view: 'nodes' },
      reason,
    ]),
    ...troubled,
  ];
  return [
    {
      kind: 'facts',
      facts: [
        ['Nodes ready', shareCell(nodes.length - away.length, nodes.length)],
        ['Paths in use', shareCell(all.length - broken.length, all.length)],
        manager
          ? ['Services healthy', shareCell(services.length - troubled.length, services.length)]
          : ['Services', numberCell(services.length)],
        ['Networks', numberCell(networks.length)],
        ['Packet driver', dataplane.driver],
      ],
    },
    heading('Needs attention'),
    table(['What', 'Why'], byName(problems), 'Nothing.'),
    heading('Ports on this node'),
    ...portBlocks(sources),
    heading('Latest events'),
    ...eventBlocks(sources, OVERVIEW_EVENTS),
  ];
}

/** The note of a task in the history is `STATE (ERROR)`; that of a node has only the managers' own words. */
function historyNote(sources: Sources, objectKind: string, note: string): string {
  if (objectKind === 'node') return note;
  const [start, state] = /^(failed|rejected|orphaned) \(/.exec(note) ?? [];
  if (start === undefined) return reasonFor(sources, note);
  return `${state} (${reasonFor(sources, note.slice(start.length, -1))})`;
}

function eventBlocks(sources: Sources, limit: number): Block[] {
  const { swarm, events, nowMs, isAdministrator } = sources;
  // Each task has attachments, which would crowd out the rest.
  const history =
    swarm.manager
      ?.history()
      .filter(({ objectKind }) => objectKind !== 'attachment')
      .slice(-limit) ?? [];
  const all = [
    ...history.map(({ atMs, objectKind, name, action, note = '' }) => ({
      atMs,
      cells: [`${objectKind} ${name}`, action, historyNote(sources, objectKind, note)],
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
  const latest = all
    .sort((a, b) => a.atMs - b.atMs)
    .slice(-limit)
    .reverse();
  const rows = latest.map(({ atMs, cells }) =>
    cells.toSpliced(2, 0, `${formatAge(nowMs - atMs)} ago`),
  );
  return [
    table(['Object', 'Event', 'When', 'Details'], rows),
    ...(swarm.manager
      ? []
      : [note("Changes of nodes, services and networks are on a manager's page.")]),
  ];
}

function controlView({ swarm: { manager, session, assignments }, nameOf }: Sources): Block[] {
  const raft = manager?.stats().raft;
  const members = manager?.group.raftReport().members ?? [];
  const facts: [string, Cell][] = [
    ['Session with a manager', stateCell(session.connected ? 'connected' : 'down')],
    ['Feature level', String(levelOf(assignments.cluster))],
  ];
  if (raft !== undefined)
    facts.push(
      [
        'Leader',
        nameOf(members.find(({ raftId }) => raftId === raft.leader)?.nodeId) || {
          text: 'none',
          tone: 'bad',
        },
      ],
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
        hostname,
        status ? (status.leader ? 'leader' : 'follower') : '',
        stateCell(status?.reachability ?? state),
        status?.address ?? address,
        numberCell(raft && follower && raft.lastIndex - follower.matchIndex),
      ];
    });
  return [
    { kind: 'facts', facts },
    ...(manager?.levelObstacles() ?? []).map((obstacle) =>
      note(`The feature level is held back: ${obstacle}`),
    ),
    heading('Managers'),
    table(['Manager', 'Role', 'State', 'Address', 'Entries behind'], byName(rows)),
  ];
}
