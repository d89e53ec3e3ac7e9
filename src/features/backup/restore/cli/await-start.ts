/** Judges the start on restored data as `stack deploy --wait` judges a deployment. */
import { setTimeout as delay } from 'node:timers/promises';
import { printable } from '../../../../base/printable.ts';
import type { AgentClient } from '../../../../cli/client/agent-client.ts';
import type { ServiceJson } from '../../../../cli/client/docker-json.ts';
import { SwarmApi } from '../../../../cli/client/swarm-api.ts';
import { CliError, unfinished } from '../../../../cli/error.ts';
import { newestFirst } from '../../../../cli/stack/progress.ts';
import { waitingFor } from '../../../../cli/stack/wait.ts';
import { DeployWatch, type WatchSource } from '../../../../cli/stack/watch.ts';
import { isTerminal, NAMESPACE_LABEL, type TaskState } from '../../../../model/service-model.ts';
import { nameItem, type Replica } from '../core/pin-changes.ts';

const START_MS_MAX = 300_000;
const RETRY_MS = 1_000;

/**
 * Shows the replica as a service of its own. The other replicas, an earlier update and the tasks that ended on the
 * replaced data say nothing about the restore.
 */
async function isolate(
  api: SwarmApi,
  { service: name, slot, nodeId }: Replica,
): Promise<WatchSource> {
  const listTasks = async () =>
    (await api.tasks({ service: [name] })).filter(({ Slot, NodeID }) =>
      slot === 0 ? NodeID === nodeId : Slot === slot,
    );
  const [, ...earlier] = newestFirst(await listTasks());
  const ended = new Set(
    earlier.flatMap(({ ID, Status }) => (isTerminal(Status.State as TaskState) ? ID : [])),
  );
  const service = async (): Promise<ServiceJson> => {
    const { UpdateStatus: _, Behind: __, Spec, ...rest } = await api.service(name);
    return { ...rest, Spec: { ...Spec, Mode: { Replicated: { Replicas: 1 } } } };
  };
  return {
    service,
    services: async () => [await service()],
    stackTasks: async () => (await listTasks()).filter(({ ID }) => !ended.has(ID)),
  };
}

/** @param isPatient A crash loop fails only at the timeout, because the services that it needs may still be starting. */
export async function awaitStart(
  client: AgentClient,
  replica: Replica,
  isPatient = false,
): Promise<void> {
  const { service: name, slot } = replica;
  const { Mode, Labels } = (await client.find(`/services/${name}`))?.Spec ?? {};
  if (slot === 0 ? !Mode?.Global : (Mode?.Replicated?.Replicas ?? 0) < slot) return;
  const api = new SwarmApi(client);
  const endMs = performance.now() + START_MS_MAX;
  for (;;) {
    const source = await isolate(api, replica);
    const watch = new DeployWatch(api, Labels?.[NAMESPACE_LABEL] ?? name, undefined, source);
    const timeoutMs = Math.ceil((endMs - performance.now()) / 1000) * 1000;
    try {
      await watch.begin({
        ...waitingFor(Math.max(timeoutMs, RETRY_MS), true),
        notify: console.error,
        awaitsAgent: true,
      });
      await watch.add(
        { name, where: '', runsOnce: false, dependsOn: [] },
        await source.service(name),
      );
      await watch.wait();
      return void process.stdout.write(`${printable(nameItem(replica))}: running\n`);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      if (!isPatient || performance.now() >= endMs)
        throw unfinished(
          `${nameItem(replica)} was restored, but is not running: ${error.message}; 'shoal backup ls --all' lists its other backups`,
        );
      await delay(RETRY_MS);
    }
  }
}
