/** What the features add to the `shoal` command. Each module is loaded only when it is needed. */
import type { CommandModules } from '../cli/command-tree.js';
import type { DeployStep } from '../cli/stack/step.js';

/** These extend a command of `run-common.js`. */
export const COMMON_FEATURE_COMMANDS: CommandModules = {
  service: async () => (await import('./jobs/cli.js')).addJobRunCommand,
};

export const FEATURE_COMMANDS: CommandModules = {
  https: async () => (await import('./https/cli/command.js')).addHttpsCommands,
  image: async () => (await import('./images/cli/command.js')).addImageCommands,
  volume: async () => (await import('./volumes/cli/command.js')).addVolumeCommands,
  alert: async () => (await import('./alerts/cli/command.js')).addAlertCommands,
  backup: async () => (await import('./backup/cli/command.js')).addBackupCommands,
  address: async () => (await import('./floating/cli.js')).addAddressCommands,
  policy: async () => (await import('./policy/cli/command.js')).addPolicyCommands,
};

const DEPLOY_STEPS: readonly (() => Promise<DeployStep>)[] = [
  async () => (await import('./fleets/cli/stack-step.js')).fleetsStep,
  async () => (await import('./https/cli/stack-routes.js')).routesStep,
  async () => (await import('./images/cli/stack-step.js')).buildsStep,
];

export const loadDeploySteps = () => Promise.all(DEPLOY_STEPS.map((load) => load()));
