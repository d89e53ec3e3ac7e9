import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { NodeFeature } from '../agent/swarm/node-feature.ts';
import { attempt } from '../base/attempt.ts';
import { errorMessage } from '../base/error.ts';
import { packageRoot } from '../base/io/package-root.ts';
import { SERVICE_RUN_DIR } from '../base/io/run-directory.ts';
import type { ShoalCommand } from '../cli/command-tree.ts';
import { installCompletion, uninstallCompletion } from '../cli/completion/scripts.ts';
import { toolFailed } from '../cli/error.ts';
import { addOptions, type FlagValues } from '../cli/flags.ts';
import { warn } from '../cli/warn.ts';
import { findInstallMark } from '../model/own-texts.ts';
import { relinkCommand, removeDefaultConfig, removeEmptyTree } from './install-files.ts';

const UNIT = 'shoal.service';
const UNITS = [UNIT, 'shoal-shutdown.service'];
const HEADER = "# Written by 'shoal install'. Make changes with 'systemctl edit shoal'.\n";
const SYSTEM_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];

const AGENT_FLAGS = [
  ['--config <file>', 'as given to the agent'],
  ['--data-dir <dir>', 'as given to the agent'],
  ['--socket <path>', 'as given to the agent'],
  ['--engine-socket <path>', 'as given to the agent'],
] as const;
type AgentFlags = FlagValues<typeof AGENT_FLAGS>;

export function addInstallCommands(
  program: ShoalCommand,
  loadFeatures: () => Promise<readonly NodeFeature[]>,
): void {
  program
    .command('install')
    .description("Run this host's agent as a systemd service, now and at every boot")
    .examples('npm install -g ./shoal-*.tgz && shoal install')
    .action(install);
  addOptions(program.command('uninstall'), AGENT_FLAGS)
    .description(
      "Stop this host's agent and its tasks; remove its service, interfaces and rules; keep its data",
    )
    .examples('shoal uninstall && npm uninstall -g shoal')
    .action(async (flags) => uninstall(flags, await loadFeatures()));
  addOptions(program.command('shutdown'), AGENT_FLAGS)
    .description("Stop this host's agent, tasks and proxy before the host goes down")
    .notes('Under systemd this is automatic.')
    .examples('shoal shutdown')
    .action(shutdown);
}

async function install(): Promise<void> {
  requireRoot();
  if (!hasSystemd())
    throw failed("systemd is not running: let this host's service manager start 'shoal agent'");
  const foreign = UNITS.find((unit) => existsSync(unitFile(unit)) && !isUnitOurs(unit));
  if (foreign !== undefined)
    throw failed(`${unitFile(foreign)} was not written by this command: move it away first`);
  const { CONFIG_FILE_DEFAULT, loadConfig } = await import('../agent/host/config.ts');
  // Check the configuration before a running agent is restarted.
  const { socket } = loadConfig({});
  await installNftables();
  const root = packageRoot();
  if (!existsSync(CONFIG_FILE_DEFAULT))
    cpSync(join(root, 'packaging/agent.json'), CONFIG_FILE_DEFAULT);
  for (const unit of UNITS) writeFileSync(unitFile(unit), unitText(root, process.execPath, unit));
  relinkCommand(root);
  withWarning(installCompletion);
  systemctl('enable', UNIT);
  systemctl('restart', UNIT);
  const { STATE_FILE, StateFile } = await import('../agent/host/state-file.ts');
  const { dataDir } = await locate({});
  const isMember = attempt(() => new StateFile(join(dataDir, STATE_FILE)).swarm) !== undefined;
  console.log(
    `The agent is running. Next:\n  export DOCKER_HOST=unix://${socket}\n  shoal ${isMember ? 'status' : 'swarm init'}`,
  );
}

async function installNftables(): Promise<void> {
  const env = { ...process.env, PATH: `${SYSTEM_PATH.join(':')}:${process.env['PATH']}` };
  const sh = (script: string) => spawnSync('sh', ['-ec', script], { env, encoding: 'utf8' });
  if (sh('command -v nft').status === 0) return;
  console.log('Installing nftables, which tasks need');
  const { status, stderr } = sh((await import('./scripts.ts')).NFTABLES);
  if (status !== 0)
    throw toolFailed('nft', `${stderr.trim()}: install nftables, and repeat this command`);
}

/** A unit of the .deb, for a tree at `root` and a Node that systemd's PATH may not contain. */
export function unitText(root: string, node: string, name = UNIT): string {
  const quote = (text: string) => JSON.stringify(text).replaceAll('%', '%%');
  const path = [...new Set([dirname(node), ...SYSTEM_PATH])].join(':');
  const unit = readFileSync(join(root, 'packaging', name), 'utf8')
    .replaceAll('/usr/bin/shoal', () => quote(join(root, 'bin/shoal')))
    .replace('[Service]\n', (section) => `${section}Environment=${quote(`PATH=${path}`)}\n`);
  return HEADER + unit;
}

async function uninstall(flags: AgentFlags, features: readonly NodeFeature[]): Promise<void> {
  const config = await locate(flags);
  const { lockHolder } = await import('../agent/host/data-dir.ts');
  const { cleanUpHost, endFaults, removeImages } = await import('../agent/cleanup.ts');
  // The flags may name another agent than that of the service.
  const isService = () =>
    (flags.config ?? flags.dataDir) === undefined ||
    Number(property(UNIT, 'MainPID')) === lockHolder(config.dataDir);
  const hasService = hasSystemd() && isService();
  // The configuration of the .deb belongs to dpkg.
  const ownsConfig = hasService && isUnitOurs(UNIT);
  if (hasService) removeUnits();
  endFaults(config.dataDir);
  const left = await cleanUpHost(config, features);
  // After an incomplete cleanup, the next attempt needs the recorded locations.
  if (hasService && !left?.length) await removeServiceFiles(ownsConfig);
  if (left === undefined) {
    console.log(`No agent has used ${config.dataDir}: no tasks, interfaces or rules were removed.`);
    return;
  }
  const images = hasService ? await removeImages(config) : [];
  const tasks = left.length === 0 ? 'tasks' : 'host tasks';
  console.log(
    `Removed ${tasks}, interfaces and rules. Keys, state and volumes remain in ${config.dataDir}.`,
  );
  for (const sentence of [...left, ...images]) console.error(`shoal: ${sentence}`);
}

async function removeServiceFiles(ownsConfig: boolean): Promise<void> {
  const { CONFIG_FILE_DEFAULT } = await import('../agent/host/config.ts');
  const { forgetLocations } = await import('../agent/host/locations.ts');
  if (ownsConfig)
    removeDefaultConfig(CONFIG_FILE_DEFAULT, join(packageRoot(), 'packaging/agent.json'));
  forgetLocations();
  removeEmptyTree(SERVICE_RUN_DIR);
}

/** Stops the units, and deletes those that `shoal install` wrote. */
function removeUnits(): void {
  for (const unit of UNITS)
    if (property(unit, 'LoadState') !== 'not-found') systemctl('stop', unit);
  if (isUnitOurs(UNIT)) systemctl('disable', '--no-reload', UNIT);
  const ours = UNITS.filter(isUnitOurs);
  for (const unit of ours) rmSync(unitFile(unit));
  if (ours.length > 0) systemctl('daemon-reload');
  withWarning(uninstallCompletion);
}

/** Some hosts have a read-only `/usr`, and the service works without completion. */
function withWarning(changeCompletion: () => void): void {
  try {
    changeCompletion();
  } catch (error) {
    const cause = errorMessage(error);
    warn(
      `the shells' completion is unchanged: ${cause}: see 'shoal completion --help'`,
      'next_step',
    );
  }
}

async function shutdown(flags: AgentFlags): Promise<void> {
  const config = await locate(flags);
  await (await import('../agent/cleanup.ts')).shutDownHost(config);
}

async function locate({ config, dataDir, socket, engineSocket }: AgentFlags) {
  requireRoot();
  const { locateAgent } = await import('../agent/host/locations.ts');
  return locateAgent({ config, 'data-dir': dataDir, socket, 'engine-socket': engineSocket });
}

/** sd_booted(3) makes the same check. */
const hasSystemd = () => existsSync('/run/systemd/system');
const property = (unit: string, name: string) =>
  systemctl('show', `--property=${name}`, '--value', unit);
const unitFile = (unit: string) => `/etc/systemd/system/${unit}`;
const isUnitOurs = (unit: string) =>
  existsSync(unitFile(unit)) && findInstallMark(readFileSync(unitFile(unit), 'utf8')) === 0;
const failed = (message: string) => toolFailed('systemctl', message);

function requireRoot(): void {
  if (process.getuid?.() !== 0) throw failed('this command needs root: run it with sudo');
}

function systemctl(...args: string[]): string {
  const { status, stdout, stderr, error } = spawnSync('systemctl', args, { encoding: 'utf8' });
  if (status === 0) return stdout.trim();
  throw failed(`systemctl ${args.join(' ')} failed: ${error?.message ?? stderr}`);
}
