import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { removeStaleSocket } from '../api/index.ts';
import { defer } from '../base/defer.ts';
import { errorMessage } from '../base/error.ts';
import { findRunDir } from '../base/io/run-directory.ts';
import { unmountSharedTmpfs } from '../base/io/tmpfs-directory.ts';
import { silentLogger } from '../base/logger.ts';
import { savedKeptVolumes, savedTasks } from '../control/index.ts';
import { endProxies } from '../data-process/processes.ts';
import { HostState } from '../dataplane/host/index.ts';
import { removeUnrecordedState } from '../migrate/host.ts';
import { FAULT_SOCKET } from '../model/fault-names.ts';
import { isHostImage } from '../model/host-image.ts';
import { isBuiltImage } from '../model/images.ts';
import { limitGrace } from '../model/lasting-data.ts';
import type { TaskId } from '../model/swarm-model.ts';
import {
  EngineImages,
  findGrace,
  KEEPER_LABEL,
  OWNER_LABEL,
  type Runtime,
  SANDBOX_IMAGE,
  stopForShutdown,
  UserContainers,
} from '../runtime/index.ts';
import type { AgentConfig } from './host/config.ts';
import { lockDataDir } from './host/data-dir.ts';
import { Engine } from './host/engine.ts';
import { AGENT_ID_FILE, readFacts } from './host/facts.ts';
import { NAMES_FOLDER } from './host/locations.ts';
import { type Log, openLog } from './host/log.ts';
import { stopAgent } from './host/replace.ts';
import { STATE_FILE, StateFile } from './host/state-file.ts';
import { removeNetworking, removeTasks, TASK_GRACE_MS_MAX } from './swarm/leftovers.ts';
import { type NodeFeature, removeFeatureFiles } from './swarm/node-feature.ts';
import { taskJournalPath } from './tasks/node-tasks.ts';
import { engineFilesOf } from './tasks/runtimes.ts';
import { withRuntimes } from './tasks/with-runtimes.ts';

/**
 * Stops the agent and removes everything that outlives it on purpose. The node stays a member of its swarm: a later start
 * is like one after a reboot.
 *
 * @returns One sentence for each thing that is left. `undefined` if no agent has used the data directory: interfaces may
 *   belong to another agent then, and stay.
 */
export function cleanUpHost(
  config: AgentConfig,
  features: readonly NodeFeature[],
  graceMsMax = TASK_GRACE_MS_MAX,
): Promise<readonly string[] | undefined> {
  const { dataDir } = config;
  return takeOver(dataDir, async () => {
    const left = await removeWorkloads(config, features, graceMsMax).finally(() =>
      endProxies(dataDir),
    );
    const { attachments } = new StateFile(join(dataDir, STATE_FILE));
    // No agent of this version may have started yet.
    await removeUnrecordedState();
    await removeNetworking(attachments, new HostState(dataDir, openWarnings(config)));
    // An agent that was killed has left its socket. One on which another process listens stays.
    await removeStaleSocket(config.socket).catch(() => {});
    return left;
  });
}

/**
 * Removes the images that have Shoal's own tags. The managers store built images, but a member's copy of a registry's
 * image may be the swarm's last, and stays.
 *
 * @returns One sentence for each failure.
 */
export async function removeImages(config: AgentConfig): Promise<readonly string[]> {
  const engine = await Engine.watch(config, silentLogger);
  if (engine === undefined) return [];
  const images = new EngineImages(() => engine.socketPath);
  const failures: string[] = [];
  const note = (error: unknown) =>
    failures.push(`an image was not removed: ${errorMessage(error)}: see 'docker image ls'`);
  try {
    if (engine.isUnreachable) return [];
    if (await images.find(SANDBOX_IMAGE)) await images.untag(SANDBOX_IMAGE).catch(note);
    const isMember = new StateFile(join(config.dataDir, STATE_FILE)).swarm !== undefined;
    for (const tag of await images.listLocalTags())
      if (!isMember || isBuiltImage(tag)) await images.untag(tag).catch(note);
  } catch (error) {
    note(error);
  } finally {
    images.close();
    engine.close();
  }
  return failures;
}

/** Ends every process for which a shutdown would wait. Files and logs of tasks stay, for their restart after the boot. */
export async function shutDownHost(config: AgentConfig): Promise<void> {
  const { dataDir } = config;
  const stopTasks = async (runtimes: readonly Runtime[], log: Log) => {
    const tasks = await assignedTasks(dataDir);
    await stopForShutdown({ runtimes, tasks, log, journalPath: taskJournalPath(dataDir) });
    await Promise.all(runtimes.map((runtime) => runtime.release?.()));
  };
  await takeOver(dataDir, async () => {
    endFaults(dataDir);
    // The proxy comes last: it resolves names for the tasks.
    await stopWorkloads(config, stopTasks).finally(() => endProxies(dataDir));
  });
}

const openWarnings = (config: AgentConfig) =>
  openLog({ ...config, logLevel: 'warn', logFile: undefined });

/** An unreadable file must not keep tasks from being stopped. */
const assignedTasks = (dataDir: string) => savedTasks(dataDir).catch(() => []);

/** The injector exits when its socket is gone. */
export function endFaults(dataDir: string): void {
  rmSync(join(dataDir, FAULT_SOCKET), { force: true });
}

/** Stops the agent, and keeps others from starting during `work`. Does nothing if no agent has used the directory. */
async function takeOver<Result>(
  dataDir: string,
  work: () => Promise<Result>,
): Promise<Result | undefined> {
  if (!existsSync(join(dataDir, AGENT_ID_FILE))) return undefined;
  await stopAgent(dataDir);
  using _lock = lockDataDir(dataDir);
  return await work();
}

/**
 * Calls `work` with the runtimes that respond, and then stops the sandboxes of `docker run`.
 *
 * @returns Whether the container engine responded.
 */
function stopWorkloads(
  config: AgentConfig,
  work: (runtimes: readonly Runtime[], log: Log) => Promise<unknown>,
): Promise<boolean> {
  const log = openWarnings(config);
  return withRuntimes(config, log, async (runtimes, engine) => {
    await work(runtimes, log);
    if (engine !== undefined) await stopSandboxes(engine, readFacts(config).id, config.dataDir);
  });
}

/** @returns A description of each thing that could not be removed. */
async function removeWorkloads(
  config: AgentConfig,
  features: readonly NodeFeature[],
  graceMsMax: number,
): Promise<readonly string[]> {
  const tasks = await assignedTasks(config.dataDir);
  const graceOf = (id: TaskId) => limitGrace(findGrace(tasks, id), graceMsMax);
  const hasEngine = await stopWorkloads(config, (runtimes) =>
    Promise.all(runtimes.map((runtime) => removeTasks(runtime, graceOf))),
  );
  const { id } = readFacts(config);
  const secrets = engineFilesOf(config.dataDir, id);
  // A mount point only where /run is not a tmpfs.
  spawnSync('umount', [secrets]);
  rmSync(secrets, { recursive: true, force: true });
  removeFeatureFiles(features, config.dataDir);
  unmountSharedTmpfs(findRunDir(config.dataDir));
  if (hasEngine) return [];
  // A pinned volume has a keeper, which the engine restarts, even while its replica is stopped.
  const kept = await savedKeptVolumes(config.dataDir).catch(() => []);
  if (kept.length === 0 && tasks.every(({ spec }) => isHostImage(spec.container.image))) return [];
  // Two label filters of one command must both match, so each label needs its own command.
  const list = [OWNER_LABEL, KEEPER_LABEL].map(
    (label) => `docker ps -aq --filter label=${label}=${id}`,
  );
  return [
    `the container engine does not respond, so task containers are left behind: start it, then run: docker rm -f $(${list.join('; ')})`,
  ];
}

/** Containers of `docker run` are the user's and stay; the processes that hold their overlay networks end. */
async function stopSandboxes(engine: Engine, owner: string, dataDir: string): Promise<void> {
  const containers = new UserContainers(
    { socketPath: () => engine.socketPath, owner, namesDir: join(dataDir, NAMES_FOLDER) },
    { onConnected: () => {}, onEvent: () => {} },
  );
  using _connection = defer(() => containers.close());
  for (const name of await containers.sandboxes()) await containers.stopSandbox(name);
}
