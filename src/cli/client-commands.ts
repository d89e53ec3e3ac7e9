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
  image: async () => (await import('./image/command.js')).addImageCommands,
  'secret config': async () => (await import('./blobs.js')).addBlobCommands,
  volume: async () => (await import('./volume/command.js')).addVolumeCommands,
  import: async () => (await import('./import/command.js')).addImportCommand,
  status: async () => (await import('./status/command.js')).addStatusCommand,
  top: async () => (await import('./top/command.js')).addTopCommand,
  report: async () => (await import('./report/command.js')).addReportCommand,
  ui: async () => (await import('./ui.js')).addUiCommand,
  reload: async () => (await import('./reload.js')).addReloadCommand,
  flows: async () => (await import('./flows.js')).addFlowsCommand,
  address: async () => (await import('./address.js')).addAddressCommands,
  https: async () => (await import('./https.js')).addHttpsCommands,
  policy: async () => (await import('./policy/command.js')).addPolicyCommands,
  host: async () => (await import('./host.js')).addHostCommands,
  'doctor trace capture': async () => (await import('./diagnose/command.js')).addDiagnoseCommands,
  history: async () => (await import('./history.js')).addHistoryCommand,
  snapshot: async () => (await import('./snapshot.js')).addSnapshotCommands,
  recover: async () => (await import('./recover.js')).addRecoverCommand,
  certificate: async () => (await import('./certificate.js')).addCertificateCommand,
  'install uninstall shutdown': async () => (await import('./install.js')).addInstallCommands,
  'dial-stdio': async () => (await import('./remote/dial-stdio.js')).addDialStdioCommand,
  plugin: async () => (await import('./plugin.js')).addPluginCommands,
  completion: async () => (await import('./completion/scripts.js')).addCompletionCommand,
  fault: async () => (await import('./fault.js')).addFaultCommands,
  gameday: async () => (await import('./gameday/command.js')).addGamedayCommand,
  lab: async () => (await import('./lab/command.js')).addLabCommands,
  bench: async () => (await import('./bench/command.js')).addBenchCommands,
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
