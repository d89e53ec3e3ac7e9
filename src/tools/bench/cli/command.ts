import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import { builtProgram } from '../../../base/io/package-root.js';
import { CliError } from '../../../cli/error.js';
import { runForeground } from '../../../cli/foreground.js';
import { addSwarmBenches } from './flags.js';

const BENCHES: Readonly<Record<string, string>> = {
  overlay: 'Compare overlay throughput, packet rate and latency with the kernel',
  ingress: 'Compare published ports with HAProxy, nginx and kernel DNAT',
  services: 'Compare creating, scaling, updating and healing services with Docker Swarm',
  scale: 'Measure the cost of changes in large swarms, and of an agent at rest',
  gossip: 'Compare failure detection and propagation with serf and memberlist',
  raft: 'Compare writes, failover and snapshot installation of the raft log with etcd',
  sites: 'Measure address changes, relays and the traffic of idle workers',
  floating: 'Compare the outage of a floating address with keepalived',
  wear: 'Measure what a crash loop writes to the disk',
  faults: "Measure how exact the faults of 'shoal fault' are",
};

/** Declares `shoal bench …`. Those of `BENCHES` are separate programs that receive the remaining arguments unchanged. */
export function addBenchCommands(program: Command, setExitCode: (code: number) => void): void {
  const bench = program.command('bench').description('Run benchmarks against a baseline');
  addSwarmBenches(bench.commandsGroup('On the running swarm:'), setExitCode);
  bench.commandsGroup('Only in a source checkout:');
  for (const [name, description] of Object.entries(BENCHES)) {
    bench
      .command(name)
      .description(description)
      .argument('[args...]', `arguments of the benchmark: see 'shoal bench ${name} --help'`)
      .helpOption(false)
      .allowUnknownOption()
      .passThroughOptions()
      .action(async (args: readonly string[]) => setExitCode(await runBench(name, args)));
  }
}

async function runBench(name: string, args: readonly string[]): Promise<number> {
  const path = builtProgram(`bench/${name}.js`);
  if (!existsSync(path)) {
    const message = `${path} is missing: benchmarks run from a source checkout, after 'npm run build'`;
    throw new CliError({ code: 'CLI_TOOL_FAILED', tool: name }, message);
  }
  return runForeground(process.execPath, [path, ...args]);
}
