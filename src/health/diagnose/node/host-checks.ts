/** The checks of `shoal doctor` that need no running agent. */

import { join } from 'node:path';
import { type AgentConfig, ConfigError, loadConfig } from '../../../agent/host/config.ts';
import { lockHolder } from '../../../agent/host/data-dir.ts';
import { Engine } from '../../../agent/host/engine.ts';
import { findEngineFault, noteMissingEngine } from '../../../agent/host/engine-problems.ts';
import { ownAddresses } from '../../../agent/host/interfaces.ts';
import { preflight } from '../../../agent/host/preflight.ts';
import { STATE_FILE, StateFile } from '../../../agent/host/state-file.ts';
import { DamagedFileError } from '../../../base/damaged-file.ts';
import { errorMessage } from '../../../base/error.ts';
import { silentLogger } from '../../../base/logger.ts';
import { loadIdentity, savedDataPathPort } from '../../../control/index.ts';
import { PreflightError } from '../../../model/preflight-error.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { checkApiCertificate, checkIdentity } from '../../problems/node/certificates.ts';
import { diskProblems } from '../index.ts';
import { measureDisk } from './disk.ts';
import { duplicateAddresses, takenPorts, unusedUplinks } from './host-network.ts';

const DATA_PORT_DEFAULT = 4789;
const CONTROL_PORT_DEFAULT = 2377;
const ADDRESSES_MAX = 16;

export type Checks = Readonly<Record<string, () => DetectedProblem[] | Promise<DetectedProblem[]>>>;

/** Runs the checks concurrently. One that throws becomes a problem. */
export async function runChecks(checks: Checks): Promise<DetectedProblem[]> {
  const results = Object.entries(checks).map(async ([name, check]) => {
    try {
      return await check();
    } catch (error) {
      if (error instanceof PreflightError && error.problem) return error.problem;
      const fields = { check: name, error: errorMessage(error) };
      if (error instanceof DamagedFileError) return createProblem('damaged_file', fields);
      if (error instanceof ConfigError) return createProblem('configuration', fields);
      return createProblem('not_checked/error', fields);
    }
  });
  return (await Promise.all(results)).flat();
}

/** The agent looks only at the free space, and at the flushes of a manager's log. */
export const checkDisk = async ({ dataDir }: AgentConfig) =>
  diskProblems(await measureDisk(dataDir));

/** Returns the checks for a host that is in no swarm at present. @param mayHoldPorts An agent may have opened its ports. */
export function idleChecks({ dataDir, gossipPort }: AgentConfig, mayHoldPorts: boolean): Checks {
  return {
    addresses: () => duplicateAddresses(ownAddresses().slice(0, ADDRESSES_MAX)),
    async ports() {
      const { swarm } = new StateFile(join(dataDir, STATE_FILE));
      if (mayHoldPorts) return [];
      const control =
        swarm?.manager === false ? undefined : (swarm?.listen.port ?? CONTROL_PORT_DEFAULT);
      const data = (await savedDataPathPort(dataDir)) ?? DATA_PORT_DEFAULT;
      return takenPorts(data, gossipPort, control);
    },
    async certificates() {
      const identity = await loadIdentity(dataDir, { unwrap: undefined });
      if (identity === undefined || 'locked' in identity) return [];
      return checkIdentity(identity, Date.now());
    },
  };
}

/** Examines this host in the process of the command. @param flags The flags mean the same as the agent's. */
export function examineWithoutAgent(
  flags: Readonly<Record<string, unknown>>,
): Promise<DetectedProblem[]> {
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
        uplinks: () => unusedUplinks(config.uplinks),
        engine: () =>
          engine === undefined
            ? []
            : [...noteMissingEngine(engine), findEngineFault(engine) ?? []].flat(),
        '--tls-cert': () => checkApiCertificate(config),
        ...idleChecks(config, isRunning),
      });
    },
  });
}
