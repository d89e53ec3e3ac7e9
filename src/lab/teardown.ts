import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { commandLineOf } from '../base/io/processes.ts';
import { LAB_RUN_ROOT, labRunDir, SERVICE_RUN_DIR } from '../base/io/run-directory.ts';
import { FILE_REMOVERS } from '../features/files.ts';
import {
  AGENT_ARGUMENTS,
  endTasks,
  findAgents,
  identifyingArguments,
  withCurrentAgent,
} from './agent.ts';
import { removeUnusedCgroup } from './cgroups.ts';
import { findStorage, removeLabDir } from './directory.ts';
import { LabEngine } from './engine.ts';
import { endCommands } from './exec.ts';
import { disconnectInternet } from './internet.ts';
import { endProcess, recordProcess } from './process.ts';
import { endLabNamespace, findOwnerUid, isInLabNamespace } from './rootless/namespace.ts';
import { removeSocketDir, socketDirOf } from './rootless/socket-directory.ts';
import { removeRunDirs, removeUnusedMounts } from './run-directories.ts';
import {
  engineDirOf,
  type LabNode,
  labStateError,
  planNode,
  readState,
  stateFileOf,
} from './state.ts';
import { netnsNames } from './tools.ts';
import { unmountVolumeDisks } from './volume-disks.ts';
import { pidsIn, removeWire } from './wire.ts';

/**
 * Removes the processes, namespaces, mounts and files of a lab. Processes that the user has put into its namespaces
 * without `lab exec` keep running, unless the lab is rootless.
 * The state file goes last, so an interrupted call can be repeated.
 */
export async function tearDown(dir: string, prefix: string): Promise<void> {
  const namespaces = netnsNames(`${prefix}-`);
  if (namespaces.length > 0 && process.getuid?.() !== 0)
    throw labStateError('only root can remove this lab: run as root');
  const state = readState(dir);
  // Without its state file, a lab's nodes are known only by their namespaces.
  const nodes =
    state?.nodes ??
    namespaces.flatMap((name) => {
      const number = /^-node(\d+)$/.exec(name.slice(prefix.length))?.[1];
      return number === undefined
        ? []
        : planNode(findStorage(dir, prefix), prefix, Number(number) - 1, false);
    });
  await endCommands(dir, namespaces);
  // All agents stop first: a manager would replace the tasks that end on other nodes.
  await Promise.all(nodes.map((node) => endAgents(node, namespaces.includes(node.netns))));
  await Promise.all(nodes.map(unmountVolumeDisks));
  await Promise.all(
    nodes.flatMap((node) => [
      endTasks(node.dataDir),
      new LabEngine({ dir: engineDirOf(node) }).remove(),
      disconnectInternet(node.dataDir),
    ]),
  );
  await removeWire(prefix);
  if (isInLabNamespace(prefix)) await endLabNamespace(prefix);
  const ownerUid = findOwnerUid(prefix) ?? state?.ownerUid;
  if (ownerUid !== undefined) removeSocketDir(socketDirOf(prefix, ownerUid));
  for (const node of nodes) {
    rmSync(node.dataDir, { recursive: true, force: true });
    for (const remove of FILE_REMOVERS) remove(node.dataDir);
  }
  removeRunDirs([join(LAB_RUN_ROOT, prefix), ...nodes.map(({ dataDir }) => labRunDir(dataDir))]);
  removeUnusedMounts();
  if (nodes.length > 0 && ![LAB_RUN_ROOT, SERVICE_RUN_DIR].some((path) => existsSync(path)))
    removeUnusedCgroup((await import('../runtime/index.ts')).CGROUP_PARENT);
  rmSync(stateFileOf(dir), { force: true });
  removeLabDir(dir, prefix, state?.createdParent);
}

/** Also stops agents that a crash has left unrecorded, and the fault injector, which outlives its agent. */
async function endAgents(node: LabNode, hasNamespace: boolean): Promise<void> {
  const { agent } = withCurrentAgent(node);
  if (agent !== undefined) await endProcess(agent, AGENT_ARGUMENTS);
  if (!hasNamespace) return;
  for (const record of await findAgents(node)) await endProcess(record, identifyingArguments(node));
  for (const pid of await pidsIn(node.netns)) {
    const record = commandLineOf(pid)[1]?.endsWith('/fault-injector.js') && recordProcess(pid);
    if (record) await endProcess(record, []);
  }
}
