/** Finds services and tasks by the names that a scenario uses. */

import { attempt } from '../base/attempt.ts';
import { compareNames } from '../base/compare-names.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import type { ServiceJson, TaskJson } from '../cli/client/docker-json.ts';
import { SwarmApi } from '../cli/client/swarm-api.ts';
import { ignoreCliError } from '../cli/error.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { withoutStack } from '../faults/core/stack-names.ts';
import { isHostImage } from '../model/host-image.ts';
import { NAMESPACE_LABEL } from '../model/service-model.ts';
import { hasCause, isInterruption } from '../model/task-causes.ts';
import { expandTemplate } from '../model/template-dialect.ts';
import { type TemplatedTask, templateContext } from '../model/templates.ts';
import type { SeenTask, Sighting } from './core/members.ts';

const TIMEOUT_MS = 5_000;
const REFRESH_MS = 2_000;

export type ScenarioTask = ReturnType<typeof describeTask>;

function hostnameOf(task: TaskJson, { ID, Spec }: ServiceJson, hostname: string) {
  const templated = {
    id: task.ID,
    serviceId: ID,
    serviceName: Spec.Name,
    serviceLabels: Spec.Labels ?? {},
    slot: task.Slot ?? 0,
    nodeId: task.NodeID,
    spec: { container: {} },
  } as TemplatedTask;
  const node = { id: task.NodeID ?? '', hostname, os: 'linux', architecture: '' };
  const source = task.Spec.ContainerSpec?.Hostname;
  return source && attempt(() => expandTemplate(source, templateContext(templated, node)));
}

function describeTask(
  task: TaskJson,
  service: ServiceJson,
  node: string,
  stack: string | undefined,
) {
  const { ID, Slot, NodeID = '', Status, NetworksAttachments = [] } = task;
  const services = [withoutStack(service.Spec.Name, stack), service.Spec.Name];
  const { Image = '', Command = [], Args = [] } = task.Spec.ContainerSpec ?? {};
  const containerId = Status.ContainerStatus?.ContainerID ?? ID;
  const addresses = NetworksAttachments.flatMap((one) => [
    ...(one.Addresses ?? []),
    ...(one.IPv6Addresses ?? []),
  ]);
  return {
    id: ID,
    name: `${services[0]}.${Slot || node}`,
    serviceId: service.ID,
    services,
    /** The terms by which a fault selects it. */
    terms: [
      `service:${service.Spec.Name}`,
      `task:${service.Spec.Name}.${Slot || NodeID}`,
      `stack:${service.Spec.Labels?.[NAMESPACE_LABEL] ?? ''}`,
    ],
    aliases: [
      ...services.flatMap((name) => [`${name}.${Slot}`, `${name}.${node}`]),
      ...[ID, containerId].flatMap((id) => [id, id.slice(0, 12)]),
      `${service.Spec.Name}.${Slot || NodeID}.${ID}`,
      hostnameOf(task, service, node),
      ...addresses.map((address) => address.split('/')[0]),
    ],
    node,
    nodeId: NodeID,
    containerId,
    pid: Status.ContainerStatus?.PID,
    /** Equal for the members of a cluster that are separate services. */
    program: isHostImage(Image) ? [...Command, ...Args][0] : Image,
    mounts: task.Spec.ContainerSpec?.Mounts ?? [],
    isRunning: Status.State === 'running',
    hasProcess: Status.State === 'running' || Status.State === 'starting',
    state: Status.Err ? `${Status.State}: ${Status.Err}` : Status.State,
    createdAt: task.CreatedAt,
    hasTerminal: task.Spec.ContainerSpec?.TTY === true,
  };
}

function endingOf({ Status: { State, Err: error, Causes: causes } }: TaskJson): SeenTask['ending'] {
  if (['shutdown', 'orphaned', 'remove'].includes(State)) return 'stopped';
  if (!['complete', 'failed', 'rejected'].includes(State)) return undefined;
  if (hasCause({ error, causes }, 'unhealthy')) return 'unhealthy';
  return isInterruption({ error, causes }) ? 'interrupted' : 'exited';
}

function describeState(task: TaskJson, epochMs: number) {
  const { State, Timestamp, Err, ContainerStatus } = task.Status;
  // The API has the exit code 0 also for a task that has none.
  const exitCode = State === 'complete' ? 0 : ContainerStatus?.ExitCode || undefined;
  const changedMs = Date.parse(Timestamp ?? '') - epochMs;
  return {
    ending: endingOf(task),
    exitCode,
    error: Err,
    changedMs: Number.isNaN(changedMs) ? Infinity : changedMs,
  };
}

export class TaskFinder {
  readonly #api: SwarmApi;
  readonly #nodeNames: ReadonlyMap<string, string>;
  readonly #stack: string | undefined;
  #running: readonly ScenarioTask[] = [];
  #refreshing: Promise<unknown> | undefined;
  #refreshAtMs = 0;

  constructor(socket: string, nodes: readonly FaultNode[], stack: string | undefined) {
    this.#api = new SwarmApi(new AgentClient(socket, TIMEOUT_MS));
    this.#nodeNames = new Map(nodes.map(({ id, name }) => [id, name]));
    this.#stack = stack;
  }

  /** Also lists tasks that have ended, and updates `running`. @throws CliError */
  async list(): Promise<ScenarioTask[]> {
    const tasks = await this.peek();
    this.#running = tasks.filter(({ isRunning }) => isRunning);
    return tasks;
  }

  /**
   * Like `list`, but does not update `running`. A scenario that names no tasks keeps that list empty, so that its report
   * omits the swarm's unrelated tasks.
   *
   * @throws CliError
   */
  async peek(): Promise<ScenarioTask[]> {
    const [all, tasks] = await Promise.all([this.#api.allServices(), this.#api.tasks({})]);
    const services = new Map(all.map((service) => [service.ID, service]));
    return tasks
      .flatMap((task) => {
        const service = services.get(task.ServiceID ?? '');
        const node = this.#nodeNames.get(task.NodeID ?? '') ?? '';
        return service === undefined ? [] : describeTask(task, service, node, this.#stack);
      })
      .sort((a, b) => compareNames(a.name, b.name));
  }

  /**
   * Returns the state of some services and their tasks. Jobs are left out, because their tasks are meant to end.
   *
   * @param epochMs The wall-clock time at which the run's clock was 0.
   * @throws CliError
   */
  async sight(names: readonly string[], epochMs: number): Promise<Sighting> {
    const services = (await this.#api.allServices()).filter(
      ({ Spec, JobStatus }) => names.includes(Spec.Name) && !JobStatus,
    );
    const ids = services.map(({ ID }) => ID);
    const tasks = ids.length === 0 ? [] : await this.#api.tasks({ service: ids });
    return {
      services: services.map(({ Spec }) => ({
        name: Spec.Name,
        replicas: Spec.Mode.Replicated?.Replicas,
        restart: Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any',
      })),
      tasks: tasks
        .flatMap((task) => {
          const service = services.find(({ ID }) => ID === task.ServiceID);
          if (service === undefined) return [];
          const node = this.#nodeNames.get(task.NodeID ?? '') ?? '';
          const { id, name, nodeId, isRunning } = describeTask(task, service, node, this.#stack);
          const state = describeState(task, epochMs);
          return { id, name, nodeId, isRunning, service: service.Spec.Name, ...state };
        })
        .sort((a, b) => compareNames(a.name, b.name)),
    };
  }

  /** Keeps the last list while a fault makes the manager unavailable. */
  refresh(): Promise<unknown> {
    this.#refreshing ??= this.list()
      .catch(ignoreCliError)
      .finally(() => {
        this.#refreshing = undefined;
        this.#refreshAtMs = performance.now() + REFRESH_MS;
      });
    return this.#refreshing;
  }

  /** As of the last refresh. */
  get running(): readonly ScenarioTask[] {
    return this.#running;
  }

  /** Returns the services of `target`, and of each of the `lists` that has one of its tasks. */
  clusterOf(target: string, lists: readonly string[]): string[] {
    const own = this.find(target);
    const shared = lists
      .map((list) => this.find(list))
      .filter((tasks) => tasks.some((task) => own.includes(task)));
    return [...new Set([...own, ...shared.flat()].flatMap(({ services }) => services[0] ?? []))];
  }

  /** Returns the running tasks that a list of services and tasks names. Never waits for the manager. */
  find(target: string): readonly ScenarioTask[] {
    if (performance.now() >= this.#refreshAtMs) void this.refresh();
    return [...new Set(splitTarget(target).flatMap((name) => this.#findOne(name)))];
  }

  #findOne(name: string): readonly ScenarioTask[] {
    const replicas = this.#running.filter(({ services }) => services.includes(name));
    if (replicas.length > 0) return replicas;
    // Host names and addresses can repeat across stacks, and a guess could run the command in the wrong application.
    const named = this.#running.filter(({ aliases }) => aliases.includes(name));
    return named.every(({ serviceId }) => serviceId === named[0]?.serviceId) ? named : [];
  }
}

/** The place of a command may be spelled like the side of a fault. */
export const withoutSidePrefix = (target: string) => target.replace(/^(?:service|task):/, '');

export const splitTarget = (target: string) =>
  target.split(',').map((name) => withoutSidePrefix(name.trim()));
