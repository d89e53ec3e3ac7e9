import type { Command } from 'commander';
import { addBenchCommands } from './bench/command.js';
import { addCertificateCommand } from './certificate.js';
import { SwarmApi } from './client/swarm-api.js';
import { addDiagnoseCommands } from './diagnose/command.js';
import { addFaultCommands } from './fault.js';
import { clientOf, SOCKET_FLAG } from './flags.js';
import { addFlowCommands } from './flows.js';
import { addGamedayCommand } from './gameday/command.js';
import { addHelloCommand } from './hello/command.js';
import { addHistoryCommand } from './history.js';
import { addHostCommands } from './host.js';
import { addImportCommand } from './import/command.js';
import { addInstallCommands } from './install.js';
import { addLabCommands } from './lab/command.js';
import { addNetworkCommands } from './network.js';
import { addNodeCommands } from './node.js';
import { formatValue, printJson } from './output.js';
import { addPluginCommands } from './plugin.js';
import { addRecoverCommand } from './recover.js';
import { addReloadCommand } from './reload.js';
import { addRunCommand } from './run/command.js';
import { addServiceCommands } from './service/command.js';
import { addSnapshotCommands } from './snapshot.js';
import { addStackCommands } from './stack/command.js';
import { addSwarmCommands } from './swarm.js';
import { addUiCommand } from './ui.js';

/** All commands except `agent` and `version`. */
export function addClientCommands(program: Command, setExitCode: (code: number) => void): void {
  addNetworkCommands(program);
  addSwarmCommands(program);
  addNodeCommands(program);
  addRunCommand(program, setExitCode);
  addServiceCommands(program);
  addHelloCommand(program);
  addStackCommands(program);
  addImportCommand(program);
  addStatusCommand(program);
  addUiCommand(program);
  addReloadCommand(program, setExitCode);
  addFlowCommands(program);
  addHostCommands(program, setExitCode);
  addDiagnoseCommands(program, setExitCode);
  addHistoryCommand(program);
  addSnapshotCommands(program);
  addRecoverCommand(program);
  addCertificateCommand(program);
  addInstallCommands(program);
  addPluginCommands(program);
  addFaultCommands(program);
  addGamedayCommand(program, setExitCode);
  addLabCommands(program, setExitCode);
  addBenchCommands(program, setExitCode);
}

function addStatusCommand(program: Command): void {
  program
    .command('status')
    .description("Show the status of this host's agent")
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .addHelpText('after', '\nExamples:\n  shoal status\n  shoal status --json')
    .action(async (flags: { readonly json?: boolean; readonly socket?: string }) => {
      const status = await new SwarmApi(clientOf(flags)).status();
      if (flags.json) printJson(status);
      else console.log(formatValue(status));
    });
}
