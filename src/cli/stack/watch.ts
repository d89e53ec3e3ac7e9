/** Decides the outcome of `stack deploy --wait`, from all services of the deployment at once. */
import { groupBy } from '../../base/collections.js';
import { printable } from '../../base/printable.js';
import type { ReleaseResult } from '../../model/releases.js';
import { isTerminal, type TaskState } from '../../model/service-model.js';
import { findCauses } from '../../model/task-reasons.js';
import { DOCKER_UPDATE } from '../../model/update-config.js';
import type { ServiceJson, TaskJson } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import type { StackService } from '../compose/convert.js';
import { about, type CliError, specError } from '../error.js';
import { readLastLines } from '../service/logs.js';
import {
  awaitReplaced,
  findFinalFailure,
  measureProgress,
  nameConstraints,
  newestFirst,
  poll,
  type WaitOptions,
  waitingFor,
} from './wait.js';

/** Outside an update the swarm restarts a task for ever. A replica that has failed this often is not expected to recover. */
const FAILURES_MAX = 3;
const LOG_LINES = 10;
const NAMES_SHOWN_MAX = 3;

interface Watched extends Pick<StackService, 'name' | 'where' | 'runsOnce'> {
  /** What `identify` returned when the service was deployed. */
  readonly identity: string;
  readonly isWritten: boolean;
  /** The ended tasks that were seen. The managers may keep fewer. */
  readonly failed: Map<string, TaskJson>;
  shown: string;
  /** The most replicas that have run at once. */
  peak: number;
}

interface Verdict {
  readonly of: Watched;
  readonly text: string;
  /** The rest of the monitor period; `undefined` until all tasks run. */
  readonly restMs: number | undefined;
}

/** Scaling does not make a service that of another deployment. */
const identify = ({ ID, Spec }: ServiceJson) => JSON.stringify({ ID, ...Spec, Mode: undefined });
const describeEnd = ({ Status }: TaskJson) => Status.Err || 'the task has exited with 0';

/** Watches the services and tasks of one deployment until it has converged or failed. */
export class DeployWatch {
  /** Set once the deployment is known to have failed. */
  failure: { readonly error: CliError; readonly result: ReleaseResult } | undefined;
  readonly #api: SwarmApi;
  readonly #stack: string;
  #options = waitingFor(0);
  readonly #managerNowMs: () => number;
  readonly #watched: Watched[] = [];
  /** The watched services at the last look. */
  #services: readonly ServiceJson[] = [];
  /** These tasks had ended before the deployment, so their errors say nothing about it. */
  readonly #old = new Set<string>();
  /** All tasks that existed before the deployment. */
  readonly #earlier = new Set<string>();
  readonly #runningSinceMs = new Map<string, number>();

  /** @param nowMs The managers' time. Without it, the monitor period of a task begins when it is first seen here. */
  constructor(api: SwarmApi, stack: string, nowMs = -Infinity) {
    const createdMs = performance.now();
    this.#api = api;
    this.#stack = stack;
    this.#managerNowMs = () => nowMs + performance.now() - createdMs;
  }

  /** Must be called before the first write. */
  async begin(options: WaitOptions): Promise<void> {
    this.#options = options;
    for (const { ID, Status } of await this.#api.stackTasks(this.#stack)) {
      this.#earlier.add(ID);
      if (isTerminal(Status.State as TaskState)) this.#old.add(ID);
    }
  }

  /** @param kept The present service, if the deployment has not written it. */
  async add({ name, where, runsOnce }: StackService, kept: ServiceJson | undefined): Promise<void> {
    const identity = identify(kept ?? (await this.#api.service(name)));
    const progress = { failed: new Map<string, TaskJson>(), shown: '', peak: 0 };
    this.#watched.push({ name, where, runsOnce, identity, isWritten: !kept, ...progress });
  }

  /** @throws CliError once a service is known to have failed. */
  async check(): Promise<readonly Verdict[]> {
    if (this.failure) throw this.failure.error;
    if (this.#watched.length === 0) return [];
    // Read the tasks first: the status of an update is written before its first task runs.
    const current = await this.#api.stackTasks(this.#stack, { '_up-to-date': ['true'] });
    const tasks = groupBy(current, (one) => one.ServiceID);
    const services = await this.#readServices();
    this.#services = this.#watched.flatMap(({ name }) => services.get(name) ?? []);
    const verdicts: Verdict[] = [];
    for (const one of this.#watched) {
      const service = services.get(one.name);
      if (service === undefined) throw this.#fail(one, 'was removed during the deployment');
      verdicts.push(await this.#judge(one, service, tasks.get(service.ID) ?? []));
    }
    return verdicts;
  }

  /** Waits until all tasks have run for their monitor period. The timeout begins anew with each replica that runs. */
  async wait(): Promise<void> {
    const countStarted = () => this.#watched.reduce((sum, { peak }) => sum + peak, 0);
    let open = await this.#listOpen();
    for (let least = open.length; open[0] !== undefined; least = Math.min(least, open.length)) {
      const restMs = Math.max(...open.map((one) => one.restMs ?? 0));
      const timeoutMs = this.#options.timeoutMs + Math.ceil(restMs / 1000) * 1000;
      const starting = open.filter((one) => one.restMs === undefined).length;
      const { where } = (open.find((one) => one.restMs === undefined) ?? open[0]).of;
      const started = countStarted();
      const next = poll({ ...this.#options, timeoutMs, print: () => {} }, async () => {
        const now = await this.#listOpen();
        const texts = now.map((one) => one.text);
        const text = texts.slice(0, NAMES_SHOWN_MAX).join('; ');
        const isMonitoring = starting > 0 && now.every((one) => one.restMs !== undefined);
        const hasAdvanced = now.length < least || countStarted() > started;
        return hasAdvanced || isMonitoring ? { text, result: now } : { text };
      });
      open = await about(where, next);
    }
    const listTasks = () => this.#api.stackTasks(this.#stack);
    await awaitReplaced(this.#api, this.#services, listTasks, this.#options);
  }

  /** Prints the progress of each service, and returns those that are not done. */
  async #listOpen(): Promise<readonly Verdict[]> {
    const verdicts = await this.check();
    for (const { of, text } of verdicts) {
      if (text !== of.shown) this.#options.print(printable(text));
      of.shown = text;
    }
    return verdicts.filter(({ restMs }) => restMs !== 0);
  }

  async #judge(of: Watched, service: ServiceJson, all: readonly TaskJson[]): Promise<Verdict> {
    const { State: state = '' } = service.UpdateStatus ?? {};
    const expected = of.runsOnce ? 'completion' : 'update';
    const progress = measureProgress(service, all, expected, this.#old);
    const { tasks, converged, isPaused, isShort } = progress;
    of.peak = Math.max(of.peak, converged.length);
    if (isPaused || state.startsWith('rollback')) throw await this.#failUpdate(of, service);
    if (identify(service) !== of.identity)
      throw this.#fail(
        of,
        `was changed by another command, so this deployment is not what runs: see 'shoal stack history ${this.#stack}'`,
      );
    for (const task of progress.failed) {
      if (!of.failed.has(task.ID) && !this.#old.has(task.ID))
        this.#options.notify?.(printable(`${of.name}: a task has failed: ${describeEnd(task)}`));
      of.failed.set(task.ID, task);
    }
    // The updater decides about the failures of an update.
    if (isShort && (state !== 'updating' || of.runsOnce))
      await this.#checkFailures(of, service, tasks);
    const text = progress.isConstrained
      ? progress.text + (await nameConstraints(this.#api, of.name))
      : progress.text;
    if (isShort || state === 'updating') return { of, text, restMs: undefined };
    const monitorNs = service.Spec.UpdateConfig?.Monitor;
    const monitorMs = monitorNs ? monitorNs / 1e6 : DOCKER_UPDATE.monitorMs;
    const rests = converged.map((task) => monitorMs - this.#measureRunMs(task));
    return { of, text, restMs: rests.reduce((a, b) => Math.max(a, b), 0) };
  }

  /** Never too long: a task's last update is not earlier than its start. A completed task needs no monitoring. */
  #measureRunMs({ ID, Status, UpdatedAt = '' }: TaskJson): number {
    if (Status.State !== 'running') return Infinity;
    const ageMs = Math.max(0, this.#managerNowMs() - Date.parse(UpdatedAt)) || 0;
    if (!this.#runningSinceMs.has(ID)) this.#runningSinceMs.set(ID, performance.now() - ageMs);
    return performance.now() - (this.#runningSinceMs.get(ID) ?? 0);
  }

  async #checkFailures(of: Watched, service: ServiceJson, tasks: readonly TaskJson[]) {
    const hasEnded = tasks.some(({ DesiredState }) => DesiredState === 'shutdown');
    const final = hasEnded ? await findFinalFailure(this.#api, service) : undefined;
    const isCurrent = (task: TaskJson) => !this.#old.has(task.ID) || !of.isWritten;
    if (final && isCurrent(final) && tasks.some(({ ID }) => ID === final.ID)) {
      await this.#showLog(of, final);
      const what = of.runsOnce
        ? 'did not complete'
        : 'has failed, and its restart policy allows no further attempt';
      const remedy = of.runsOnce ? '; the next deployment runs it again' : '';
      throw this.#fail(
        of,
        `${what}: ${describeEnd(final)}: see 'shoal service logs ${of.name}'${remedy}`,
      );
    }
    // For these services, the restart policy says how often they may fail.
    if (of.runsOnce || service.JobStatus || service.Spec.TaskTemplate.RestartPolicy?.MaxAttempts)
      return;
    const slots = groupBy(newestFirst([...of.failed.values()]), (one) => one.Slot ?? one.NodeID);
    for (const [last, ...earlier] of slots.values()) {
      if (last === undefined || this.#old.has(last.ID)) continue;
      const isDecided = findCauses(last.Status.Err).includes('notReady');
      if (!isDecided && earlier.length + 1 < FAILURES_MAX) continue;
      await this.#showLog(of, last);
      throw this.#fail(
        of,
        `${isDecided ? 'has failed' : 'keeps failing'}, and the swarm goes on restarting it: ${describeEnd(last)}`,
      );
    }
  }

  /** Tells the cause at once, and then waits for the end of a rollback, so that the error says what runs. */
  async #failUpdate(of: Watched, service: ServiceJson): Promise<CliError> {
    const { State: state = '', Message: message = '' } = service.UpdateStatus ?? {};
    const all = newestFirst(await this.#api.tasks({ service: [service.ID] })).reverse();
    const tasks = all.filter(({ ID }) => !this.#earlier.has(ID));
    const failed =
      all.find(({ ID }) => message.includes(ID)) ??
      tasks.find(({ Status }) => ['failed', 'rejected'].includes(Status.State));
    const cause = failed ? describeEnd(failed) : await this.#readCause(of, state, message);
    const isUndone = state.startsWith('rollback');
    if (isUndone)
      (this.#options.notify ?? this.#options.print)(
        printable(`${of.name}: rolling back: ${cause}`),
      );
    // Without a failed task, the first new one has the log of the bad version.
    const culprit = failed ?? tasks[0];
    if (culprit) await this.#showLog(of, culprit);
    const remedy = `'shoal stack rollback ${this.#stack}' returns the whole stack to its last good release`;
    if (!isUndone) return this.#fail(of, `failed, and its update is paused: ${cause}; ${remedy}`);

    const states = await poll({ ...this.#options, print: () => {} }, async () => {
      const services = await this.#readServices();
      const result = new Map(
        this.#watched.map((one) => [one, services.get(one.name)?.UpdateStatus?.State]),
      );
      const text = `${of.name}: update failed, and its rollback has not ended: ${cause}`;
      return [...result.values()].includes('rollback_started') ? { text } : { text, result };
    }).catch((error) => {
      this.failure = { error, result: { outcome: 'failed', cause: `${of.name}: ${cause}` } };
      throw error;
    });
    if (states.get(of) !== 'rollback_completed')
      return this.#fail(
        of,
        `failed, and its rollback did not complete: ${cause}: see 'shoal service ps ${of.name}'`,
      );
    const kept = [...states].flatMap(([one, now]) =>
      one.isWritten && now !== 'rollback_completed' ? one.name : [],
    );
    const names = kept.length > NAMES_SHOWN_MAX ? `${kept.length} other services` : kept.join(', ');
    const rest = kept.length > 0 ? `; the new version stays in ${names}, and ${remedy}` : '';
    const error = specError(
      of.where,
      `${of.name}: update failed and was rolled back: ${cause}${rest}`,
    );
    this.failure = { error, result: { outcome: 'rolled-back' } };
    return error;
  }

  /** The status of a completed rollback no longer has its cause, but the release does. */
  async #readCause({ name }: Watched, state: string, message: string): Promise<string> {
    const isOver = state === 'rollback_completed';
    const history = isOver ? await this.#api.stackHistory(this.#stack) : undefined;
    return this.#api.client.withNames(
      history?.releases.at(-1)?.cause?.replace(`${name}: `, '') ?? message,
    );
  }

  #fail({ name, where }: Watched, text: string): CliError {
    const cause = `${name} ${text}`;
    this.failure = { error: specError(where, cause), result: { outcome: 'failed', cause } };
    return this.failure.error;
  }

  async #showLog({ name }: Watched, task: TaskJson): Promise<void> {
    const lines = await readLastLines(this.#api.client.socketPath, task, LOG_LINES);
    const print = this.#options.notify ?? this.#options.print;
    if (lines.length > 0)
      print(printable(`${name}: the last lines of task ${task.ID.slice(0, 12)}:`));
    for (const line of lines) print(`  ${printable(line)}`);
  }

  async #readServices(): Promise<ReadonlyMap<string, ServiceJson>> {
    return new Map((await this.#api.services(this.#stack)).map((one) => [one.Spec.Name, one]));
  }
}
