/** The checks of `shoal doctor` that need no running agent. */

import { join } from 'node:path';
import { type AgentConfig, ConfigError, loadConfig } from '../../../../agent/host/config.js';
import { lockHolder } from '../../../../agent/host/data-dir.js';
import { measureDisk } from '../../../../agent/host/disk.js';
import { Engine } from '../../../../agent/host/engine.js';
import { ownAddresses } from '../../../../agent/host/interfaces.js';
import { PreflightError, preflight } from '../../../../agent/host/preflight.js';
import { STATE_FILE, StateFile } from '../../../../agent/host/state-file.js';
import { DamagedFileError } from '../../../../base/damaged-file.js';
import { errorMessage } from '../../../../base/error.js';
import { silentLogger } from '../../../../base/logger.js';
import { loadIdentity, savedDataPathPort } from '../../../../control/index.js';
import { checkApiCertificate, checkIdentity } from '../../problems/node/certificates.js';
import {
  diskFindings,
  engineFindings,
  type Finding,
  failure,
  textAndRemedy,
  warning,
} from '../index.js';
import { duplicateAddresses, takenPorts } from './host-network.js';

const DATA_PORT_DEFAULT = 4789;
const CONTROL_PORT_DEFAULT = 2377;
const ADDRESSES_MAX = 16;

export type Checks = Readonly<Record<string, () => Finding[] | Promise<Finding[]>>>;

/** Runs the checks concurrently. One that throws becomes a finding. */
export async function runChecks(checks: Checks): Promise<Finding[]> {
  const results = Object.entries(checks).map(async ([name, check]) => {
    try {
      return await check();
    } catch (error) {
      const message = errorMessage(error);
      if (error instanceof PreflightError) return failure('requirement', ...textAndRemedy(message));
      if (error instanceof DamagedFileError)
        return failure(
          'damaged_file',
          message,
          "start the agent: 'shoal status' names the remedies",
        );
      if (error instanceof ConfigError)
        return failure('configuration', message, 'correct the configuration');
      return warning(
        'not_checked',
        `${name} not checked (${message})`,
        'remove that obstacle, and try again',
      );
    }
  });
  return (await Promise.all(results)).flat();
}

/** The agent looks only at the free space, and at the flushes of a manager's log. */
export const checkDisk = async ({ dataDir }: AgentConfig) =>
  diskFindings(await measureDisk(dataDir));

/**
 * Returns the checks for a host that is in no swarm at present. @param mayHoldPorts An agent may have opened its ports.
 */
export function idleChecks({ dataDir, gossipPort }: AgentConfig, mayHoldPorts: boolean): Checks {
  return {
    addresses: () => duplicateAddresses(ownAddresses().slice(0, ADDRESSES_MAX)),
    async ports() {
      const { swarm } = StateFile.load(join(dataDir, STATE_FILE));
      if (mayHoldPorts) return [];
      const control =
        swarm?.manager === false ? undefined : (swarm?.listen.port ?? CONTROL_PORT_DEFAULT);
      return takenPorts({
        data: (await savedDataPathPort(dataDir)) ?? DATA_PORT_DEFAULT,
        gossip: gossipPort,
        control,
      });
    },
    async certificates() {
      const identity = await loadIdentity(dataDir, { unwrap: undefined });
      return identity === undefined || 'locked' in identity
        ? []
        : checkIdentity(identity, Date.now());
    },
  };
}

/** Examines this host in the process of the command. @param flags The flags mean the same as the agent's. */
export function examineWithoutAgent(flags: Readonly<Record<string, unknown>>): Promise<Finding[]> {
  return runChecks({
    requirements() {
      preflight();
      return [];
    },
    async host() {
      const config = loadConfig(flags);
      const engine = await Engine.watch(config, silentLogger);
      engine?.close();
      const isRunning = lockHolder(config.dataDir) !== undefined;
      return runChecks({
        disk: () => checkDisk(config),
        engine: () => (engine === undefined ? [] : engineFindings(engine)),
        '--tls-cert': () => checkApiCertificate(config),
        ...idleChecks(config, isRunning),
      });
    },
  });
}
