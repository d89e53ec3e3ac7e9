import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { deleteLink, EgressBridge, stopAcceptingReplies } from '../dataplane/io/index.js';
import { removeKernelPath } from '../dataplane/kernel/index.js';
import { type Runtime, UserContainers } from '../runtime/index.js';
import type { AgentConfig } from './host/config.js';
import { lockDataDir } from './host/data-dir.js';
import { Engine } from './host/engine.js';
import { AGENT_ID_FILE, readFacts } from './host/facts.js';
import { INGRESS_IFNAME } from './host/interfaces.js';
import { openLog } from './host/log.js';
import { stopAgent } from './host/replace.js';
import { type SavedAttachment, StateFile } from './host/state-file.js';
import { identityOf, netnsOf } from './network/attachment.js';
import { endProxies } from './network/proxy/processes.js';
import { ENGINE_FILES, Runtimes } from './tasks/runtimes.js';

/** Docker's default. */
const TASK_GRACE_MS = 10_000;

/**
 * Stops the agent and removes everything that outlives it on purpose. The node stays a member of its swarm: a later start
 * is like one after a reboot.
 *
 * @returns False if no agent has used the data directory. Interfaces may belong to another agent then, and stay.
 */
export async function cleanUpHost(config: AgentConfig, graceMs = TASK_GRACE_MS): Promise<boolean> {
  const { dataDir } = config;
  if (!existsSync(join(dataDir, AGENT_ID_FILE))) return false;
  await stopAgent(dataDir);
  const unlock = lockDataDir(dataDir);
  try {
    await removeWorkloads(config, graceMs).finally(() => endProxies(dataDir));
    await removeNetworking(StateFile.load(join(dataDir, 'agent.json')).attachments);
  } finally {
    unlock();
  }
  return true;
}

async function removeWorkloads(config: AgentConfig, graceMs: number): Promise<void> {
  const log = openLog({ ...config, logLevel: 'warn', logFile: undefined });
  const facts = readFacts(config);
  const engine = await Engine.watch(config, log);
  const runtimes = await Runtimes.open(config, facts, engine, undefined, log);
  try {
    await Promise.all(
      runtimes.all
        .filter(({ kind }) => runtimes.kinds.includes(kind))
        .map((runtime) => removeTasks(runtime, graceMs)),
    );
    if (engine?.isAway === false) await stopSandboxes(engine, facts.id);
  } finally {
    await runtimes.close();
    engine?.close();
  }
  const secrets = join(ENGINE_FILES, facts.id);
  // A mount point only where /run is not a tmpfs.
  spawnSync('umount', [secrets]);
  rmSync(secrets, { recursive: true, force: true });
}

async function removeTasks(runtime: Runtime, graceMs: number): Promise<void> {
  const removals = (await runtime.list()).map(async ({ id }) => {
    await runtime.stop(id, { graceMs });
    await runtime.remove(id);
  });
  await Promise.all(removals);
}

/** Containers of `docker run` are the user's and stay; the processes that hold their overlay networks end. */
async function stopSandboxes(engine: Engine, owner: string): Promise<void> {
  const containers = new UserContainers(
    { socketPath: () => engine.socketPath, owner },
    { onConnected: () => {}, onEvent: () => {} },
  );
  try {
    for (const name of await containers.sandboxes()) await containers.stopSandbox(name);
  } finally {
    containers.close();
  }
}

async function removeNetworking(attachments: readonly SavedAttachment[]): Promise<void> {
  for (const { target, ifname } of attachments.filter(hasNamespace))
    await deleteLink(netnsOf(target), ifname);
  await stopAcceptingReplies(INGRESS_IFNAME);
  await deleteLink(undefined, INGRESS_IFNAME);
  await new EgressBridge().remove();
  await removeKernelPath();
}

/** False also if its path or pid belongs to another namespace by now. */
function hasNamespace({ target, netnsId }: SavedAttachment): boolean {
  try {
    return identityOf(netnsOf(target)) === netnsId;
  } catch {
    return false;
  }
}
