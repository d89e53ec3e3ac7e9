import type { Command } from 'commander';

type AddCommands = (program: Command, setExitCode: (code: number) => void) => void;

/** Each key lists the commands that its module adds. These are all commands except `agent` and `version`. */
const MODULES: Readonly<Record<string, () => Promise<AddCommands>>> = {
  network: async () => (await import('./network.js')).addNetworkCommands,
  swarm: async () => (await import('./swarm.js')).addSwarmCommands,
  node: async () => (await import('./node.js')).addNodeCommands,
  run: async () => (await import('./run/command.js')).addRunCommand,
  service: async () => (await import('./service/command.js')).addServiceCommands,
  'port-forward': async () => (await import('./port-forward/command.js')).addPortForwardCommand,
  hello: async () => (await import('./hello/command.js')).addHelloCommand,
  stack: async () => (await import('./stack/command.js')).addStackCommands,
  image: async () => (await import('../features/images/cli/command.js')).addImageCommands,
  'secret config': async () => (await import('./blobs.js')).addBlobCommands,
  volume: async () => (await import('../features/volumes/cli/command.js')).addVolumeCommands,
  import: async () => (await import('../tools/import/command.js')).addImportCommand,
  status: async () => (await import('../tools/health/status/command.js')).addStatusCommand,
  top: async () => (await import('../tools/health/top/command.js')).addTopCommand,
  report: async () => (await import('../tools/health/report/command.js')).addReportCommand,
  ui: async () => (await import('../tools/page/cli.js')).addUiCommand,
  reload: async () => (await import('./reload.js')).addReloadCommand,
  flows: async () => (await import('./flows.js')).addFlowsCommand,
  address: async () => (await import('../features/floating/cli.js')).addAddressCommands,
  https: async () => (await import('../features/https/cli/command.js')).addHttpsCommands,
  policy: async () => (await import('../features/policy/cli/command.js')).addPolicyCommands,
  host: async () => (await import('./host.js')).addHostCommands,
  'doctor trace capture': async () =>
    (await import('../tools/health/diagnose/cli/command.js')).addDiagnoseCommands,
  history: async () => (await import('./history.js')).addHistoryCommand,
  snapshot: async () => (await import('./snapshot.js')).addSnapshotCommands,
  recover: async () => (await import('./recover.js')).addRecoverCommand,
  certificate: async () => (await import('./certificate.js')).addCertificateCommand,
  'install uninstall shutdown': async () => (await import('./install.js')).addInstallCommands,
  'dial-stdio': async () => (await import('./remote/dial-stdio.js')).addDialStdioCommand,
  plugin: async () => (await import('./plugin.js')).addPluginCommands,
  completion: async () => (await import('./completion/scripts.js')).addCompletionCommand,
  fault: async () => (await import('../tools/faults/cli.js')).addFaultCommands,
  gameday: async () => (await import('../tools/faults/gameday/command.js')).addGamedayCommand,
  lab: async () => (await import('../tools/lab/command.js')).addLabCommands,
  bench: async () => (await import('../tools/bench/cli/command.js')).addBenchCommands,
};

/** Loads only the module of the command `name`, for a faster start. Another word loads all modules. */
export async function addClientCommands(
  program: Command,
  setExitCode: (code: number) => void,
  name = '',
): Promise<void> {
  const all = Object.entries(MODULES);
  const named = all.filter(([names]) => names.split(' ').includes(name));
  const modules = await Promise.all((named.length > 0 ? named : all).map(([, load]) => load()));
  for (const add of modules) add(program, setExitCode);
}
