/**
 * Brings a node's data directory and its host up to date, before the agent opens either.
 *
 * A node of the previous release only has its files converted: its tasks run on, and its data process hands over. An
 * outdated node has no handover. It is stopped as for a reboot, and the agent then starts its tasks again.
 *
 * A crash at any point is harmless. Each step can be repeated, the verdict is saved before the first of them destroys
 * its evidence, and no task starts until the last has ended. So each task restarts once.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../agent/host/config.ts';
import type { Log } from '../agent/host/log.ts';
import { STATE_FILE, StateFile } from '../agent/host/state-file.ts';
import { withRuntimes } from '../agent/tasks/with-runtimes.ts';
import { attempt } from '../base/attempt.ts';
import { SERVICE_RUN_DIR } from '../base/io/run-directory.ts';
import { endProxies } from '../data-process/processes.ts';
import { FAULT_SOCKET } from '../model/fault-names.ts';
import { generationOf, PROTOCOL_VERSION } from '../model/protocol-version.ts';
import { removeOutdatedNetworking } from './host.ts';
import { convertNodeFiles } from './node-files.ts';
import { expireOriginals } from './node-originals.ts';
import { suspendTasks } from './node-tasks.ts';
import { inferProtocolVersion, readProtocolVersion, saveProtocolVersion } from './node-version.ts';

/** The caller holds the lock of the data directory. @throws PreflightError, or the error of a failed write. */
export async function migrateNode(config: AgentConfig, log: Log): Promise<void> {
  const { dataDir } = config;
  expireOriginals(dataDir, Date.now());
  const saved = readProtocolVersion(dataDir);
  if (saved === PROTOCOL_VERSION) return;
  // This rejects a corrupt file before anything has changed.
  const state = new StateFile(join(dataDir, STATE_FILE));
  if (state.swarm !== undefined) {
    const featureLevel = saved ?? (await inferProtocolVersion(dataDir, state.swarm, log));
    if (generationOf({ featureLevel }) === 'outdated') {
      log.warn({}, 'upgrading from a release without a live handover: tasks restart once');
      saveProtocolVersion(dataDir, featureLevel);
      await stopOutdatedNode(config, state, log);
      convertNodeFiles(dataDir, config.uplinks);
      return saveProtocolVersion(dataDir, PROTOCOL_VERSION);
    }
    convertNodeFiles(dataDir, config.uplinks);
  }
  // A full disk must not keep the agent from starting. The next one reaches the same verdict.
  attempt(() => saveProtocolVersion(dataDir, PROTOCOL_VERSION));
}

/** Leaves volumes, containers and logs alone, and does not stop the containers of `docker run` or virtual machines. */
async function stopOutdatedNode(config: AgentConfig, state: StateFile, log: Log): Promise<void> {
  const { dataDir } = config;
  // The fault injector exits when its socket is gone.
  rmSync(join(dataDir, FAULT_SOCKET), { force: true });
  // The data process ends after the tasks, which may need their networks and names to shut down cleanly.
  await withRuntimes(config, log, (runtimes) => suspendTasks(dataDir, runtimes, log));
  await endProxies(dataDir);
  // The first releases used the service's runtime directory in a lab too.
  await endProxies(dataDir, SERVICE_RUN_DIR);
  await removeOutdatedNetworking(dataDir, state.attachments, log);
  // These records would announce the removed interfaces, in their old format.
  rmSync(join(dataDir, 'endpoints'), { recursive: true, force: true });
}
