import type { Command } from 'commander';
import type { FlowsAnswer, PortItem } from '../api/index.js';
import { formatHostPort } from '../base/host-port.js';
import { nearestWord } from '../base/nearest-word.js';
import { printable } from '../base/printable.js';
import type { AgentClient } from './client/agent-client.js';
import { checkLimit, clientOf, SOCKET_FLAG } from './flags.js';
import { formatTable, printJson } from './output.js';
import { formatAge, formatBytes } from './terminal/units.js';

interface FlowsFlags {
  readonly limit: string;
  readonly service?: string;
  readonly json?: boolean;
  readonly socket?: string;
}

/** Returns the open flows as a table, followed by the number of flows not shown. Programs expect the ids of tasks. */
export function formatFlows({ total, flows }: FlowsAnswer, namesTasks: boolean): string {
  const table = formatTable(
    ['CLIENT', 'PORT', 'SERVICE', 'TASK', 'BACKEND', 'AGE', 'UP', 'DOWN'],
    flows.map((flow) => [
      formatHostPort({ address: flow.client, port: flow.clientPort }),
      flow.port,
      flow.serviceName,
      (namesTasks && flow.taskName) || (flow.taskId?.slice(0, 12) ?? '-'),
      flow.backend ?? '-',
      formatAge(flow.ageMs),
      formatBytes(flow.bytesUp),
      formatBytes(flow.bytesDown),
    ]),
  );
  const more = total - flows.length;
  return more > 0 ? `${table}\n… and ${more} more` : table;
}

/** An empty table would not tell a mistyped name from a service without flows. */
async function checkPublished(client: AgentClient, service: string): Promise<void> {
  const ports = (await client.call('GET', '/shoal/v1/ports')) as readonly PortItem[];
  if (ports.some(({ serviceId, serviceName }) => [serviceId, serviceName].includes(service)))
    return;
  const nearest = nearestWord(
    service,
    ports.map(({ serviceName }) => serviceName),
  );
  const remedy = nearest === undefined ? "see 'shoal top services'" : `did you mean ${nearest}?`;
  console.error(
    printable(`warning: no service ${service} publishes a port on this node: ${remedy}`),
  );
}

async function flows(flags: FlowsFlags): Promise<void> {
  checkLimit(flags.limit);
  const query = new URLSearchParams({ limit: flags.limit });
  if (flags.service !== undefined) query.set('service', flags.service);
  const client = clientOf(flags);
  const answer = (await client.call('GET', `/shoal/v1/flows?${query}`)) as FlowsAnswer;
  if (flags.json) return printJson(answer);
  if (answer.total === 0 && flags.service) await checkPublished(client, flags.service);
  console.log(formatFlows(answer, process.stdout.isTTY === true));
}

/** Declares `shoal flows`. */
export function addFlowsCommand(program: Command): void {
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
}
