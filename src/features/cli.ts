/** What the features add to the `shoal` command. Each module is loaded only when it is needed. */
import type { CommandModules } from '../cli/command-tree.ts';
import type { DeployStep } from '../cli/stack/step.ts';

/** These extend a command of `run-common.js`. */
export const COMMON_FEATURE_COMMANDS: CommandModules = {
  service: async () => (await import('./jobs/cli.ts')).addJobRunCommand,
};

export const FEATURE_COMMANDS: CommandModules = {
  https: async () => (await import('./https/cli/command.ts')).addHttpsCommands,
  image: async () => (await import('./images/cli/command.ts')).addImageCommands,
  volume: async () => (await import('./volumes/cli/command.ts')).addVolumeCommands,
  alert: async () => (await import('./alerts/cli/command.ts')).addAlertCommands,
  backup: async () => (await import('./backup/cli/command.ts')).addBackupCommands,
  address: async () => (await import('./floating/cli.ts')).addAddressCommands,
  flows: async () => (await import('./policy/cli/flows-command.ts')).addFlowsCommand,
  policy: async () => (await import('./policy/cli/command.ts')).addPolicyCommands,
};

const DEPLOY_STEPS: readonly (() => Promise<DeployStep>)[] = [
  async () => (await import('./fleets/cli/stack-step.ts')).fleetsStep,
  async () => (await import('./https/cli/stack-routes.ts')).routesStep,
  async () => (await import('./images/cli/stack-step.ts')).buildsStep,
];

export const loadDeploySteps = () => Promise.all(DEPLOY_STEPS.map((load) => load()));

export const loadWaitForNames = async () =>
  (await import('./https/cli/wait-for-names.ts')).waitForNames;

export const loadFleets = () => import('./fleets/cli/index.ts');
