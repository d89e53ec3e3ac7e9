import { selectOwnedPorts, type UdpServer } from '../dataplane/host/index.ts';
import type { PortProblem } from '../dataplane/services/index.ts';
import type { AppliedChange, Rows, RowTypes } from './rows.ts';

/** Lists the local UDP servers with the ports that they own. A port that could not be opened belongs to another program. */
export function listPortOwners(rows: Rows, problems: () => readonly PortProblem[]): UdpServer[] {
  const servers = [...rows.of('udpServers').values()];
  if (servers.length === 0) return [];
  const replicas = new Map(servers.map((one) => [one.serviceId, [] as RowTypes['backends'][]]));
  for (const backend of rows.of('backends').values())
    replicas.get(backend.serviceId)?.push(backend);
  const closed = new Set(problems().map(({ key }) => key));
  return servers.map((server) => ({
    ...server,
    ports: selectOwnedPorts(server, replicas.get(server.serviceId) ?? []).filter(
      ({ publishedPort }) => !closed.has(`udp/${publishedPort}`),
    ),
  }));
}

export function affectsPortOwners(rows: Rows, changes: readonly AppliedChange[]): boolean {
  const services = new Set(Array.from(rows.of('udpServers').values(), (one) => one.serviceId));
  return changes.some(({ table, row, before }) =>
    table === 'backends'
      ? services.has((row ?? before)?.serviceId ?? '')
      : table === 'udpServers' || table === 'ports' || table === 'isComplete',
  );
}
