import type { Command } from 'commander';
import { collect, SOCKET_FLAG } from '../../../cli/flags.js';
import { BENCH_NAMES, BENCHES, PORT_DEFAULT } from '../core/metrics.js';
import type { BenchFlags } from './settings.js';

/** Declares the benchmarks that run on the swarm. */
export function addSwarmBenches(parent: Command, setExitCode: (code: number) => void): void {
  for (const name of BENCH_NAMES) {
    const { description, metrics, expect, paths } = BENCHES[name];
    const command = parent
      .command(name)
      .description(description)
      .option(
        '--nodes <a,b,c>',
        'host names or ids (default: all that are ready and not metered, or a sample)',
      )
      .option('--seconds <s>', 'duration of each trial', '1')
      .option('--time-limit <duration>', 'longest time for the whole run', '10m');
    if (name === 'mesh')
      command
        .option('--network <name>', 'an attachable network (default: a temporary one)')
        .option('--parallel <n>', 'pairs of different nodes that are loaded at once', '1');
    if (name === 'ports')
      command.option('--publish <port>', 'port to publish (default: a free one)');
    if (name === 'control')
      command.option(
        '--failover',
        'also cut off the leader for some seconds; the managers must allow faults',
      );
    if (paths !== undefined)
      command
        .option('--bandwidth <rate>', 'limit of each trial, such as 100Mbit (default: none)')
        .option(
          '--port <port>',
          `TCP and UDP port on the nodes for the ${paths[1]} trials`,
          PORT_DEFAULT,
        )
        .option('-y, --yes', 'do not ask before sending more than 10 GB');
    const list = metrics.map(({ name, title, unit }) => `  ${name.padEnd(13)}${title} [${unit}]`);
    command
      .option('--json [file]', 'print JSON, or write it to a file')
      .option('--html <file>', 'write a page with plots')
      .option('--compare <file>', 'compare with the JSON of an earlier run')
      .option('--expect <conditions>', 'exit with 1 unless every row meets them', collect)
      .option(...SOCKET_FLAG)
      .addHelpText(
        'after',
        `\nMetrics:\n${list.join('\n')}\n\nExamples:\n  shoal bench ${name} --html ${name}.html\n  shoal bench ${name} --expect "${expect}"`,
      )
      .action(async (flags: BenchFlags) => {
        const { runSwarmBench } = await import('./run.js');
        setExitCode(await runSwarmBench(name, flags));
      });
  }
}
