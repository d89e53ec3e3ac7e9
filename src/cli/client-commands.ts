import { COMMON_FEATURE_COMMANDS, FEATURE_COMMANDS } from '../features/cli.js';
import type { CommandModules, ShoalCommand } from './command-tree.js';

/** `run-common.js` has only these commands. `main.ts` names them too. */
const COMMON_MODULES: CommandModules = {
  network: async () => (await import('./network.js')).addNetworkCommands,
  swarm: async () => (await import('./swarm.js')).addSwarmCommands,
  service: async () => (await import('./service/command.js')).addServiceCommands,
  'secret config': async () => (await import('./blobs.js')).addBlobCommands,
  // Every command from a laptop starts this one on the node.
  'dial-stdio': async () => (await import('./remote/dial-stdio.js')).addDialStdioCommand,
};

/** All other commands except `agent`, `version` and those of the features. */
const MODULES: CommandModules = {
  node: async () => (await import('./node.js')).addNodeCommands,
  run: async () => (await import('./run/command.js')).addRunCommand,
  'port-forward': async () => (await import('./port-forward/command.js')).addPortForwardCommand,
  hello: async () => (await import('./hello/command.js')).addHelloCommand,
  stack: async () => (await import('./stack/command.js')).addStackCommands,
  import: async () => (await import('../tools/import/command.js')).addImportCommand,
  status: async () => (await import('../tools/health/status/command.js')).addStatusCommand,
  top: async () => (await import('../tools/health/top/command.js')).addTopCommand,
  report: async () => (await import('../tools/health/report/command.js')).addReportCommand,
  ui: async () => (await import('../tools/page/cli.js')).addUiCommand,
  reload: async () => (await import('./reload.js')).addReloadCommand,
  flows: async () => (await import('./flows.js')).addFlowsCommand,
  host: async () => (await import('./host.js')).addHostCommands,
  'doctor trace capture': async () =>
    (await import('../tools/health/diagnose/cli/command.js')).addDiagnoseCommands,
  history: async () => (await import('./history.js')).addHistoryCommand,
  snapshot: async () => (await import('./snapshot.js')).addSnapshotCommands,
  recover: async () => (await import('./recover.js')).addRecoverCommand,
  'certificate access': async () => (await import('./access.js')).addAccessCommands,
  'install uninstall shutdown': async () => (await import('./install.js')).addInstallCommands,
  plugin: async () => (await import('./plugin.js')).addPluginCommands,
  completion: async () => (await import('./completion/scripts.js')).addCompletionCommand,
  fault: async () => (await import('../tools/faults/cli.js')).addFaultCommands,
  gameday: async () => (await import('../tools/faults/gameday/command.js')).addGamedayCommand,
  lab: async () => (await import('../tools/lab/command.js')).addLabCommands,
  bench: async () => (await import('../tools/bench/cli/command.js')).addBenchCommands,
};

type Loader = CommandModules[string];

function findModules(tables: readonly CommandModules[], name: string): Loader[] {
  const rows = tables.flatMap((table) => Object.entries(table));
  return rows.filter(([names]) => names.split(' ').includes(name)).map(([, load]) => load);
}

async function addModules(program: ShoalCommand, loaders: readonly Loader[]): Promise<void> {
  for (const add of await Promise.all(loaders.map((load) => load()))) add(program);
}

/** Loads only the modules of the command `name`, for a faster start. Another word loads all modules. */
export function addClientCommands(program: ShoalCommand, name = ''): Promise<void> {
  const tables = [COMMON_MODULES, MODULES, COMMON_FEATURE_COMMANDS, FEATURE_COMMANDS];
  const named = findModules(tables, name);
  return addModules(program, named.length > 0 ? named : tables.flatMap(Object.values));
}

export const addCommonCommands = (program: ShoalCommand, name: string): Promise<void> =>
  addModules(program, findModules([COMMON_MODULES, COMMON_FEATURE_COMMANDS], name));
