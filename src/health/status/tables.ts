/** The tables of `shoal status`. Each lists its worst rows first, and can stand as one line. */

import { groupBy } from '../../base/collections.ts';
import { alignColumns, type Color, type Line, type Span, toned } from '../../cli/terminal/lines.ts';
import { formatBytes, formatCount, formatPercent } from '../../cli/terminal/units.ts';
import { listPortNames } from '../../model/sites.ts';
import { describeBehind, isUnderWay } from '../../model/updates/behind.ts';
import {
  counted,
  describeCertificate,
  describeNodeState,
  describeRouteState,
  describeSites,
  type FleetOverview,
  findFleetTone,
  locateProblems,
  type NetworkRouteOverview,
  type NodeOverview,
  type Overview,
  type PathOverview,
  type PortOverview,
  type RouteOverview,
  type ServiceOverview,
} from '../problems/index.ts';

interface Row {
  readonly cells: Line;
  /** Rows are counted by this word where they are left out. */
  readonly condition: string;
  readonly tone: Color | undefined;
}

export type StatusTable = ReturnType<typeof buildTables>[number];

const PATH_TONES: Readonly<Record<PathOverview['state'], Color | undefined>> = {
  cut: 'bad',
  lossy: 'warning',
  relayed: 'warning',
  direct: undefined,
  unknown: undefined,
};

const rank = (tone: Color | undefined) => (tone === 'bad' ? 2 : tone === 'warning' ? 1 : 0);
const worse = (a: Color | undefined, b: Color | undefined) => (rank(b) > rank(a) ? b : a);
const worstFirst = (rows: readonly Row[]) => rows.toSorted((a, b) => rank(b.tone) - rank(a.tone));

export function buildTables(overview: Overview) {
  const tones = new Map<string, Color>();
  const locate = locateProblems(overview);
  for (const problem of overview.problems.toReversed()) {
    const { object, severity } = problem;
    if (severity === 'note') continue;
    const { kind, name } = object;
    const isOfNodes = kind === 'swarm' || kind === 'fault';
    const keys = isOfNodes ? locate(problem).map((one) => `node ${one}`) : [`${kind} ${name}`];
    for (const key of keys) tones.set(key, severity === 'failure' ? 'bad' : 'warning');
  }
  const names = new Map(overview.nodes.map(({ id, name }) => [id, name]));
  // The paths to these nodes are cut as a matter of course, and would mark every other row.
  const down = new Set(overview.nodes.flatMap(({ id, state }) => (state === 'down' ? id : [])));
  const nodes = overview.nodes.map((node) =>
    nodeRow(node, overview, names, down, tones.get(`node ${node.name}`)),
  );
  const isLocal = overview.scope === 'node';
  const services = overview.services
    .filter(({ running, desired }) => !isLocal || running + desired > 0)
    .map((one) => serviceRow(one, tones.get(`service ${one.name}`)));
  const ports = overview.ports
    .toSorted((a, b) => b.openFlows - a.openFlows)
    .map((port) =>
      portRow(
        port,
        listPortNames(port.port, port.service)
          .map((name) => tones.get(`port ${name}`))
          .find(Boolean),
      ),
    );
  const routes = (overview.routes ?? []).map((route) =>
    routeRow(route, overview.atMs, tones.get(`service ${route.service}`)),
  );
  const networkRoutes = (overview.networkRoutes ?? []).map(networkRouteRow);
  const tasks = isLocal ? 'TASKS HERE' : 'TASKS';
  const counters = ['READY', 'OPEN', 'FLOWS', 'FAILED', 'BYTES'];
  const table = (noun: string, header: string[], numbers: string[], rows: Row[]) =>
    rows.length > 0 ? { noun, header, numbers, rows: worstFirst(rows) } : [];
  return [
    table('fleet', ['FLEET', 'RELEASE', 'SITES'], [], (overview.fleets ?? []).map(fleetRow)),
    table('node', ['NODE', 'ROLE', 'STATE', 'TASKS', 'PATHS'], ['TASKS'], nodes),
    table('service', ['SERVICE', tasks, 'STATE'], [tasks], services),
    table('port', ['PORT', 'SERVICE', ...counters], counters, ports),
    table('host name', ['HOST NAME', 'SERVICE', 'STATE', 'CERTIFICATE'], [], routes),
    table('route', ['ROUTE', 'NETWORK', 'STATE', 'GATEWAYS'], [], networkRoutes),
  ].flat();
}

/** Shows a table in at most `linesMax` lines, the last of which counts the rows that are left out. */
export function layOutTable(table: StatusTable, columns: number, linesMax: number): Line[] {
  const { noun, header, numbers, rows } = table;
  const shownCount = rows.length < linesMax ? rows.length : linesMax - 2;
  if (shownCount < 1)
    return [[toned(`${counted(rows.length, noun)}: `, 'strong'), ...countConditions(rows)]];
  const lines = alignColumns(
    [
      header.map((text) => toned(text, 'muted')),
      ...rows.slice(0, shownCount).map((row) => row.cells),
    ],
    columns,
    (column) => numbers.includes(header[column] ?? ''),
  );
  const omitted = rows.slice(shownCount);
  if (omitted.length === 0) return lines;
  const more = toned(`… and ${counted(omitted.length, `more ${noun}`)}: `, 'muted');
  return [...lines, [more, ...countConditions(omitted)]];
}

function countConditions(rows: readonly Row[]): Span[] {
  return [...groupBy(rows, (row) => row.condition)].flatMap(([condition, group], at) => [
    at === 0 ? '' : ', ',
    toned(`${group.length} ${condition}`, group.map((row) => row.tone).reduce(worse, undefined)),
  ]);
}

function fleetRow({ name, release, sites }: FleetOverview): Row {
  const tone = findFleetTone(sites);
  return {
    cells: [toned(name, tone), `${release ?? '-'}`, toned(describeSites(sites), tone ?? 'good')],
    condition: tone === undefined ? 'deployed' : 'with exceptions',
    tone,
  };
}

function nodeRow(
  node: NodeOverview,
  overview: Overview,
  names: ReadonlyMap<string, string>,
  down: ReadonlySet<string>,
  problemTone: Color | undefined,
): Row {
  const isSelf = node.name === overview.node;
  const state = describeNodeState(node);
  const isExcused = node.isSiteOffline || node.hasLeft;
  const awayTone = isExcused ? 'muted' : node.state === 'down' ? 'bad' : 'warning';
  const stateTone = state === 'ready' ? undefined : awayTone;
  // A node that has not answered is shown with the answering node's path to it.
  const isRemote = !isSelf && node.paths.length === 0;
  const paths = isExcused
    ? []
    : isRemote
      ? overview.nodes
          .find(({ name }) => name === overview.node)
          ?.paths.filter(({ to }) => to === node.id)
      : node.paths.filter(({ to }) => !down.has(to));
  const described = describePaths(paths ?? [], names, isRemote);
  const tone = worse(stateTone, problemTone);
  const uplink = node.uplinks?.find(({ isActive }) => isActive);
  const isQuiet = tone === undefined && described.tone === undefined;
  const trouble = tone === undefined ? 'with bad paths' : 'with problems';
  const availability = node.availability === 'active' ? '' : `, ${node.availability}`;
  return {
    cells: [
      toned(isSelf ? `${node.name} *` : node.name, tone),
      node.role,
      toned(state + availability, stateTone ?? 'good'),
      formatCount(node.tasks),
      toned(uplink ? `${described.text}, uplink ${uplink.name}` : described.text, described.tone),
    ],
    condition: isQuiet || stateTone !== undefined ? state : trouble,
    // A node's own trouble comes before that of its paths.
    tone: tone ?? (described.tone && 'warning'),
  };
}

function describePaths(
  paths: readonly PathOverview[],
  names: ReadonlyMap<string, string>,
  isRemote: boolean,
): { text: string; tone: Color | undefined } {
  const nameOf = (id: string) => names.get(id) ?? id;
  const groups = (Object.keys(PATH_TONES) as PathOverview['state'][])
    .map((state) => paths.filter((path) => path.state === state))
    .filter((group) => group.length > 0);
  const parts = groups.map((group) => {
    const { state, to, via, loss } = group[0] as PathOverview;
    const count = isRemote ? '' : `${group.length} `;
    if (state === 'direct') return `${count}direct${describeLatency(group)}`;
    if (group.length > 1 || state === 'unknown') return `${count}${state}`;
    const target = isRemote ? '' : ` to ${nameOf(to)}`;
    if (state === 'lossy') return `${formatPercent(loss)} loss${target}`;
    return `${state}${target}${via === undefined ? '' : ` via ${nameOf(via)}`}`;
  });
  const worst = groups[0]?.[0]?.state;
  return { text: parts.join(', ') || '-', tone: worst && PATH_TONES[worst] };
}

function describeLatency(paths: readonly PathOverview[]): string {
  const times = paths.flatMap(({ rttMs }) => rttMs ?? []);
  if (times.length === 0) return '';
  const [least, most] = [Math.min(...times), Math.max(...times)].map((ms) =>
    ms.toFixed(ms < 9.95 ? 1 : 0),
  );
  return ` (${least === most ? most : `${least}-${most}`} ms)`;
}

const OFFLINE = 'site offline';

/** Says what a service is doing. */
export function describeService(service: ServiceOverview): string {
  const { running, desired, completed = 0, update, job, isDeaf, behind } = service;
  if (service.isSiteOffline) return OFFLINE;
  if (update === 'updating') return 'updating';
  if (update === 'rollback_started') return 'rolling back';
  if (update === 'paused' || update === 'rollback_paused') return 'update paused';
  if (job !== undefined) return job.state;
  if (running + completed < desired) return 'short of tasks';
  if (running > desired && service.mode !== undefined) return 'stopping tasks';
  if (behind?.some(isUnderWay)) return 'updating';
  if (service.isMoving) return 'leaving a drained node';
  if (isDeaf) return 'not listening';
  if (running > 0) return 'running';
  return completed > 0 ? 'complete' : 'stopped';
}

/** The service has nothing more to do. A job may take any time. */
export const isSettled = (service: ServiceOverview) =>
  ['running', 'complete', 'failed', 'scheduled', 'stopped', OFFLINE].includes(
    describeService(service),
  );

function serviceRow(service: ServiceOverview, problemTone: Color | undefined): Row {
  const { name, running, desired, completed, job, isRolledBack, behind = [] } = service;
  const state = describeService(service);
  const isWell = isSettled(service) && state !== 'failed';
  const tone = problemTone ?? (isWell && !isRolledBack ? undefined : 'warning');
  const isOutdated = behind.length > 0 && state !== OFFLINE;
  const hasProblems = isWell && problemTone !== undefined;
  const remarks = [isRolledBack && 'update rolled back', hasProblems && 'with problems'].filter(
    (remark) => remark !== false && remark !== undefined,
  );
  const count =
    completed === undefined || state === 'scheduled'
      ? ''
      : ` (${completed}${job ? ` of ${job.total}` : ''} completed)`;
  return {
    cells: [
      toned(name, tone),
      ['complete', 'failed', 'scheduled', OFFLINE].includes(state) ? '-' : `${running}/${desired}`,
      toned(
        [state, ...remarks, describeBehind(behind)].filter(Boolean).join(', ') + count,
        tone ?? (state === OFFLINE ? 'muted' : 'good'),
      ),
    ],
    condition: remarks.at(-1) ?? (isWell && isOutdated ? 'partly outdated' : state),
    tone,
  };
}

function routeRow(route: RouteOverview, nowMs: number, problemTone: Color | undefined): Row {
  const { text, tone } = describeRouteState(route, problemTone);
  return {
    cells: [
      toned(route.host + (route.path === '/' ? '' : route.path), tone),
      route.service,
      toned(text, tone ?? 'good'),
      describeCertificate(route, nowMs),
    ],
    condition: text,
    tone,
  };
}

function networkRouteRow({ prefix, address, network, state, gateways }: NetworkRouteOverview): Row {
  const tone = state === 'unavailable' ? 'bad' : state === 'degraded' ? 'warning' : undefined;
  const described = gateways.map(
    (one) => `${one.node} ${one.isSelected && one.state === 'ready' ? 'active' : one.state}`,
  );
  return {
    cells: [
      toned(address === undefined ? prefix : `${prefix} from ${address}`, tone),
      network,
      toned(state, state === 'available' ? 'good' : tone),
      described.join(', ') || 'none',
    ],
    condition: state,
    tone,
  };
}

function portRow(port: PortOverview, problemTone: Color | undefined): Row {
  const isUnserved = port.readyTasks === 0;
  const tone = problemTone ?? (isUnserved ? 'warning' : undefined);
  return {
    cells: [
      toned(port.targetPort === undefined ? port.port : `${port.port}->${port.targetPort}`, tone),
      port.service,
      toned(String(port.readyTasks), isUnserved ? tone : undefined),
      formatCount(port.openFlows),
      formatCount(port.flows),
      toned(formatCount(port.failures), port.failures > 0 ? problemTone : undefined),
      formatBytes(port.bytesUp + port.bytesDown),
    ],
    condition: problemTone ? 'with problems' : isUnserved ? 'without tasks' : 'served',
    tone,
  };
}
