import { join } from 'node:path';
import { packageRoot } from '../../base/io/package-root.js';
import { quoteWord } from '../../base/shell-words.js';
import type { ShoalCommand } from '../../cli/command-tree.js';
import { usage } from '../../cli/error.js';
import { addOptions, type FlagValues, parseNumberFlag } from '../../cli/flags.js';
import { interruptedBy, runForeground } from '../../cli/foreground.js';
import { formatTable, printJson } from '../../cli/output.js';
import type { LabDriver } from './agent.js';
import { recordedCommand } from './exec.js';
import { LAB_SIGNALS, Lab, type LabSignal, type LabStatus, type LabUpOptions } from './lab.js';

/** Relative to the working directory. */
const LAB_DIR_DEFAULT = '.shoal/lab';

interface LabFlags {
  readonly dir: string;
  readonly json?: boolean;
}

const DRIVER_FLAG = [
  '--driver <driver>',
  'packet driver: auto, kernel, native or portable',
  'auto',
] as const;

const UP_FLAGS = [
  ['--nodes <n>', 'number of nodes (default: 3)'],
  ['--managers <n>', 'number of managers, 1 to 7 (default: 1)'],
  ['--no-swarm', 'start the agents without a swarm'],
  ['--mtu <bytes>', 'MTU of the network between the nodes', '1500'],
  ['--ipv6', 'assign IPv6 addresses to the nodes'],
  DRIVER_FLAG,
  ['--log-level <level>', 'log level of the agents', 'info'],
  ['--json', 'print JSON'],
] as const;
export type UpFlags = LabFlags & FlagValues<typeof UP_FLAGS>;

const numberOf = (flag: string, text: string) => parseNumberFlag(flag, text, 6);

function driverOf(text: string): LabDriver {
  if (text === 'auto' || text === 'kernel' || text === 'native' || text === 'portable') return text;
  throw usage(`--driver must be auto, kernel, native or portable, not '${text}'`);
}

export function upOptionsOf(flags: UpFlags): LabUpOptions {
  return {
    nodes: flags.nodes === undefined ? undefined : numberOf('--nodes', flags.nodes),
    managers: flags.managers === undefined ? undefined : numberOf('--managers', flags.managers),
    swarm: flags.swarm,
    mtuBytes: numberOf('--mtu', flags.mtu),
    ipv6: flags.ipv6 ?? false,
    driver: driverOf(flags.driver),
    logLevel: flags.logLevel,
  };
}

function labOf(flags: LabFlags): Lab {
  return new Lab({ dir: flags.dir, onProgress: (line) => console.error(`lab: ${line}`) });
}

/** Starts the lab; a signal during the start removes it again. */
async function up(flags: UpFlags): Promise<void> {
  const options = upOptionsOf(flags);
  const lab = labOf(flags);
  const interrupted = new AbortController();
  const onSignal = (signal: NodeJS.Signals) => interrupted.abort(signal);
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, onSignal);
  try {
    printStatus(await lab.up({ ...options, signal: interrupted.signal }), flags);
  } catch (error) {
    if (!interrupted.signal.aborted) throw error;
    const receivedSignal: NodeJS.Signals = interrupted.signal.reason;
    console.error(`lab: ${receivedSignal} received: removing the lab`);
    await lab.down();
    throw interruptedBy(receivedSignal, 'interrupted: the lab was removed', { cause: error });
  } finally {
    for (const signal of signals) process.off(signal, onSignal);
  }
}

function printStatus(status: LabStatus, flags: LabFlags) {
  if (flags.json) return printJson(status);
  const rows = status.nodes.map((node) => [
    node.name,
    node.state,
    node.manager ?? '-',
    String(node.pid ?? '-'),
    [node.address, node.address6].filter(Boolean).join(','),
    node.namespace,
    node.socket,
  ]);
  const header = ['NODE', 'STATE', 'MANAGER', 'PID', 'ADDRESS', 'NAMESPACE', 'SOCKET'];
  console.log(formatTable(header, rows));
  if (status.partition.length > 0) console.log(`partitioned: ${formatGroups(status.partition)}`);
}

function formatGroups(groups: readonly (readonly string[])[]): string {
  return groups.map((group) => group.join(',')).join(' | ');
}

async function exec(name: string, command: readonly string[], flags: LabFlags): Promise<number> {
  const lab = labOf(flags);
  const [program = '', ...args] = recordedCommand(lab.dir, lab.commandIn(name, command));
  // The command `shoal` of a checkout is not installed.
  const PATH = `${process.env['PATH'] ?? '/usr/bin:/bin'}:${join(packageRoot(), 'bin')}`;
  return runForeground(program, args, { env: { ...process.env, PATH, ...lab.envOf(name) } });
}

function signalOf(text: string): LabSignal {
  const name = text.toUpperCase().replace(/^(SIG)?/, 'SIG');
  const found = LAB_SIGNALS.find((signal) => signal === name);
  if (found !== undefined) return found;
  throw usage(`--signal must be one of ${LAB_SIGNALS.join(', ')}, not '${text}'`);
}

export function addLabCommands(program: ShoalCommand): void {
  const lab = program
    .command('lab')
    .description('Run a test cluster in network namespaces of this machine')
    .examples(
      'shoal lab up --nodes 3',
      'shoal lab exec node1 -- docker network create -d overlay --attachable mesh',
      'shoal lab exec node2 -- shoal run --network mesh --name web -- shoal hello 80',
      'shoal lab partition node1,node2 node3 && shoal lab heal',
      'shoal lab kill node1 && shoal lab start node1',
      'shoal lab down',
    );
  addOptions(lab.command('up'), UP_FLAGS)
    .description('Start a lab, or add missing nodes and agents')
    .notes(`Run it again to add nodes, restart stopped agents or promote workers to managers; running nodes are
not changed. Each lab needs its own directory (--dir).`)
    .examples(
      'shoal lab up',
      'shoal lab up --nodes 3 --managers 3',
      'shoal lab up --nodes 5 --mtu 9000 --dir /tmp/lab5',
      'shoal lab up --nodes 2 --no-swarm --driver portable',
    )
    .action(up);
  lab
    .command('down')
    .description("Stop a lab and what 'lab exec' started; delete its namespaces and data")
    .examples('shoal lab down', 'shoal lab down --dir /tmp/lab5')
    .action((flags: LabFlags) => labOf(flags).down());
  lab
    .command('kill')
    .description('Send a signal to the agent of a node (default: KILL)')
    .argument('<node>')
    .option('--signal <name>', 'signal: KILL, TERM, INT, QUIT, ABRT, STOP or CONT', 'KILL')
    .notes("The network and data of the node are kept: restart the agent with 'shoal lab start'.")
    .examples(
      'shoal lab kill node1',
      'shoal lab kill node1 --signal TERM',
      'shoal lab kill node2 --signal STOP && sleep 5 && shoal lab kill node2 --signal CONT',
    )
    .action(async (node: string, flags: LabFlags & { readonly signal: string }) => {
      const signal = signalOf(flags.signal);
      const runs = await labOf(flags).signalAgent(node, signal);
      console.log(`${node}: ${signal} sent${runs ? '' : ', agent exited'}`);
    });
  lab
    .command('start')
    .description('Start the agent of a node')
    .argument('<node>')
    .option(...DRIVER_FLAG)
    .option('--log-level <level>', 'log level of the agent', 'info')
    .examples('shoal lab start node1', 'shoal lab start node1 --log-level debug')
    .action(async (node: string, flags: LabFlags & Pick<UpFlags, 'driver' | 'logLevel'>) => {
      const options = { driver: driverOf(flags.driver), logLevel: flags.logLevel };
      await labOf(flags).startAgent(node, options);
    });
  lab
    .command('status')
    .description('List the nodes of a lab')
    .option('--json', 'print JSON')
    .examples('shoal lab status', 'shoal lab status --json')
    .action(async (flags: LabFlags) => printStatus(await labOf(flags).status(), flags));
  lab
    .command('exec')
    .description(
      'Run a command in the network namespace of a node, with docker and shoal connected to its agent',
    )
    .argument('<node>')
    .argument('<command...>', "command and arguments, after '--'")
    .examples(
      'shoal lab exec node1 -- docker node ls',
      'shoal lab exec node2 -- ip -br addr',
      'shoal lab exec node3 -- bash',
    )
    .action(exec);
  lab
    .command('env')
    .description('Print shell commands that connect docker and shoal to the agent of a node')
    .argument('<node>')
    .examples('eval "$(shoal lab env node1)" && docker node ls')
    .action((node: string, flags: LabFlags) => {
      for (const [key, value] of Object.entries(labOf(flags).envOf(node))) {
        console.log(`export ${key}=${quoteWord(value)}`);
      }
    });
  lab
    .command('partition')
    .description('Partition the network between groups of nodes')
    .argument('<group...>', 'comma-separated node names; the remaining nodes form another group')
    .notes(
      "Nodes reach only nodes of their own group, until 'shoal lab heal' or the next partition.",
    )
    .examples(
      'shoal lab partition node3                  # isolate node3',
      'shoal lab partition node1,node2 node3      # with five nodes, node4 and node5 form a third group',
    )
    .action(async (groups: readonly string[], flags: LabFlags) => {
      console.log(`partitioned: ${formatGroups(await labOf(flags).partition(groups))}`);
    });
  lab
    .command('heal')
    .description('Remove all partitions')
    .examples('shoal lab heal')
    .action((flags: LabFlags) => labOf(flags).heal());
  for (const one of lab.commands)
    one.option('--dir <dir>', 'directory of the lab', LAB_DIR_DEFAULT);
}
