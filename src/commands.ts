/**
 * The composition root of the `shoal` command: it lists the commands, and passes them the features and tools.
 *
 * Each entry point (`run-*.ts`) is bundled separately and imports one function from here. The bundler drops the tables
 * that this function does not reach, provided that they remain plain object literals with dynamic imports.
 */
import type { OpenKeyInstaller } from './cli/authorized-keys.ts';
import { setHostAgentFinder } from './cli/client/unreachable.ts';
import type { CommandModules, ShoalCommand } from './cli/command-tree.ts';
import { buildProgram, runCommands } from './cli/program.ts';
import {
  COMMON_FEATURE_COMMANDS,
  FEATURE_COMMANDS,
  loadDeploySteps,
  loadFleets,
  loadWaitForNames,
} from './features/cli.ts';

const loadNodeFeatures = async () => (await import('./features/node.ts')).NODE_FEATURES;
const findHostAgent = async () => (await import('./setup/host-agent.ts')).findHostAgent();
const openKeys: OpenKeyInstaller = async (client) =>
  (await import('./setup/key-hosts.ts')).openSshKeys(client);
const decryptSnapshot = async (file: string, passwordFile: string) =>
  (await import('./features/backup/cli/snapshot.ts')).readEncryptedSnapshot(file, passwordFile);

/** `run-common.js` has only these commands. `main.ts` names them too. */
const COMMON_MODULES: CommandModules = {
  network: async () => (await import('./cli/network.ts')).addNetworkCommands,
  swarm: async () => {
    const { addSwarmCommands } = await import('./cli/swarm.ts');
    const classic = await import('./features/classic/cli.ts');
    return (program) => addSwarmCommands(program, classic);
  },
  service: async () => {
    const { addServiceCommands } = await import('./cli/service/command.ts');
    const waitForNames = await loadWaitForNames();
    return (program) => addServiceCommands(program, waitForNames);
  },
  'secret config': async () => (await import('./cli/blobs.ts')).addBlobCommands,
  // Every command from a laptop starts this one on the node.
  'dial-stdio': async () => (await import('./cli/remote/dial-stdio.ts')).addDialStdioCommand,
};

/** All other commands except `agent`, `version` and those of the features. */
const MODULES: CommandModules = {
  node: async () => {
    const { addNodeCommands } = await import('./cli/node.ts');
    const { addExposureCommand, describeExposure } = await import('./features/exposure/cli.ts');
    const { addSetupCommands } = await import('./setup/command.ts');
    return (program) => {
      const node = addNodeCommands(program, { openKeys, describeExposure });
      addExposureCommand(node);
      addSetupCommands(node);
    };
  },
  run: async () => (await import('./cli/run/command.ts')).addRunCommand,
  'port-forward': async () => (await import('./cli/port-forward/command.ts')).addPortForwardCommand,
  hello: async () => (await import('./cli/hello/command.ts')).addHelloCommand,
  stack: async () => {
    const { addStackCommands } = await import('./cli/stack/command.ts');
    return (program) => addStackCommands(program, { loadSteps: loadDeploySteps, loadFleets });
  },
  import: async () => (await import('./setup/import/command.ts')).addImportCommand,
  status: async () => (await import('./health/status/command.ts')).addStatusCommand,
  top: async () => (await import('./health/top/command.ts')).addTopCommand,
  report: async () => (await import('./health/report/command.ts')).addReportCommand,
  ui: async () => (await import('./health/page/cli.ts')).addUiCommand,
  reload: async () => (await import('./cli/reload.ts')).addReloadCommand,
  host: async () => (await import('./cli/host.ts')).addHostCommands,
  'doctor trace capture': async () =>
    (await import('./health/diagnose/cli/command.ts')).addDiagnoseCommands,
  history: async () => (await import('./cli/history.ts')).addHistoryCommand,
  snapshot: async () => {
    const { addSnapshotCommands } = await import('./cli/snapshot.ts');
    return (program) => addSnapshotCommands(program, decryptSnapshot);
  },
  recover: async () => (await import('./setup/recover.ts')).addRecoverCommand,
  'certificate access': async () => {
    const { addAccessCommands } = await import('./cli/access.ts');
    return (program) => addAccessCommands(program, openKeys);
  },
  'install uninstall shutdown': async () => {
    const { addInstallCommands } = await import('./setup/install.ts');
    return (program) => addInstallCommands(program, loadNodeFeatures);
  },
  plugin: async () => (await import('./cli/plugin.ts')).addPluginCommands,
  completion: async () => (await import('./cli/completion/scripts.ts')).addCompletionCommand,
  fault: async () => (await import('./faults/cli.ts')).addFaultCommands,
  gameday: async () => (await import('./gameday/command.ts')).addGamedayCommand,
  lab: async () => (await import('./lab/command.ts')).addLabCommands,
  bench: async () => (await import('./bench/cli/command.ts')).addBenchCommands,
};

type Loader = CommandModules[string];

function findModules(tables: readonly CommandModules[], name: string): Loader[] {
  const rows = tables.flatMap((table) => Object.entries(table));
  return rows.filter(([names]) => names.split(' ').includes(name)).map(([, load]) => load);
}

async function addModules(program: ShoalCommand, loaders: readonly Loader[]): Promise<void> {
  setHostAgentFinder(findHostAgent);
  for (const add of await Promise.all(loaders.map((load) => load()))) add(program);
}

/** Loads only the modules of the command `name`, for a faster start. Another word loads all modules. */
function addClientCommands(program: ShoalCommand, name = ''): Promise<void> {
  const tables = [COMMON_MODULES, MODULES, COMMON_FEATURE_COMMANDS, FEATURE_COMMANDS];
  const named = findModules(tables, name);
  return addModules(program, named.length > 0 ? named : tables.flatMap(Object.values));
}

export const addCommonCommands = (program: ShoalCommand, name: string): Promise<void> =>
  addModules(program, findModules([COMMON_MODULES, COMMON_FEATURE_COMMANDS], name));

async function addAnyCommand(program: ShoalCommand, argv: readonly string[]): Promise<void> {
  await addAgentCommand(program, argv);
  const isOwn = ['agent', 'version', '--version', '-v'].includes(argv[0] ?? '');
  if (!isOwn) await addClientCommands(program, argv[0]);
}

export async function addAgentCommand(program: ShoalCommand, argv: readonly string[]) {
  const agent = program.command('agent').description('Run the agent on this host');
  if (!argv.includes('agent')) return;
  const { addAgentFlags, runAgentCommand } = await import('./agent/command.ts');
  addAgentFlags(agent);
  agent
    .acceptsDash('text-output', '--log-file')
    .examples(
      'shoal agent',
      'shoal agent --data-dir /srv/shoal --socket /run/shoal/docker.sock --log-level debug',
      'shoal agent --config /etc/shoal/agent.json',
    )
    .action((options) => runAgentCommand(options, loadAgentExtensions));
}

export async function loadAgentExtensions() {
  const nodeFeatures = await loadNodeFeatures();
  const { MANAGER_FEATURES } = await import('./features/manager.ts');
  const { NODE_TOOLS } = await import('./node-tools.ts');
  return { nodeFeatures, managerFeatures: MANAGER_FEATURES, tools: NODE_TOOLS };
}

export const runCli = (line: readonly string[]) => runCommands(line, addAnyCommand);

/** Builds the part of the command tree that `argv` needs, for a faster start; all of it for `help agent`. */
export const makeProgram = (argv: readonly string[]) => buildProgram(argv, addAnyCommand);
