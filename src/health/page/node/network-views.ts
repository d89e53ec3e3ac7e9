import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { listPortNames } from '../../../model/sites.ts';
import {
  describeCertificate,
  describeRouteState,
  formatSpan,
  type PortCounters,
  RECENT_REQUESTS_MS,
  REQUEST_COLUMNS,
  type ServiceOverview,
} from '../../problems/index.ts';
import type { Block, Cell } from '../index.ts';
import {
  formatPageBytes,
  heading,
  noteBlock,
  numberCell,
  type Sources,
  serviceLink,
  sortByName,
  table,
  titledTable,
} from './blocks.ts';
import { DROP_REASONS, ORDINARY_DROPS } from './drop-reasons.ts';
import { portPlots } from './plots.ts';
import { namesIn, problemBlocks, problemCell, problemsByService } from './problem-blocks.ts';

export function networksView({ swarm, foldedStacks }: Sources): Block[] {
  const { assignments, dataplane, attachments } = swarm;
  const listed = assignments.networks.filter(
    ({ spec }) => !foldedStacks.has(spec.labels[NAMESPACE_LABEL] ?? ''),
  );
  const networks = listed.map(({ spec, subnets, vni, isSealed }) => {
    const { ingress, attachable, internal } = spec;
    const options = Object.entries({ ingress, attachable, internal, encrypted: isSealed });
    return [
      spec.name,
      subnets.map(({ subnet }) => subnet).join(', '),
      String(vni),
      options.flatMap(([name, isSet]) => (isSet ? name : [])).join(', '),
      numberCell(dataplane.tables.segments.get(vni)?.fdb.size) || 'not used on this node',
    ];
  });
  const endpoints = attachments
    .list()
    .map(({ saved, mtuBytes }) => [
      saved.name,
      saved.networkName,
      saved.addresses.join(', '),
      saved.ifname,
      String(mtuBytes),
    ]);
  const drops = Object.entries(DROP_REASONS).flatMap(([name, reason]) => {
    const count = dataplane.counters.drops[name as keyof typeof DROP_REASONS];
    return count > 0 ? { name, cells: [reason, numberCell(count), name] } : [];
  });
  const dropTable = (isOrdinary: boolean) =>
    table(
      ['Reason', 'Packets', 'Counter'],
      drops.filter(({ name }) => ORDINARY_DROPS.has(name) === isOrdinary).map(({ cells }) => cells),
    );
  return [
    table(['Network', 'Subnets', 'VNI', 'Options', 'Endpoints'], sortByName(networks)),
    heading('Endpoints on this node'),
    table(['Name', 'Network', 'Addresses', 'Interface', 'MTU'], sortByName(endpoints)),
    heading('Unexpected drops on this node'),
    dropTable(false),
    heading('Drops that are normal in small numbers'),
    dropTable(true),
  ];
}

export function portsView(sources: Sources): Block[] {
  const nodes = sources.overview.scope === 'swarm' ? 'all nodes that answer' : 'this node';
  return [
    ...problemBlocks(sources, (problem) => namesIn(problem, 'port').length > 0),
    ...portBlocks(sources),
    noteBlock(
      `The table counts the flows that clients have opened on ${nodes}. A flow is a TCP connection or a UDP client: requests that share a connection count once.`,
    ),
    ...routeBlocks(sources),
  ];
}

/** Lists the host names and requests of these services. The metrics have the names too, but a path may be a secret of its clients. */
export function routeBlocks(
  { overview, isAdministrator }: Sources,
  services: readonly ServiceOverview[] = overview.services,
): Block[] {
  const names = new Set(services.map(({ name }) => name));
  const problems = problemsByService(overview);
  const routes = (overview.routes ?? []).filter(({ service }) => names.has(service));
  const rows = routes.map((route): Cell[] => {
    const { scheme, host, path, service } = route;
    const problem = problemCell(problems.get(service));
    const { text, tone = 'good' } = describeRouteState(route, problem.tone);
    return [
      `${scheme}://${host}${path === '/' ? '' : isAdministrator ? path : '/…'}`,
      serviceLink(service, service),
      { text, tone },
      describeCertificate(route, overview.atMs),
    ];
  });
  const counts = services.flatMap(({ id, name, requests }) =>
    requests ? [[serviceLink(id, name), ...REQUEST_COLUMNS.map(({ cell }) => cell(requests))]] : [],
  );
  const titles = REQUEST_COLUMNS.map(({ title }) => title);
  return [
    ...titledTable('Host names', table(['Address', 'Service', 'State', 'Certificate'], rows)),
    ...titledTable(
      `Requests of the last ${formatSpan(RECENT_REQUESTS_MS)}`,
      table(['Service', ...titles], counts),
    ),
  ];
}

/** @param service If absent, the ports of all services are shown. */
export function portBlocks(sources: Sources, service?: string): Block[] {
  const { overview, timeline } = sources;
  const ports = overview.ports.filter((port) => (service ?? port.service) === port.service);
  return [portTable(sources, ports), ...portPlots(timeline, overview.node, service)];
}

export function portTable({ overview }: Sources, ports: readonly PortCounters[]): Block {
  const failing = new Set(overview.problems.flatMap((problem) => namesIn(problem, 'port')));
  const rows = ports.map((port): Cell[] => [
    port.port,
    serviceLink(port.service, port.service),
    numberCell(port.openFlows),
    numberCell(port.flows),
    {
      text: numberCell(port.failures),
      tone: listPortNames(port.port, port.service).some((name) => failing.has(name))
        ? 'bad'
        : undefined,
    },
    numberCell(port.refused),
    formatPageBytes(port.bytesUp + port.bytesDown),
    { text: numberCell(port.readyTasks), tone: port.readyTasks === 0 ? 'bad' : undefined },
  ]);
  return table(
    ['Port', 'Service', 'Open flows', 'All flows', 'Failed', 'Refused', 'Traffic', 'Ready tasks'],
    sortByName(rows),
    'No port is published.',
  );
}
