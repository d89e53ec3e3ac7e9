import { Option } from 'commander';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { collect } from '../../../cli/flags.ts';

const NODES_FLAG = [
  '--nodes <list>',
  'only these nodes: names or ids, separated by commas',
] as const;

/** Declares `shoal doctor`, `shoal trace` and `shoal capture`. */
export function addDiagnoseCommands(program: ShoalCommand): void {
  program
    .command('doctor')
    .description('Diagnose nodes and the network paths between them, and suggest fixes')
    .option(...NODES_FLAG)
    .addOption(new Option('--local', 'examine only this host').conflicts('nodes'))
    .option('--strict', 'exit with 1 after warnings too')
    .option('--config <file>', "the agent's configuration file, if no agent runs")
    .option('--data-dir <path>', "the agent's data directory, if no agent runs")
    .option('--json', 'print JSON')
    .examples('shoal doctor', 'shoal doctor --nodes node1,node4 --json')
    .agentAction(async (flags) => (await import('./doctor.ts')).doctor(flags));
  program
    .command('trace')
    .description('Trace one TCP connection to a service through DNS, VIP, node and task')
    .argument(
      '<service>',
      'name of the service, optionally with :PORT; or a routed ADDRESS:PORT, with --as',
    )
    .option('--from <node>', 'node of the client (default: this one)')
    .option('--as <name>', 'service or container:NAME on that node whose endpoint is the client')
    .option('--network <name>', 'network of the client')
    .addOption(
      new Option('--published', "connect to the node's published port").conflicts([
        'network',
        'as',
      ]),
    )
    .option('--http <url-path>', 'also send an HTTP GET request')
    .option('--json', 'print JSON')
    .examples(
      'shoal trace web --from node2',
      'shoal trace web:8080 --published --http /health',
      'shoal trace 192.168.1.50:1883 --as reader',
    )
    .agentAction(async (service, flags) => (await import('./trace.ts')).trace(service, flags));
  program
    .command('capture')
    .description("Write a network's packets on all nodes to a pcapng file, with names")
    .requiredOption('--network <name>', 'the overlay network')
    .option(
      '-w, --out <file>',
      "file to write, or '-' for standard output (default: shoal-TIME.pcapng)",
    )
    .acceptsDash('binary-output', '--out')
    .option(...NODES_FLAG)
    .option('--endpoint <name>', 'only at this service, task or attachment; repeatable', collect)
    .option('--filter <expression>', 'pcap filter; needs tcpdump on this host')
    .option('--for <duration>', 'stop after this time, up to 1h', '1m')
    .option('--count <n>', 'stop after this many packets')
    .option('--max-size <size>', 'stop at this size', '1g')
    .option('--snap-length <bytes>', 'keep only the start of each packet')
    .examples(
      'shoal capture --network mesh --for 10s -w mesh.pcapng',
      "shoal capture --network mesh --filter 'tcp port 80' -w - | tshark -N n -r -",
    )
    .agentAction(async (flags) => (await import('./capture.ts')).capture(flags));
}
