/** `stack deploy --dry-run`: checks and plans a deployment, and prints the plan instead of writing it. */
import { attempt } from '../../base/attempt.ts';
import { groupBy } from '../../base/collections.ts';
import { compareNames } from '../../base/compare-names.ts';
import { listSome } from '../../base/list-some.ts';
import { printable } from '../../base/printable.ts';
import { hasSchedule } from '../../model/job-schedule.ts';
import { describeOrigin } from '../../model/releases.ts';
import { isTerminal, type TaskState } from '../../model/service-model.ts';
import type { NodeJson, ServiceJson, TaskJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Stack } from '../compose/convert.ts';
import { BLOB_NAMES } from '../compose/spec-parts.ts';
import { type MatchedBlob, versionName } from './blobs.ts';
import type { DeployOptions } from './deploy.ts';
import { checkGrants } from './grants.ts';
import { imageResolver } from './images.ts';
import { listRouteChanges } from './network-routes.ts';
import { type Deployment, planDeployment, withVersions } from './plan.ts';
import { changesTasks, type PresentTask, predictUpdate } from './restarts.ts';
import type { DeployStep } from './step.ts';
import { isJob, previewUpdate, type ResolvedService } from './update.ts';

const TASKS_NAMED_MAX = 8;

/** Takes no deploy lock, and so does not wait for another deployment. */
export async function previewStack(api: SwarmApi, stack: Stack, options: DeployOptions) {
  const { warn, print, steps, waiting } = options;
  const history = await api.stackHistory(stack.name);
  if (history.turn !== undefined)
    warn(
      `the ${describeOrigin(history.turn.origin)} is still changing ${stack.name}`,
      'continues_later',
    );
  const deployment = await planDeployment(
    api,
    { stack, origin: { kind: 'deploy' } },
    imageResolver(api, options, waiting.signal),
    { ...options, isDryRun: true },
  );
  if (history.checksGrants) await checkGrants(api, deployment, { ...options, isDryRun: true });
  for (const warning of new Set([...deployment.warnings, ...(await predictWarnings(deployment))]))
    warn(warning, 'relayed');
  const lines = await describeDeployment(api, deployment, steps, await api.client.get('/nodes'));
  for (const line of lines) print(line);
  print(lines.length > 0 ? 'Dry run: nothing was changed' : `${stack.name} is up to date`);
}

/** Returns what a manager would warn of in the services' own settings. */
async function predictWarnings({ services }: Deployment): Promise<string[]> {
  const { readServiceSpec, serviceWarnings } = await import('../../api/index.ts');
  return services
    .filter(({ isKept }) => !isKept)
    .flatMap(({ spec }) => attempt(() => serviceWarnings(readServiceSpec(spec))) ?? []);
}

/** Returns a line for each write, with its effect on tasks indented below it. They name settings, but not their values. */
export async function describeDeployment(
  api: SwarmApi,
  deployment: Deployment,
  steps: readonly DeployStep[],
  nodes: readonly NodeJson[],
): Promise<string[]> {
  const { stack, newNetworks, routeUpdates, blobs, pruned, services, ids, networkIds } = deployment;
  const lines = [
    ...routeUpdates.map((one) => `Would update network ${one.name}: ${listRouteChanges(one)}`),
    ...newNetworks.map(({ name }) => `Would create network ${name}`),
    ...blobs.flatMap(describeBlob),
    ...pruned.map(({ Spec }) => `Would remove service ${Spec.Name}`),
  ];
  const written = services.filter(({ isKept }) => !isKept);
  const tasks = written.some(({ present }) => present) ? await api.stackTasks(stack.name) : [];
  const tasksOf = groupBy(tasks.filter(isLive), ({ ServiceID }) => ServiceID);
  for (const one of written) {
    const { name, present } = one;
    lines.push(`Would ${present ? 'update' : 'create'} service ${name}`);
    if (present === undefined) continue;
    const service = { ...one, spec: await withVersions(one.spec, ids, steps) };
    const own = tasksOf.get(present.ID) ?? [];
    const effects = await describeUpdate(service, present, networkIds, own, nodes);
    lines.push(...effects.map((effect) => `  ${effect}`));
  }
  return lines.map((line) => printable(line));
}

const isLive = ({ DesiredState, Status }: TaskJson) =>
  !isTerminal(DesiredState as TaskState) && !isTerminal(Status.State as TaskState);

function describeBlob(blob: MatchedBlob): string[] {
  const object = `${BLOB_NAMES[blob.kind].singular} ${versionName(blob)}`;
  if (blob.isUncompared) return [`Would replace ${object} if its content has changed`];
  if (blob.isKept) return [];
  if (blob.match !== undefined) return [`Would update the labels of ${object}`];
  const version = blob.versions.length > 0 ? `, a new version of ${blob.name}` : '';
  return [`Would create ${object}${version}`];
}

const countTasks = (count: number) => `${count} ${count === 1 ? 'task' : 'tasks'}`;

async function describeUpdate(
  service: ResolvedService,
  present: ServiceJson,
  networkIds: ReadonlyMap<string, string>,
  live: readonly TaskJson[],
  nodes: readonly NodeJson[],
): Promise<string[]> {
  const { readServiceSpec } = await import('../../api/index.ts');
  const { before, after } = await previewUpdate(service, present, networkIds);
  const byId = new Map(nodes.map((node) => [node.ID, node]));
  const tasks = live.map(({ Slot = 0, NodeID = '', Spec }) => ({
    slot: Slot,
    node: byId.get(NodeID),
    spec: readServiceSpec({ TaskTemplate: Spec }).task,
  }));
  const effect = predictUpdate(before, after, tasks, nodes);
  const { disruptive, harmless, replaced, stopped, added } = effect;
  const line = (names: readonly string[], text: string) =>
    names.length > 0 ? `${names.join(', ')}: ${text}` : text;

  if (isJob(service.spec) || (service.runsOnce && changesTasks(before, after))) {
    const isScheduled = hasSchedule(after);
    const names = [...disruptive, ...harmless].filter((name) => name !== 'force_update');
    return [line(names, isScheduled ? 'applies from its next run' : 'runs again')];
  }
  const interruptions = [
    ...(replaced.length > 0 ? [`restarts ${nameTasks(service.name, replaced)}`] : []),
    ...(stopped.length > 0 ? [`stops ${nameTasks(service.name, stopped)}`] : []),
  ];
  const quiet = interruptions.length > 0 ? harmless : [...disruptive, ...harmless];
  const unscaled = quiet.filter((name) => name !== 'replicas' || added === 0);
  const lines = [
    ...(interruptions.length > 0 ? [line(disruptive, interruptions.join('; '))] : []),
    ...(unscaled.length > 0 ? [line(unscaled, 'restarts nothing')] : []),
    ...(added > 0 ? [`starts ${countTasks(added)}`] : []),
    ...(added < 0 ? [`stops ${countTasks(-added)}`] : []),
  ];
  return lines.length > 0 ? lines : ['restarts nothing'];
}

function nameTasks(service: string, tasks: readonly PresentTask[]): string {
  // A replica on an offline node also has a task that waits for another node.
  const placed = new Set(tasks.flatMap(({ slot, node }) => (node ? slot : [])));
  const names = tasks
    .filter(({ slot, node }) => node || !placed.has(slot))
    .map(({ slot, node }) => {
      const name = slot > 0 ? `${service}.${slot}` : service;
      if (node === undefined) return name;
      const state = node.Status.State === 'ready' ? '' : ' (offline)';
      return `${name} on ${node.Description.Hostname}${state}`;
    });
  // During an update, a replica has two tasks.
  return listSome([...new Set(names)].sort(compareNames), TASKS_NAMED_MAX);
}
