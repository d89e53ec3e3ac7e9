import type { Command } from 'commander';
import { resolveCommand } from './command-tree.ts';

export const SUMMARY =
  "Cluster agent for bare-metal and edge hosts: Docker Swarm's commands and API on its own eBPF overlay network";

/** The main help and the man page list the commands in this order. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Watch the swarm:': ['status', 'top', 'ui', 'flows', 'address', 'history'],
  'Run services:': [
    'service',
    'stack',
    'image',
    'secret',
    'config',
    'volume',
    'https',
    'network',
    'policy',
    'port-forward',
    'run',
    'hello',
  ],
  'Manage the swarm:': [
    'swarm',
    'node',
    'access',
    'certificate',
    'alert',
    'backup',
    'snapshot',
    'recover',
    'import',
  ],
  'Find faults:': ['doctor', 'trace', 'capture', 'host', 'report'],
  'Test and measure:': ['lab', 'fault', 'gameday', 'bench'],
  'Set up this host:': [
    'install',
    'agent',
    'reload',
    'shutdown',
    'uninstall',
    'plugin',
    'completion',
    'dial-stdio',
  ],
};

const EXAMPLES = `
Examples:
  shoal swarm init                         # make this host the first manager
  shoal stack deploy -c compose.yml shop   # run the services of a compose file
  shoal status                             # check the health of the swarm
  shoal -H ssh://root@node1 status         # … from another machine
  shoal doctor                             # probe all nodes, and suggest fixes
  shoal lab up                             # start a test swarm on this machine
  shoal help service create                # show the flags of a command
  docker -H unix:///run/shoal/docker.sock node ls`;

/** Puts the program's commands into groups. A command that no group names stays under "Commands". */
export function arrangeHelp(program: Command): void {
  const order = Object.values(GROUPS).flat();
  const rank = (command: Command) => order.indexOf(command.name()) + 1 || order.length + 1;
  (program.commands as Command[]).sort((a, b) => rank(a) - rank(b));
  for (const [heading, names] of Object.entries(GROUPS))
    for (const command of program.commands)
      if (names.includes(command.name())) command.helpGroup(heading);
  program.addHelpText('after', EXAMPLES);
}

/** Turns `help service ls` into `service ls --help`, because commander's `help` reads only one word. */
export function expandHelp(program: Command, argv: readonly string[]): readonly string[] {
  const { command, rest } = resolveCommand(program, argv);
  if (rest[0] !== 'help' || command.commands.length === 0) return argv;
  return [
    ...argv.slice(0, -rest.length),
    ...rest.slice(1).filter((word) => word !== 'help'),
    '--help',
  ];
}
