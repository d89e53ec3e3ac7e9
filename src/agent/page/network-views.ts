import type { Block, Cell } from '../../observe/index.js';
import {
  byName,
  formatAge,
  heading,
  note,
  numberCell,
  reasonFor,
  type Sources,
  serviceLink,
  shareCell,
  stateCell,
  table,
} from './blocks.js';

const PLOTTED_PORTS_MAX = 6;

export function nodesView({ swarm, nameOf, nowMs, isAdministrator }: Sources): Block[] {
  const gossip = new Map(swarm.gossip.members().map(({ id, state }) => [id, state]));
  const nodes = swarm.assignments.nodes.map(
    ({ id, hostname, role, state, availability, address }) => {
      const stored = swarm.manager?.node(id);
      return [
        hostname,
        stored?.manager?.leader ? 'leader' : role,
        stateCell(state),
        stateCell(gossip.get(id) ?? 'unknown'),
        stateCell(availability),
        address,
        stored?.description.engineVersion ?? '',
        Object.entries(stored?.spec.labels ?? {})
          .map(([key, value]) => (isAdministrator ? `${key}=${value}` : key))
          .join(', '),
      ];
    },
  );
  const paths = swarm.paths.list().map((path): Cell[] => [
    path.hostname,
    stateCell(path.state),
    path.via === undefined ? path.transport : `via ${nameOf(path.via)}`,
    numberCell(path.rttMs, 'ms'),
    {
      text: numberCell(path.loss && 100 * path.loss, '%'),
      tone: path.loss ? 'warning' : undefined,
    },
    String(path.mtuBytes ?? ''),
    formatAge(nowMs - Date.parse(path.changedAt)),
    path.cause === 'none' ? '' : path.reason,
  ]);
  return [
    table(
      ['Node', 'Role', 'State', 'Gossip', 'Availability', 'Address', 'Version', 'Labels'],
      byName(nodes),
    ),
    heading('Paths from this node'),
    table(
      ['To', 'State', 'Transport', 'Round trip', 'Loss', 'MTU', 'For', 'Reason'],
      byName(paths),
      'This is the only node.',
    ),
  ];
}

export function networksView({ swarm }: Sources): Block[] {
  const { assignments, dataplane, attachments } = swarm;
  const networks = assignments.networks.map(({ spec, subnets, vni, isSealed }) => {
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
  const drops = Object.entries(dataplane.counters.drops).filter(([, count]) => count > 0);
  return [
    table(['Network', 'Subnets', 'VNI', 'Options', 'Endpoints'], byName(networks)),
    heading('Endpoints on this node'),
    table(['Name', 'Network', 'Addresses', 'Interface', 'MTU'], byName(endpoints)),
    heading('Packets dropped since the agent started'),
    table(
      ['Reason', 'Packets'],
      drops.map(([reason, count]) => [reason, numberCell(count)]),
    ),
  ];
}

export function portsView(sources: Sources): Block[] {
  return [
    ...portBlocks(sources),
    note(
      'Counted where clients arrive, on this node. A flow is a TCP connection or a UDP client: requests that share a connection count once.',
    ),
  ];
}

/** @param serviceId Absent: of all services. */
export function portBlocks(sources: Sources, serviceId?: string): Block[] {
  const { swarm, ports, rates } = sources;
  const isWanted = (port: { serviceId: string }) =>
    (serviceId ?? port.serviceId) === port.serviceId;
  const shown = ports.filter(isWanted).map((port) => ({ ...port, values: rates.of(port.key) }));
  const rows = shown.map((port) => [
    port.key,
    serviceLink(port.serviceId, port.serviceName),
    numberCell(port.values.at(-1)) || '…',
    numberCell(port.active),
    numberCell(port.accepted),
    numberCell(Object.values(port.refusals).reduce((a, b) => a + b, 0)),
    numberCell(port.connectFailures),
    port.backends.known === 0
      ? stateCell('none')
      : shareCell(port.backends.ready, port.backends.known),
  ]);
  const peakOf = ({ values }: (typeof shown)[number]) => Math.max(0, ...values.map(Number));
  const busiest = new Set(
    shown.toSorted((a, b) => peakOf(b) - peakOf(a)).slice(0, PLOTTED_PORTS_MAX),
  );
  const series = shown
    .filter((port) => busiest.has(port))
    .map(({ key, serviceName, values }) => ({ name: `${key} ${serviceName}`, values }));
  const plot: Block = {
    kind: 'plot',
    title: 'New flows',
    unit: '/s',
    xLabel: 'seconds',
    x: rates.seconds(),
    series,
    isWide: true,
  };
  return [
    ...swarm.ingress
      .problems()
      .filter(isWanted)
      .slice(0, 10)
      .map(
        ({ key, message }): Block => ({
          kind: 'text',
          tone: 'bad',
          text: `${key}: ${reasonFor(sources, message)}`,
        }),
      ),
    table(
      [
        'Port',
        'Service',
        'New flows/s',
        'Open',
        'Total',
        'Refused',
        'Failed connects',
        'Ready tasks',
      ],
      byName(rows),
      'No port is published.',
    ),
    ...(series.length > 0 && plot.x.length > 1 ? [plot] : []),
  ];
}
