import type { FlowsAnswer } from '../../../api/index.ts';
import { formatHostPort } from '../../../base/host-port.ts';
import { nearestWord } from '../../../base/nearest-word.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { usage } from '../../../cli/error.ts';
import { checkLimit, createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { formatAge, formatBytes } from '../../../cli/terminal/units.ts';
import { warn } from '../../../cli/warn.ts';
import { type SwarmFlowsFlags, showSwarmFlows } from './flows.ts';

interface FlowsFlags extends SwarmFlowsFlags, SocketFlags<'open' | 'swarm'> {
  readonly limit: string;
}

/** Returns the open flows as a table, followed by the number of flows not shown. */
function formatFlows({ total, flows }: FlowsAnswer): string {
  const table = formatTable(
    ['CLIENT', 'PORT', 'SERVICE', 'TASK', 'BACKEND', 'AGE', 'UP', 'DOWN'],
    flows.map((flow) => [
      formatHostPort({ address: flow.client, port: flow.clientPort }),
      flow.port,
      flow.serviceName,
      flow.taskName || (flow.taskId?.slice(0, 12) ?? '-'),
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
  const ports = await client.call('GET', '/shoal/v1/ports');
  if (ports.some(({ serviceId, serviceName }) => [serviceId, serviceName].includes(service)))
    return;
  const names = ports.map(({ serviceName }) => serviceName);
  const nearest = nearestWord(service, names);
  const remedy = nearest === undefined ? "see 'shoal top services'" : `did you mean ${nearest}?`;
  warn(`no service ${service} publishes a port on this node: ${remedy}`, 'nothing_found');
}

/** These flags apply only to the flows of the swarm. */
const SWARM_FLAGS = ['swarm', 'since', 'follow', 'stack', 'network', 'verdict'] as const;

async function flows(flags: FlowsFlags): Promise<void> {
  checkLimit(flags.limit);
  const selecting = SWARM_FLAGS.find((name) => flags[name] !== undefined);
  if (flags.open && selecting)
    throw usage(
      `--${selecting} applies to swarm-wide flows, but --open shows only this node's: omit one`,
    );
  if (!flags.open) return showSwarmFlows(createAgentClient(flags), flags);
  const query = new URLSearchParams({ limit: flags.limit });
  if (flags.service !== undefined) query.set('service', flags.service);
  const client = createAgentClient(flags);
  const answer = await client.call('GET', `/shoal/v1/flows?${query}`);
  if (flags.json) return printJson(answer);
  if (answer.total === 0 && flags.service) await checkPublished(client, flags.service);
  console.log(formatFlows(answer));
}

export function addFlowsCommand(program: ShoalCommand): void {
  program
    .command('flows')
    .description(
      'Show the traffic between services in the last hour, or the clients of published ports',
    )
    .option('--swarm', 'show the flows between services on all nodes (the default)')
    .option('--open', "show the open flows of this node's published ports")
    .option('-f, --follow', 'print new flows every second')
    .option('--since <duration>', 'show only flows from this recent period, up to 1h (default: 1h)')
    .option('--service <ref>', 'show only flows from or to this service (id or name)')
    .option('--stack <name>', 'show only flows from or to this stack')
    .option('--network <ref>', 'show only flows on this network')
    .option(
      '--verdict <verdicts>',
      'show only flows with these verdicts: allowed, audited or denied',
    )
    .option('--limit <n>', 'maximum number of lines, up to 10000', '100')
    .option('--json', 'print JSON; with --follow, one object per line')
    .examples(
      'shoal flows',
      'shoal flows --follow --verdict denied,audited',
      'shoal flows --service shop_db --json',
      'shoal flows --open --service web --limit 20',
    )
    .agentAction(flows);
}
