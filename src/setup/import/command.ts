import type { ShoalCommand } from '../../cli/command-tree.ts';
import { collect, REGISTRY_AUTH_FLAG } from '../../cli/flags.ts';

export function addImportCommand(program: ShoalCommand): void {
  program
    .command('import')
    .description(
      'Copy networks, services, configs, secrets and node labels from a running Docker Swarm',
    )
    .option(
      '--from <path>',
      "socket of a Docker Swarm manager on the agent's host, or its URL",
      '/var/run/docker.sock',
    )
    .option('--secrets <dir>', 'directory with one file per secret, named after it')
    .option(
      '--exclusive <service>',
      'never run this service in both swarms at once, repeatable',
      collect,
    )
    .option('--dry-run', 'only print the plan')
    .option(
      '--cutover [services...]',
      'then move published ports and exclusive services here, one service at a time (default: all)',
    )
    .option('--ignore-docker-user', 'also move ports that a node may close only in DOCKER-USER')
    .option('--wait-timeout <duration>', 'timeout for each step of a cutover', '300s')
    .option(...REGISTRY_AUTH_FLAG)
    .examples(
      'shoal import --dry-run',
      'shoal import --secrets ./secrets     # changes nothing in Docker',
      'shoal import --cutover db web',
    )
    .agentAction(async (flags) => (await import('./import.ts')).runImport(flags));
}
