import type { Command } from 'commander';
import type { FlowsAnswer, PortItem } from '../api/index.js';
import { formatHostPort } from '../base/host-port.js';
import { checkLimit, clientOf, SOCKET_FLAG } from './flags.js';
import { formatTable, printJson } from './output.js';

interface FlowsFlags {
  readonly limit: string;
  readonly service?: string;
  readonly json?: boolean;
  readonly socket?: string;
}

const UNITS = ['B', 'kB', 'MB', 'GB', 'TB'] as const;

/** Open flows as a table, followed by the number of flows not shown. */
export function formatFlows({ total, flows }: FlowsAnswer): string {
  const table = formatTable(
    ['CLIENT', 'PORT', 'SERVICE', 'TASK', 'BACKEND', 'AGE', 'UP', 'DOWN'],
    flows.map((flow) => [
      formatHostPort({ address: flow.client, port: flow.clientPort }),
      flow.port,
      flow.serviceName,
      flow.taskId?.slice(0, 12) ?? '-',
      flow.backend ?? '-',
      formatAge(flow.ageMs),
      formatBytes(flow.bytesUp),
      formatBytes(flow.bytesDown),
    ]),
  );
  const more = total - flows.length;
  return more > 0 ? `${table}\n… and ${more} more` : table;
}

/** Published ports as a table. */
export function formatPorts(ports: readonly PortItem[]): string {
  return formatTable(
    [
      'SERVICE',
      'PORT',
      'NEW',
      'OPEN',
      'REFUSED',
      'CONNECTS',
      'FAILED',
      'READY TASKS',
      'OPEN AT',
      'PATH',
    ],
    ports.map((port) => [
      port.serviceName,
      port.port,
      String(port.newFlows),
      String(port.openFlows),
      String(Object.values(port.refused).reduce((sum, count) => sum + count, 0)),
      String(port.connects),
      String(port.failedConnects),
      String(port.readyTasks),
      port.openAt.map((address) => (address === '::' ? '*' : address)).join(',') || '-',
      [port.path ?? '-', port.pathReason].filter(Boolean).join(': '),
    ]),
  );
}

function formatAge(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 60) return `${seconds}s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 60
    ? `${minutes}m${seconds % 60}s`
    : `${Math.floor(minutes / 60)}h${minutes % 60}m`;
}

function formatBytes(bytes: number | undefined): string {
  if (bytes === undefined) return '-';
  const step = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), UNITS.length - 1);
  const scaled = bytes / 1000 ** step;
  return `${step === 0 ? scaled : scaled.toFixed(1)}${UNITS[step]}`;
}

async function flows(flags: FlowsFlags): Promise<void> {
  checkLimit(flags.limit);
  const query = new URLSearchParams({ limit: flags.limit });
  if (flags.service !== undefined) query.set('service', flags.service);
  const client = clientOf(flags);
  const answer = (await client.call('GET', `/shoal/v1/flows?${query}`)) as FlowsAnswer;
  if (flags.json) printJson(answer);
  else console.log(formatFlows(answer));
}

async function topServices(flags: Pick<FlowsFlags, 'json' | 'socket'>): Promise<void> {
  const client = clientOf(flags);
  const ports = (await client.call('GET', '/shoal/v1/ports')) as readonly PortItem[];
  if (flags.json) printJson(ports);
  else console.log(formatPorts(ports));
}

/** Declares `shoal flows` and `shoal top services`. */
export function addFlowCommands(program: Command): void {
  program
    .command('flows')
    .description('List open flows of published ports on this node')
    .option('--service <ref>', 'show only flows of this service (id or name)')
    .option('--limit <n>', 'maximum number of flows, up to 10000', '100')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .addHelpText(
      'after',
      '\nExamples:\n  shoal flows\n  shoal flows --service web --limit 20 --json',
    )
    .action(flows);
  program
    .command('top')
    .description('Show the load of this node')
    .command('services')
    .description('List published ports of this node by number of flows')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .addHelpText('after', '\nExamples:\n  shoal top services\n  shoal top services --json')
    .action(topServices);
}
