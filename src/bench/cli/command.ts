import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { builtProgram, packageRoot } from '../../base/io/package-root.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { toolFailed } from '../../cli/error.ts';
import { collect } from '../../cli/flags.ts';
import { runForeground } from '../../cli/foreground.ts';
import { BENCH_NAMES, BENCHES, PORT_DEFAULT } from '../core/metrics.ts';

const PROGRAMS: Readonly<Record<string, string>> = {
  headline: "Regenerate the manual's headline benchmark tables and the README's plot",
  overlay: 'Compare overlay throughput, packet rate and latency with the kernel',
  ingress: 'Compare published ports with HAProxy, nginx and kernel DNAT',
  cost: 'Measure the CPU time of a packet and of a new flow',
  services: 'Compare creating, scaling, updating and healing services with Docker Swarm',
  updates: 'Measure the outage and duration of updates, on a LAN and behind a slow link',
  scale: 'Measure the cost of changes in large swarms, and of an idle agent',
  fleet: 'Measure the cost of deploying to 20 and 200 simulated sites',
  gossip: 'Compare failure detection and propagation with serf and memberlist',
  join: 'Measure the cost of an endpoint record, and the time to join a swarm and a network',
  raft: 'Compare writes, failover and snapshot installation of the raft log with etcd',
  managers: 'Compare the idle CPU time and the memory of three managers with Docker Swarm',
  uplinks: 'Measure the failover between two uplinks, and their idle traffic',
  sites: 'Measure address changes, relays and the traffic of idle workers',
  floating: 'Compare the outage of a floating address with keepalived',
  start: 'Measure the CPU time that commands and nodes need to start, and the memory of a worker',
  gap: 'Measure the traffic gap when the data process restarts on a saturated host',
  wear: 'Measure what a crash loop writes to the disk',
  backup: 'Measure the pause and the memory of a backup',
  streams: 'Measure the CPU time of images, volume moves, logs, forwarded ports and backups',
  faults: 'Measure the accuracy of injected faults',
  targets: 'Check throughput floors and recovery times on an idle machine',
};

/** Declares `shoal bench …`. Those of `PROGRAMS` are separate programs that receive the remaining arguments unchanged. */
export function addBenchCommands(program: ShoalCommand): void {
  const bench = program.command('bench').description('Run benchmarks against a baseline');
  addSwarmBenches(bench.commandsGroup('On the running swarm:'));
  bench.commandsGroup('Only in a source checkout:');
  for (const [name, description] of Object.entries(PROGRAMS)) {
    bench
      .command(name)
      .description(description)
      .argument('[args...]', `arguments of the benchmark: see 'shoal bench ${name} --help'`)
      .helpOption(false)
      .allowUnknownOption()
      .passThroughOptions()
      .action((args: readonly string[]) => runBench(name, args));
  }
}

async function runBench(name: string, args: readonly string[]): Promise<number> {
  const path = builtProgram(`bench/${name}.js`);
  // A checkout's first run builds only the program.
  if (!existsSync(path) && existsSync(join(packageRoot(), `bench/${name}.ts`))) {
    const code = await runForeground(process.execPath, [join(packageRoot(), 'scripts/setup.mjs')]);
    if (code !== 0) return code;
  }
  if (!existsSync(path)) {
    const message = `${path} is missing: benchmarks run from a source checkout, after 'npm run build'`;
    throw toolFailed(name, message);
  }
  return runForeground(process.execPath, [path, ...args]);
}

/** Declares the benchmarks that run on the swarm. */
function addSwarmBenches(parent: ShoalCommand): void {
  for (const name of BENCH_NAMES) {
    const { description, metrics, expect, paths } = BENCHES[name];
    const command = parent
      .command(name)
      .description(description)
      .option(
        '--nodes <a,b,c>',
        'hostnames or ids (default: all that are ready and not metered, or a sample)',
      )
      .option('--seconds <duration>', 'duration of each trial', '1')
      .option('--time-limit <duration>', 'time limit for the whole run', '10m');
    if (name === 'mesh')
      command
        .option('--network <name>', 'an attachable network (default: a temporary one)')
        .option('--details', 'print all tables instead of the summary')
        .option('--parallel <n>', 'number of disjoint node pairs to measure concurrently', '1');
    if (name === 'ports')
      command.option('--publish <port>', 'port to publish (default: a free one)');
    if (name === 'control')
      command.option(
        '--failover',
        'also measure failover by isolating the leader for a few seconds; the managers must allow faults',
      );
    if (paths !== undefined)
      command
        .option(
          '--bandwidth <rate>',
          'bandwidth limit for each trial, such as 100Mbit (default: none)',
        )
        .option(
          '--port <port>',
          `TCP and UDP port on the nodes for the ${paths[1]} trials`,
          PORT_DEFAULT,
        )
        .option('-y, --yes', 'do not ask before sending more than 10 GB');
    const width = Math.max(13, ...metrics.map(({ name }) => name.length + 2));
    const list = metrics.map(
      ({ name, title, unit }) => `  ${name.padEnd(width)}${title} [${unit}]`,
    );
    command
      .option('--json [file]', "write JSON to a file, or '-' for standard output (the default)")
      .option('--html <file>', "write a page with plots to a file, or '-' for standard output")
      .option(
        '--compare <file>',
        "JSON of an earlier run to compare with, or '-' for standard input",
      )
      .acceptsDash('text-output', '--json', '--html')
      .acceptsDash('text-input', '--compare')
      .option(
        '--expect <conditions>',
        'exit with 1 unless every row meets these conditions',
        collect,
      )
      .notes(['Metrics:', ...list].join('\n'))
      .examples(
        `shoal bench ${name} --html ${name}.html`,
        `shoal bench ${name} --expect "${expect}"`,
        `shoal bench ${name} --compare before.json --expect "${metrics[0]!.name}>=80% of earlier"`,
      )
      .agentAction(async (flags) => (await import('./run.ts')).runSwarmBench(name, flags));
  }
}
