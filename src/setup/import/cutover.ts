import { setTimeout as delay } from 'node:timers/promises';
import { errorCode, errorMessage } from '../../base/error.ts';
import { type AgentClient, isAgentUnreachable } from '../../cli/client/agent-client.ts';
import type { TaskJson } from '../../cli/client/docker-json.ts';
import { errorOf } from '../../cli/client/docker-json.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { CliError, ignoreCliError, specError } from '../../cli/error.ts';
import { newestFirst } from '../../cli/stack/progress.ts';
import { poll, type WaitOptions, waitConverged } from '../../cli/stack/wait.ts';
import { readDataWait } from '../../model/task-causes.ts';
import { changeService } from './change-service.ts';
import { hasFailed, isActiveTask, isServiceUpdating } from './core/inventory.ts';
import type { ServiceMove } from './core/plan.ts';
import { replicasOf, slotOf, whyUnstoppable } from './core/readiness.ts';
import {
  activated,
  completed,
  digestSpec,
  isMoved,
  moved,
  released,
  returned,
  staged,
} from './core/staging.ts';
import { waitPorts } from './ports.ts';

/** Docker's default of `--update-monitor`. */
const MONITOR_NS = 5e9;
/** A short `--wait-timeout` must not cut the way back short. */
const RETURN_TIMEOUT_MS_MIN = 60_000;
/** A task may fail once or twice while its neighbours start. */
const FAILURES_PER_TASK_MAX = 3;
/** A node checks the data of a task that waits every 2 s. */
const DATA_WAIT_MS_MAX = 6_000;

export interface Sockets {
  readonly docker: AgentClient;
  readonly here: AgentClient;
}

/** Moves one imported service from Docker's swarm to this one, or back. Every step can be repeated. */
export class Cutover {
  readonly move: ServiceMove;
  readonly #docker: SwarmApi;
  readonly #here: SwarmApi;
  readonly #name: string;
  readonly #wait: WaitOptions;
  /** The way back cannot be interrupted. */
  readonly #returning: WaitOptions;
  #isReleased: boolean;
  #isActivated: boolean;
  /** Docker's running tasks before the cutover. */
  #tasksBefore: number;

  constructor(sockets: Sockets, move: ServiceMove, wait: WaitOptions) {
    this.move = move;
    this.#docker = new SwarmApi(sockets.docker);
    this.#here = new SwarmApi(sockets.here, { isQuiet: true, isCutover: true });
    this.#name = move.name;
    this.#wait = wait;
    this.#returning = {
      print: wait.print,
      timeoutMs: Math.max(wait.timeoutMs, RETURN_TIMEOUT_MS_MIN),
      signal: new AbortController().signal,
    };
    this.#isReleased = this.#isActivated = move.isResumed;
    this.#tasksBefore = replicasOf(move.pending.mode) ?? 1;
  }

  /** After an error, call `undo`. */
  async run(): Promise<void> {
    const { isExclusive, ports } = this.move.pending;
    if (!this.move.isResumed) this.#tasksBefore = (await this.#inDocker()).running.length;
    if (isExclusive) {
      await this.#release();
      await this.#waitStopped(this.#docker, 'in Docker', this.#wait);
    }
    await this.#start();
    // Docker's copy keeps running for the services that are still there.
    if (ports.length > 0) {
      await this.#release();
      // On a shared host the agent can bind a port only after dockerd has closed it.
      await waitPorts(this.#here.client, this.#name, ports, this.#wait, () => 'wait');
    }
    await this.#persist(() => changeService(this.#here, this.#name, completed));
    this.#wait.print(`${this.#name}: moved`);
  }

  /** Gives the service back to Docker. @returns What is wrong, if that was not possible. */
  async undo(): Promise<string | undefined> {
    const { pending } = this.move;
    const withdraw = () => changeService(this.#here, this.#name, (spec) => staged(spec, pending));
    let state = 'was left as it is, and may run in neither swarm';
    try {
      // What runs here must not stop unless Docker can take over.
      if (this.#isReleased) await this.#persist(() => this.#docker.service(this.#name));
      state = 'is stopped in Docker, because it may still run here';
      if (this.#isActivated && pending.isExclusive)
        await this.#persist(async () => {
          await withdraw();
          await this.#waitStopped(this.#here, 'here', this.#returning);
        });
      // Ports that remain here do not keep Docker from serving its own.
      else if (this.#isActivated) await withdraw().catch(() => {});
      state = 'is served by neither swarm';
      if (this.#isReleased)
        await this.#persist(() =>
          changeService(this.#docker, this.#name, (_, service) => returned(service, pending)),
        );
      return undefined;
    } catch (error) {
      return `${this.#name} ${state} (${this.explain(error)}): run 'shoal import --cutover ${this.#name}' again`;
    }
  }

  /** Waits, after `undo`, until Docker serves as it did before. @returns What Docker really does. */
  async confirmReturn(): Promise<string> {
    const name = this.#name;
    const { pending } = this.move;
    let seen = `${name} was left to Docker, which does not answer`;
    const firstSeenMs = new Map<string, number>();
    const look = async () => {
      const { service, running, slots, error } = await this.#inDocker();
      // A task that crashes at its start is running for a moment.
      const monitorNs = Math.min(service.Spec.UpdateConfig?.Monitor || MONITOR_NS, MONITOR_NS);
      const nowMs = performance.now();
      for (const id of running) if (!firstSeenMs.has(id)) firstSeenMs.set(id, nowMs);
      const { length } = running.filter(
        (id) => !this.#isReleased || nowMs - (firstSeenMs.get(id) ?? nowMs) >= monitorNs / 1e6,
      );
      const hasPorts = pending.ports.every(({ Protocol, PublishedPort }) =>
        service.Endpoint?.Ports?.some(
          (one) => one.Protocol === Protocol && one.PublishedPort === PublishedPort,
        ),
      );
      const isServing = hasPorts && !isMoved(service.Spec) && length >= this.#tasksBefore;
      const wanted = replicasOf(pending.mode) ?? Math.max(slots, this.#tasksBefore);
      const tasks = `${length} of its ${wanted} tasks`;
      // A service that was crashing before the cutover may have a running task at this moment.
      const earlierError = this.#tasksBefore < wanted ? error : '';
      seen = isServing
        ? `${name} stays in Docker, which runs ${tasks}${earlierError}`
        : `${name} is not back in service: Docker runs ${tasks}${hasPorts ? '' : ' without its ports'}${error}: see 'docker service ps ${name}'`;
      return { text: '', ...(isServing && !isServiceUpdating(service) && { result: true }) };
    };
    const settle = async () => {
      await this.#persist(() => poll(this.#returning, look));
      await changeService(this.#docker, name, (spec) => released(spec, pending));
    };
    // After a timeout the last look is the answer.
    await (this.#isReleased ? settle() : look()).catch(ignoreCliError);
    return seen;
  }

  explain(error: unknown): string {
    const { socketPath } = this.#docker.client;
    const detail = error instanceof CliError ? error.detail : undefined;
    return detail?.code === 'CLI_UNREACHABLE' && detail.socket === socketPath
      ? `Docker does not answer on ${socketPath}`
      : errorMessage(error);
  }

  async #inDocker() {
    const service = await this.#docker.service(this.#name);
    const tasks = await this.#docker.tasks({ service: [service.ID] });
    const running = tasks.filter(
      (one) => one.DesiredState === 'running' && one.Status.State === 'running',
    );
    const failed = newestFirst(tasks).find(({ Status }) => Status.Err);
    return {
      service,
      running: running.map(({ ID }) => ID),
      slots: new Set(
        tasks.filter((one) => ['ready', 'running'].includes(one.DesiredState)).map(slotOf),
      ).size,
      error: failed ? ` (${failed.Status.Err})` : '',
    };
  }

  #release(): Promise<void> {
    const { pending } = this.move;
    return changeService(this.#docker, this.#name, (spec, service) => {
      if (isMoved(spec)) return spec;
      this.#wait.signal.throwIfAborted();
      if (digestSpec(service) !== pending.digest)
        throw specError(
          '',
          'the service was changed in Docker after it was imported: repeat the command to import the change',
        );
      this.#isReleased = true;
      return moved(spec, pending);
    });
  }

  /** Resolves when the tasks have run for the time that an update of the service is monitored. */
  async #start(): Promise<void> {
    const before = new Set((await this.#failedHere()).map(({ ID }) => ID));
    await changeService(this.#here, this.#name, (spec) => {
      this.#isActivated = true;
      return activated(spec, this.move.pending);
    });
    const settled = new AbortController();
    const wait = { ...this.#wait, signal: AbortSignal.any([this.#wait.signal, settled.signal]) };
    await Promise.race([
      waitConverged(this.#here, this.#name, wait, 'update'),
      this.#refuseHopeless(before, wait),
    ]).finally(() => settled.abort());
    const earlier = new Set((await this.#failedHere()).map(({ ID }) => ID));
    const { UpdateConfig } = (await this.#here.service(this.#name)).Spec;
    await delay((UpdateConfig?.Monitor || MONITOR_NS) / 1e6, undefined, {
      signal: this.#wait.signal,
    });
    await this.#throwIfFailedSince(earlier);
    // A task may also have failed just before `earlier` was read.
    const once = { ...this.#wait, timeoutMs: 0, print: () => {} };
    await waitConverged(this.#here, this.#name, once, 'update').catch(async (error: unknown) => {
      if (errorCode(error) === 'CLI_SPEC') await this.#throwIfFailedSince(before);
      throw error;
    });
  }

  /** @param known IDs of the tasks that had already failed. */
  async #throwIfFailedSince(known: ReadonlySet<string>): Promise<void> {
    const failed = newestFirst(await this.#failedHere()).find(({ ID }) => !known.has(ID));
    if (failed !== undefined) throw specError('a task failed', failed.Status.Err ?? failed.ID);
  }

  async #failedHere(): Promise<TaskJson[]> {
    return (await this.#here.tasks({ service: [this.#name] })).filter(hasFailed);
  }

  /** Never resolves. The service may be stopped in Docker, so it must not crash or wait here until the timeout. */
  #refuseHopeless(before: ReadonlySet<string>, wait: WaitOptions): Promise<never> {
    const failed = new Map<string, TaskJson>();
    let unblockedAtMs = performance.now();
    return poll({ ...wait, timeoutMs: Number.POSITIVE_INFINITY }, async () => {
      const tasks = await this.#here.tasks({ service: [this.#name] });
      const waiting = tasks.find(
        (one) => isActiveTask(one) && readDataWait(errorOf(one)) !== undefined,
      );
      if (waiting === undefined) unblockedAtMs = performance.now();
      else if (performance.now() - unblockedAtMs > DATA_WAIT_MS_MAX)
        throw specError('', `a task ${waiting.Status.Err}`);
      for (const task of tasks.filter(hasFailed)) {
        if (before.has(task.ID)) continue;
        failed.set(task.ID, task);
        const same = failed
          .values()
          .filter((one) => slotOf(one) === slotOf(task))
          .toArray();
        if (same.length >= FAILURES_PER_TASK_MAX)
          throw specError(`a task failed ${same.length} times`, task.Status.Err ?? task.ID);
      }
      return { text: '' };
    });
  }

  async #waitStopped(api: SwarmApi, where: string, wait: WaitOptions): Promise<void> {
    await poll(wait, async () => {
      const { ID } = await api.service(this.#name);
      const tasks = await api.tasks({ service: [ID] });
      if (api === this.#docker) {
        // A node of Docker may fail after the plan was made.
        const obstacle = whyUnstoppable(tasks, await api.client.get('/nodes'));
        if (obstacle !== undefined) throw specError('', obstacle);
      }
      const { length } = tasks.filter(isActiveTask);
      return length === 0
        ? { text: `${this.#name}: stopped ${where}`, result: true }
        : { text: `${this.#name}: ${length} still running ${where}` };
    });
  }

  /** Repeats a step while a daemon restarts or has no leader. */
  async #persist<Result>(step: () => Promise<Result>): Promise<Result> {
    const { value } = await poll(this.#returning, async () => {
      try {
        return { text: '', result: { value: await step() } };
      } catch (error) {
        if (!isAgentUnreachable(error)) throw error;
        return { text: `${this.#name}: ${this.explain(error)}` };
      }
    });
    return value;
  }
}
