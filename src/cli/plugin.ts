import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { BUILD_INFO } from '../base/io/build-info.ts';
import { dockerFolder } from './client/docker-context.ts';
import type { ShoalCommand } from './command-tree.ts';

/** Argument with which the docker CLI queries a plugin. */
const METADATA_COMMAND = 'docker-cli-plugin-metadata';
/** File name of the plugin; docker runs it with `shoal` as the first argument. */
const PLUGIN_NAME = 'docker-shoal';

const METADATA = {
  SchemaVersion: '0.1.0',
  Vendor: 'Shoal',
  Version: BUILD_INFO.version,
  ShortDescription: 'Overlay networks, stacks and services of a Shoal swarm',
};

/**
 * Handles calls by the docker CLI: answers its metadata query, and removes the plugin name that precedes the
 * arguments of `docker shoal …`.
 *
 * @returns The remaining arguments; `undefined` if the metadata was printed.
 */
export function pluginArguments(argv: readonly string[]): readonly string[] | undefined {
  if (argv[0] === METADATA_COMMAND) {
    console.log(JSON.stringify(METADATA));
    return undefined;
  }
  return argv[0] === 'shoal' ? argv.slice(1) : argv;
}

function pluginFolder(flag: string | undefined): string {
  if (flag !== undefined) return resolve(flag);
  return join(dockerFolder(process.env), 'cli-plugins');
}

export function addPluginCommands(program: ShoalCommand): void {
  const plugin = program
    .command('plugin')
    .description("Manage the docker CLI plugin 'docker shoal'");
  plugin
    .command('install')
    .description('Install the docker CLI plugin')
    .option(
      '--dir <path>',
      'plugin directory (default: cli-plugins in $DOCKER_CONFIG or ~/.docker)',
    )
    .examples('shoal plugin install && docker shoal status')
    .action((flags: { readonly dir?: string }) => {
      const folder = pluginFolder(flags.dir);
      const path = join(folder, PLUGIN_NAME);
      const program = resolve(process.argv[1] ?? '');
      const quote = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;
      mkdirSync(folder, { recursive: true });
      // Same as the first line of `bin/shoal`, which the plugin bypasses.
      const start = `export SHOAL_STARTED_NOFILE="$(ulimit -Sn)"`;
      const exec = `exec ${quote(process.execPath)} -- ${quote(program)} "$@"`;
      writeFileSync(path, `#!/bin/sh\n${start}\n${exec}\n`);
      chmodSync(path, 0o755);
      console.log(`Installed ${path}: try 'docker shoal status'`);
    });
  plugin
    .command('uninstall')
    .description('Remove the docker CLI plugin')
    .option('--dir <path>', 'plugin directory')
    .examples('shoal plugin uninstall')
    .action((flags: { readonly dir?: string }) => {
      rmSync(join(pluginFolder(flags.dir), PLUGIN_NAME), { force: true });
    });
}
