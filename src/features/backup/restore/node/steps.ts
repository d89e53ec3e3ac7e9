/** The steps of a restore on the node that receives the data. */

import { createReadStream, existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../../base/error.ts';
import type { TaskId } from '../../../../model/swarm-model.ts';
import { RESTORE_RESPONSE_FIELDS } from '../../../../previous/feature-fields.ts';
import { openEngineStore, openHostStore } from '../../../volumes/storage/stores.ts';
import { locateSource } from '../../node/locate-source.ts';
import { bindMounted, whileMounted } from '../../node/mounted-volumes.ts';
import { runInTask } from '../../node/task-command.ts';
import { isListening } from '../../node/task-ports.ts';
import { Repository } from '../../restic/repository.ts';
import { withRelay } from '../../transit/relay.ts';
import { listDataNames } from '../core/data-users.ts';
import { isBind } from '../core/staging.ts';
import type { ResolveRequest, StepRequest } from '../wire/requests.ts';
import { findAliases, isOwnTask, watchUsers } from './data-users.ts';
import { locateFence, writeFences } from './fences.ts';
import { awaitIdle, awaitPort, isTaskBusy } from './idle.ts';
import { locateJournal, requireRevertible, resolveJournal } from './journal.ts';
import { renames, Switch } from './switch.ts';
import { type Extractor, Workspace } from './workspace.ts';

/** The last switch of each replica, until its attempt is discarded. */
const switches = new Map<string, Switch>();

function openStore({ config, engine }: AgentParts, runtime: StepRequest['runtime']) {
  const store =
    runtime === 'host'
      ? openHostStore(join(config.dataDir, 'host'))
      : engine && bindMounted(openEngineStore(engine));
  if (store !== undefined) return store;
  throw new Error('the node has no container engine: choose another with --node');
}

/** Applies the decision of a group's switch. It can be repeated, and does nothing for an attempt that holds no fence. */
export async function resolveSwitch(
  agent: AgentParts,
  { item, attempt, decision }: ResolveRequest,
): Promise<object> {
  const last = switches.get(item);
  const own = last?.attempt === attempt ? last : undefined;
  // Unlike the journal, the undo log in memory leaves no copy of the restored data.
  if (decision === 'abort') await own?.undo().catch(() => {});
  const journal = locateJournal(agent.config.dataDir, item);
  await renames.run(() =>
    resolveJournal(journal, attempt, decision, (runtime) => openStore(agent, runtime)),
  );
  own?.lift();
  if (own !== undefined) switches.delete(item);
  return {};
}

export const runStep = (agent: AgentParts, job: StepRequest, signal: AbortSignal) =>
  whileMounted(agent, job.isDrill ? [] : job.sources, () => runMounted(agent, job, signal));

async function runMounted(
  agent: AgentParts,
  job: StepRequest,
  signal: AbortSignal,
): Promise<object> {
  signal.throwIfAborted();
  const { config, node } = agent;
  const locate = (name: string) => locateFence(config.dataDir, job.runtime, name);
  const fences = listDataNames(job).map(locate);
  // A rebuild keeps a new node's tasks off the data until it is restored.
  if (job.step === 'expect') await writeFences(fences, job.attempt);
  if (job.step === 'expect' || job.step === 'query')
    return { wasFenced: fences.some((path) => existsSync(path)) };
  const store = openStore(agent, job.runtime);
  // A disk can also be unmounted during the download.
  if (!job.isDrill && (job.step === 'stage' || job.step === 'fence')) {
    const volumes = job.sources.every(({ source }) => isBind(source)) ? [] : await store.list();
    for (const { source } of job.sources)
      await locateSource(config, job.item, {
        source,
        volume: volumes.find(({ name }) => name === source),
      });
  }
  const workspace = new Workspace(store, job);
  const journal = locateJournal(config.dataDir, job.item);
  const last = switches.get(job.item);
  const own = last?.attempt === job.attempt ? last : undefined;
  const requireSwitch = () => {
    if (own !== undefined) return own;
    throw new Error('the agent has restarted, or another restore of this data has taken over');
  };
  const unrestored: string[] = [];
  const extract: Extractor = async (path, limited, names) => {
    const warnings = await withRelay(agent.nodes, job.access, (access) =>
      new Repository(agent, access, limited).extract(job, path, names),
    );
    for (const output of warnings) agent.log.warn({ output }, 'metadata not restored');
    unrestored.push(...warnings);
  };
  switch (job.step) {
    case 'stage':
      await workspace.stage(extract, signal);
      return { unrestored };
    case 'load': {
      const load = (file: string, limited: AbortSignal) => loadDump(agent, job, file, limited);
      return { dumpCopies: await workspace.load(load, signal) };
    }
    case 'settle':
      return { unfilled: await workspace.settle(job.dumpCopies ?? []), ...RESTORE_RESPONSE_FIELDS };
    case 'fence': {
      await workspace.checkReplaceable((id) => isOwnTask(node, id));
      await (job.reverts ? requireRevertible(journal, job.reverts) : workspace.listStaged());
      const aliases = await findAliases(node, workspace);
      const options = {
        attempt: job.attempt,
        fences,
        held: [...fences, ...aliases.map(locate)],
        workspace,
        journal,
        runtime: job.runtime,
        isDurable: job.isDurable === true,
        awaitUnused: watchUsers(node, { ...job, aliases }, workspace),
      };
      last?.lift();
      switches.set(job.item, new Switch(options));
      return { aliases, ...RESTORE_RESPONSE_FIELDS };
    }
    case 'install': {
      if (job.reverts)
        return requireSwitch()
          .hold(job.reverts, signal)
          .then(() => ({}));
      const installed = await requireSwitch().install(extract, signal);
      const { kept, unrestored: skipped } = installed;
      return { kept, skipped, unrestored };
    }
    case 'undo':
      await requireSwitch().undo();
      return {};
    case 'unfence':
      own?.lift();
      return {};
    case 'keep':
      return { kept: await workspace.keep() };
    case 'discard':
      own?.lift();
      if (own !== undefined) switches.delete(job.item);
      await workspace.discard();
      return {};
  }
}

/**
 * Database images initialize an empty volume with a temporary server, which listens only on a unix socket or on loopback.
 * A port on another address is therefore the sign that the real server is up.
 */
async function loadDump(
  agent: AgentParts,
  { loader }: StepRequest,
  file: string,
  signal: AbortSignal,
) {
  if (loader === undefined) throw new Error('the request does not specify a task');
  const findContainer = () => {
    const status = agent.node.active?.tasks?.worker.status(loader.taskId as TaskId);
    if (status?.state === 'running' && status.container) return status.container;
    throw new Error(
      `the service failed to start on empty volumes without a network (${status?.error ?? 'it exited'})`,
    );
  };
  const isBusy = () => isTaskBusy(findContainer().pid ?? 0);
  const isOpen = () => Boolean(findContainer() && isListening(agent, loader.taskId));
  const { listenMsMax, idleMsMax = listenMsMax } = loader;
  if (loader.isServer || loader.peerIds?.some((id) => isListening(agent, id)))
    await awaitPort(isOpen, isBusy, idleMsMax, signal);
  else await awaitPort(isOpen, () => false, listenMsMax, signal);
  await awaitIdle(isBusy, signal);
  async function* read() {
    yield* createReadStream(file);
  }
  await runInTask(
    agent,
    { containerId: findContainer().id, command: loader.command, input: read() },
    signal,
  ).catch((error) => {
    throw new Error(`the dump was not loaded: ${errorMessage(error)}`);
  });
}
