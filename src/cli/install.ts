import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import { packageRoot } from '../base/io/package-root.js';
import { CliError } from './error.js';

const UNIT = 'shoal.service';
const UNIT_FILE = `/etc/systemd/system/${UNIT}`;
const HEADER = "# Written by 'shoal install'. Make changes with 'systemctl edit shoal'.\n";
const SYSTEM_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];

interface UninstallFlags {
  readonly config?: string;
  readonly dataDir?: string;
  readonly engineSocket?: string;
}

/** Declares `shoal install` and `shoal uninstall`. */
export function addInstallCommands(program: Command): void {
  program
    .command('install')
    .description("Run this host's agent as a systemd service, now and at every boot")
    .addHelpText('after', '\nExamples:\n  npm install -g ./shoal-*.tgz && shoal install')
    .action(install);
  program
    .command('uninstall')
    .description(
      "Stop this host's agent and its tasks; remove its service, interfaces and rules; keep its data",
    )
    .option('--config <file>', 'as given to the agent')
    .option('--data-dir <dir>', 'as given to the agent')
    .option('--engine-socket <path>', 'as given to the agent')
    .addHelpText('after', '\nExamples:\n  shoal uninstall && npm uninstall -g shoal')
    .action(uninstall);
}

async function install(): Promise<void> {
  requireRoot();
  if (!hasSystemd())
    throw failed("systemd is not running: let this host's service manager start 'shoal agent'");
  if (existsSync(UNIT_FILE) && !isUnitOurs())
    throw failed(`${UNIT_FILE} was not written by this command: move it away first`);
  const { CONFIG_FILE_DEFAULT, loadConfig } = await import('../agent/host/config.js');
  // Before a running agent is restarted.
  const { socket } = loadConfig({});
  const root = packageRoot();
  if (!existsSync(CONFIG_FILE_DEFAULT))
    cpSync(join(root, 'packaging/agent.json'), CONFIG_FILE_DEFAULT);
  writeFileSync(UNIT_FILE, unitText(root, process.execPath));
  systemctl('enable', UNIT);
  systemctl('restart', UNIT);
  console.log(
    `The agent is running. Next:\n  export DOCKER_HOST=unix://${socket}\n  shoal swarm init`,
  );
}

/** The unit of the .deb, for a tree at `root` and a Node that systemd's PATH may not contain. */
export function unitText(root: string, node: string): string {
  const quote = (text: string) => JSON.stringify(text).replaceAll('%', '%%');
  const path = [...new Set([dirname(node), ...SYSTEM_PATH])].join(':');
  const unit = readFileSync(join(root, 'packaging', UNIT), 'utf8')
    .replaceAll('/usr/bin/shoal', () => quote(join(root, 'bin/shoal')))
    .replace('[Service]\n', (section) => `${section}Environment=${quote(`PATH=${path}`)}\n`);
  return HEADER + unit;
}

async function uninstall(flags: UninstallFlags): Promise<void> {
  requireRoot();
  const { loadConfig } = await import('../agent/host/config.js');
  const { lockHolder } = await import('../agent/host/data-dir.js');
  const { cleanUpHost } = await import('../agent/cleanup.js');
  const config = loadConfig({
    config: flags.config,
    'data-dir': flags.dataDir,
    'engine-socket': flags.engineSocket,
  });
  // The flags may name another agent than that of the service.
  const isService = () =>
    (flags.config ?? flags.dataDir) === undefined ||
    Number(property('MainPID')) === lockHolder(config.dataDir);
  if (hasSystemd() && isService()) {
    if (property('LoadState') !== 'not-found') systemctl('stop', UNIT);
    if (isUnitOurs()) {
      systemctl('disable', '--no-reload', UNIT);
      rmSync(UNIT_FILE);
      systemctl('daemon-reload');
    }
  }
  console.log(
    (await cleanUpHost(config))
      ? `Removed tasks, interfaces and rules. Keys, state and volumes remain in ${config.dataDir}.`
      : `No agent has used ${config.dataDir}: no tasks, interfaces or rules were removed.`,
  );
}

/** As sd_booted(3). */
const hasSystemd = () => existsSync('/run/systemd/system');
const property = (name: string) => systemctl('show', `--property=${name}`, '--value', UNIT);
const isUnitOurs = () =>
  existsSync(UNIT_FILE) && readFileSync(UNIT_FILE, 'utf8').startsWith(HEADER);
const failed = (message: string) =>
  new CliError({ code: 'CLI_TOOL_FAILED', tool: 'systemctl' }, message);

function requireRoot(): void {
  if (process.getuid?.() !== 0) throw failed('this command needs root: run it with sudo');
}

function systemctl(...args: string[]): string {
  const { status, stdout, stderr, error } = spawnSync('systemctl', args, { encoding: 'utf8' });
  if (status === 0) return stdout.trim();
  throw failed(`systemctl ${args.join(' ')} failed: ${error?.message ?? stderr}`);
}
