/** Decides the outcome of `stack deploy --wait`, from all services of the deployment at once. */

import { groupBy } from '../../base/collections.ts';
import { listSome } from '../../base/list-some.ts';
import { printable } from '../../base/printable.ts';
import type { ReleaseResult } from '../../model/releases.ts';
import { isTerminal, type TaskState } from '../../model/service-model.ts';
import { hasCause } from '../../model/task-causes.ts';
import { DOCKER_UPDATE } from '../../model/update-config.ts';
import type { ServiceJson, TaskJson } from '../client/docker-json.ts';
import { errorOf } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { StackService } from '../compose/convert.ts';
import { about, type CliError, specError } from '../error.ts';
import { readLastLines } from '../service/logs.ts';
import { confirmPorts } from './closed-ports.ts';
import { describeSpared, hasOwnFailure, isPausedByCluster } from './clusters.ts';
import { findAwaited, type StartingService, type Startup } from './crash-loops.ts';
import { type Download, listDownloads } from './download-clock.ts';
import {
  couldNotStart,
  describeEnd,
  findFinalFailure,
  readFailure,
  suggestStopFirst,
} from './failures.ts';
import { measureProgress, nameBlockers, newestFirst } from './progress.ts';
import {
  describeFailedRollback,
  describeRolledBackAlone,
  quoteHold,
  readShownState,
  readShownVerdict,
} from './verdict.ts';
import { awaitReplaced, CONTINUES, poll, type WaitOptions, waitingFor } from './wait.ts';

/** Outside an update the swarm restarts a task for ever. A replica that has failed this often is in a crash loop. */
const FAILURES_MAX = 3;
const LOG_LINES = 10;
const NAMES_SHOWN_MAX = 3;

interface Watched extends Pick<StackService, 'name' | 'where' | 'runsOnce'>, StartingService {
  startup: Startup;
  /** The result of the last look. */
  latest?: ServiceProgress;
  /** The user has been told why its crash loop does not end the wait. */
  isExcused?: true;
  /** What `identify` returned when the service was deployed. */
  readonly identity: string;
  readonly isWritten: boolean;
  /** The ended tasks that were seen. The managers may keep fewer. */
  readonly failed: Map<string, TaskJson>;
  shown: string;
  /** The most replicas that have run at once. */
  peak: number;
}

interface ServiceProgress {
  readonly of: Watched;
  readonly text: string;
  /** The rest of the monitor period; `undefined` until all tasks run. */
  readonly restMs: number | undefined;
  readonly waiting: readonly string[];
  readonly downloads?: readonly Download[];
  /** Some replicas are not running. */
  readonly isShort?: boolean;
  /** The last failed task of a replica that is in a crash loop. */
  readonly crashed?: TaskJson | undefined;
}

/** The reads through which a watch sees its services. */
export type WatchSource = Pick<SwarmApi, 'stackTasks' | 'services' | 'service'>;

/** Scaling does not make a service that of another deployment. */
const identify = ({ ID, Spec }: ServiceJson) => JSON.stringify({ ID, ...Spec, Mode: undefined });

const wasNotReady = (task: TaskJson) => hasCause(errorOf(task), 'notReady');
const describeLoop = (last: TaskJson) =>
  `${wasNotReady(last) ? 'has failed' : 'keeps failing'}, and the swarm keeps restarting it: ${describeEnd(last)}`;

/** Returns whether a task of the service counts as running only after it has passed a check. */
export function hasCheck({ Spec }: Pick<ServiceJson, 'Spec'>): boolean {
  const [kind = 'NONE'] = Spec.TaskTemplate.ContainerSpec.Healthcheck?.Test ?? [];
  return kind !== 'NONE' || Spec.Labels?.['shoal.check'] !== undefined;
}

/** Likely causes come first: dependencies before their dependants, and waiting services before crashing ones. */
function sortByBlame(looks: readonly ServiceProgress[]): ServiceProgress[] {
  const rank = ({ of, restMs }: ServiceProgress) =>
    restMs === undefined ? Math.min(of.failed.size, 1) : 2;
  const short = new Set(looks.flatMap(({ of, restMs }) => (restMs === undefined ? of.name : [])));
  const depth = ({ of, restMs }: ServiceProgress) =>
    restMs === undefined
      ? of.needs
          .values()
          .filter((name) => short.has(name))
          .toArray().length
      : short.size;
  return looks.toSorted((a, b) => depth(a) - depth(b) || rank(a) - rank(b));
}

/** Returns the start of an error, so that a dependency that is not running comes before its effect. */
const describeUnready = (needed: readonly Watched[]) =>
  needed
    .flatMap(({ latest }) => (latest?.isShort ? `${latest.text}; ` : []))
    .slice(0, NAMES_SHOWN_MAX)
    .join('');

/** Watches the services and tasks of one deployment until it has converged or failed. */
export class DeployWatch {
  /** Set once the deployment is known to have failed. */
  failure: { readonly error: CliError; readonly result: ReleaseResult } | undefined;
  readonly #api: SwarmApi;
  readonly #source: WatchSource;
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
  readonly #convergedSinceMs = new Map<string, number>();
  /** When each task was first seen, or last seen waiting for its restart delay. */
  readonly #attemptMs = new Map<string, number>();

  /** @param nowMs The managers' time. Without it, the monitor period of a task begins when it is first seen here. */
  constructor(api: SwarmApi, stack: string, nowMs = -Infinity, source: WatchSource = api) {
    const createdMs = performance.now();
    this.#api = api;
    this.#source = source;
    this.#stack = stack;
    this.#managerNowMs = () => nowMs + performance.now() - createdMs;
  }

  /** Must be called before the first write. */
  async begin(options: WaitOptions): Promise<void> {
    this.#options = options;
    for (const { ID, Status } of await this.#source.stackTasks(this.#stack)) {
      this.#earlier.add(ID);
      if (isTerminal(Status.State as TaskState)) this.#old.add(ID);
    }
  }

  /** @param kept The present service, if the deployment has not written it. */
  async add(
    {
      name,
      where,
      runsOnce,
      dependsOn,
    }: Pick<StackService, 'name' | 'where' | 'runsOnce' | 'dependsOn'>,
    kept: ServiceJson | undefined,
  ): Promise<void> {
    const identity = identify(kept ?? (await this.#source.service(name)));
    const progress = { failed: new Map<string, TaskJson>(), shown: '', peak: 0 };
    // Services are added in the order of their dependencies.
    const direct = this.#watched.filter((one) =>
      dependsOn.some(({ service }) => service === one.name),
    );
    const needs = new Set(direct.flatMap((one) => [...one.needs, one.name]));
    this.#watched.push({
      name,
      where,
      runsOnce,
      identity,
      needs,
      startup: { kind: 'starting' },
      isWritten: !kept,
      ...progress,
    });
  }

  /** @throws CliError once a service is known to have failed. */
  async check(): Promise<readonly ServiceProgress[]> {
    if (this.failure) throw this.failure.error;
    if (this.#watched.length === 0) return [];
    // Read the tasks first: the status of an update is written before its first task runs.
    const current = await this.#source.stackTasks(this.#stack, { '_up-to-date': ['true'] });
    const tasks = groupBy(current, (one) => one.ServiceID);
    const services = await this.#readServices();
    this.#services = this.#watched.flatMap(({ name }) => services.get(name) ?? []);
    const looks: ServiceProgress[] = [];
    for (const one of this.#watched) {
      const service = services.get(one.name);
      if (service === undefined) throw this.#fail(one, 'was removed during the deployment');
      one.latest = await this.#evaluate(one, service, tasks.get(service.ID) ?? []);
      looks.push(one.latest);
    }
    for (const { of, crashed } of looks) if (crashed) await this.#checkLoop(of, crashed);
    return looks;
  }

  /** Prints why each task is waiting. @throws CliError if a crash loop has lasted until now. */
  explainTimeout(): void {
    const looks = sortByBlame(this.#watched.flatMap(({ latest }) => latest ?? []));
    for (const line of looks.flatMap(({ waiting }) => waiting)) this.#notify(line);
    for (const { of, crashed } of looks)
      if (crashed)
        throw this.#fail(
          of,
          describeLoop(crashed),
          this.#findAwaited(of).filter(({ startup }) => startup.kind === 'starting'),
        );
  }

  /** Waits until all tasks have run for their monitor period. The timeout begins anew with each replica that runs. */
  async wait(): Promise<void> {
    const countStarted = () => this.#watched.reduce((sum, { peak }) => sum + peak, 0);
    let open = await this.#listOpen();
    for (let least = open.length; open[0] !== undefined; least = Math.min(least, open.length)) {
      const restMs = Math.max(...open.map((one) => one.restMs ?? 0));
      const timeoutMs = this.#options.timeoutMs + Math.ceil(restMs / 1000) * 1000;
      const starting = open.filter((one) => one.restMs === undefined).length;
      const { where } = open[0].of;
      const started = countStarted();
      const onTimeout = () => this.explainTimeout();
      const options = { remedy: CONTINUES, ...this.#options, timeoutMs, onTimeout };
      const next = poll({ ...options, print: () => {} }, async () => {
        const now = await this.#listOpen();
        const texts = now.map((one) => one.text);
        const text = texts.slice(0, NAMES_SHOWN_MAX).join('; ');
        const isMonitoring = starting > 0 && now.every((one) => one.restMs !== undefined);
        const hasAdvanced = now.length < least || countStarted() > started;
        const downloads = now.flatMap((one) => one.downloads ?? []);
        return hasAdvanced || isMonitoring ? { text, result: now } : { text, downloads };
      });
      open = await about(where, next);
    }
    const listTasks = () => this.#source.stackTasks(this.#stack);
    await awaitReplaced(this.#api, this.#services, listTasks, this.#options);
    this.#checkRolledBackAlone();
    if (!this.#options.ignoresClosedPorts)
      await confirmPorts(this.#api, this.#services, this.#options);
  }

  /** The other replicas run the release, so it stays a target for `stack rollback`. */
  #checkRolledBackAlone(): void {
    for (const service of this.#services) {
      const text = describeRolledBackAlone(service);
      if (text === undefined) continue;
      const { name = '', where = '' } =
        this.#watched.find((one) => one.name === service.Spec.Name) ?? {};
      const cause = `${name} ${text}`;
      this.failure = { error: specError(where, cause), result: { outcome: 'deployed' } };
      throw this.failure.error;
    }
  }

  /** Prints the progress of each service, and returns those that are not done. */
  async #listOpen(): Promise<readonly ServiceProgress[]> {
    const looks = await this.check();
    for (const { of, text } of looks) {
      if (text !== of.shown) this.#options.print(printable(text));
      of.shown = text;
    }
    return sortByBlame(looks.filter(({ restMs }) => restMs !== 0));
  }

  async #evaluate(
    of: Watched,
    service: ServiceJson,
    all: readonly TaskJson[],
  ): Promise<ServiceProgress> {
    const expected = of.runsOnce ? 'completion' : 'update';
    const progress = measureProgress(service, all, expected, this.#old);
    const { phase, tasks, converged, isShort, waiting, downloads } = progress;
    for (const { ID, DesiredState } of tasks)
      if (DesiredState === 'ready' || !this.#attemptMs.has(ID))
        this.#attemptMs.set(ID, performance.now());
    of.peak = Math.max(of.peak, converged.length);
    if (phase === 'awaits-agent') throw this.#giveUpWaiting(of, service);
    // The member whose failure has paused this one explains the failure better.
    const isUntouched = isPausedByCluster(service) && this.#services.some(hasOwnFailure);
    if (isUntouched) return { of, text: progress.text, waiting, restMs: undefined };
    if (phase === 'paused' || readShownState(service)?.startsWith('rollback'))
      throw await this.#failUpdate(of, service);
    if (identify(service) !== of.identity)
      throw this.#fail(
        of,
        `was changed by another command, which superseded this deployment: see 'shoal stack history ${this.#stack}'`,
      );
    if (phase === 'still-down') throw this.#fail(of, describeFailedRollback(service) ?? '');
    for (const task of progress.failed) {
      if (!of.failed.has(task.ID) && !this.#old.has(task.ID))
        this.#options.notify?.(printable(`${of.name}: a task has failed: ${describeEnd(task)}`));
      of.failed.set(task.ID, task);
    }
    // The updater decides about the failures of an update.
    const isUnmanaged = isShort && (!progress.isUpdating || of.runsOnce);
    if (isUnmanaged) await this.#checkFinalFailure(of, service, tasks);
    const crashed = isUnmanaged ? this.#findCrashed(of, service, converged) : undefined;
    const text = progress.hasBlockers
      ? progress.text + (await nameBlockers(this.#api, of.name))
      : progress.text;
    // Note the time at every look: a task is updated again when it passes its monitor period.
    const sinceMs = this.#findLatestMs(service.JobStatus?.Schedule ? [] : converged);
    if (phase === 'open') {
      of.startup = crashed
        ? { kind: 'looping', attemptMs: this.#attemptMs.get(crashed.ID) ?? 0 }
        : { kind: 'starting' };
      return { of, text, waiting, downloads, crashed, isShort, restMs: undefined };
    }
    // A completed task needs no monitoring, and nothing waits for the runs of a schedule.
    const running = converged.filter(({ Status }) => Status.State === 'running');
    of.startup = { kind: 'up', sinceMs, isVerified: running.length === 0 || hasCheck(service) };
    const monitorNs = service.Spec.UpdateConfig?.Monitor;
    const monitorMs = monitorNs ? monitorNs / 1e6 : DOCKER_UPDATE.monitorMs;
    const restMs = Math.max(0, this.#findLatestMs(running) + monitorMs - performance.now());
    return { of, text, waiting, restMs };
  }

  /** Returns when the last of the tasks converged. Never too early: a task's last update is not earlier than its start. */
  #findLatestMs(tasks: readonly TaskJson[]): number {
    return tasks.reduce((latestMs, { ID, UpdatedAt = '' }) => {
      const ageMs = Math.max(0, this.#managerNowMs() - Date.parse(UpdatedAt)) || 0;
      return Math.max(
        latestMs,
        this.#convergedSinceMs.getOrInsertComputed(ID, () => performance.now() - ageMs),
      );
    }, -Infinity);
  }

  async #checkFinalFailure(of: Watched, service: ServiceJson, tasks: readonly TaskJson[]) {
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
        this.#listNeeded(of),
      );
    }
  }

  #findCrashed(
    of: Watched,
    service: ServiceJson,
    converged: readonly TaskJson[],
  ): TaskJson | undefined {
    // For these services, the restart policy says how often they may fail.
    if (of.runsOnce || service.JobStatus || service.Spec.TaskTemplate.RestartPolicy?.MaxAttempts)
      return undefined;
    const slots = groupBy(newestFirst([...of.failed.values()]), (one) => one.Slot ?? one.NodeID);
    for (const { Slot, NodeID } of converged) slots.delete(Slot ?? NodeID);
    for (const [last, ...earlier] of slots.values()) {
      if (last === undefined || this.#old.has(last.ID)) continue;
      if (wasNotReady(last) || earlier.length + 1 >= FAILURES_MAX) return last;
    }
    return undefined;
  }

  #findAwaited(of: Watched): Watched[] {
    return findAwaited(of, this.#watched, this.#options.timeoutMs);
  }

  /** @throws CliError unless another service may explain the crash loop. */
  async #checkLoop(of: Watched, crashed: TaskJson): Promise<void> {
    const awaited = couldNotStart(crashed) ? [] : this.#findAwaited(of).map(({ name }) => name);
    if (awaited.length > 0 && of.isExcused) return;
    await this.#showLog(of, crashed);
    if (awaited.length === 0) throw this.#fail(of, describeLoop(crashed));
    of.isExcused = true;
    this.#notify(
      `${of.name}: still waiting, because ${listSome(awaited, NAMES_SHOWN_MAX)} may not have finished starting`,
    );
  }

  /** The release is not at fault, and its update resumes by itself. */
  #giveUpWaiting({ name, where }: Watched, service: ServiceJson): CliError {
    const cause = `${name}${quoteHold(service)}`;
    this.failure = { error: specError(where, cause), result: { outcome: 'unconfirmed', cause } };
    return this.failure.error;
  }

  /** Tells the cause at once, and then waits for the end of a rollback, so that the error says what runs. */
  async #failUpdate(of: Watched, service: ServiceJson): Promise<CliError> {
    const { State: state = '', Message: message = '' } = service.UpdateStatus ?? {};
    const all = newestFirst(await this.#api.tasks({ service: [service.ID] })).reverse();
    const tasks = all.filter(({ ID }) => !this.#earlier.has(ID));
    const { task: failed, cause = await this.#readCause(of, state, message) } = readFailure(
      service,
      all,
      tasks,
    );
    const isUndone = state.startsWith('rollback');
    if (isUndone) this.#notify(`${of.name}: rolling back: ${cause}`);
    const needed = this.#listNeeded(of);
    const hint = suggestStopFirst(failed, all) + describeSpared(service, failed);
    // Without a failed task, the first new one has the log of the bad version.
    const culprit = failed ?? tasks[0];
    if (culprit) await this.#showLog(of, culprit);
    const { finding, remedy: advice } = readShownVerdict(service) ?? {};
    // The stack's rollback would be refused for the same reason.
    const remedy =
      finding?.cause === 'rollback-refused'
        ? advice
        : `'shoal stack rollback ${this.#stack}' returns the whole stack to its last good release`;
    if (!isUndone)
      return this.#fail(of, `failed, and its update is paused: ${cause}; ${remedy}${hint}`, needed);

    const states = await poll({ ...this.#options, print: () => {} }, async () => {
      const services = await this.#readServices();
      const result = new Map(
        this.#watched.map((one) => [one, services.get(one.name)?.UpdateStatus?.State]),
      );
      const text = `${of.name}: update failed, and its rollback has not finished: ${cause}${quoteHold(services.get(of.name))}`;
      if (![...result.values()].includes('rollback_started')) return { text, result };
      return { text, downloads: listDownloads(await this.#source.stackTasks(this.#stack)) };
    }).catch((error) => {
      this.failure = { error, result: { outcome: 'failed', cause: `${of.name}: ${cause}` } };
      throw error;
    });
    if (states.get(of) !== 'rollback_completed')
      return this.#fail(
        of,
        `failed, and its rollback did not complete: ${cause}: see 'shoal service ps ${of.name}'`,
      );
    const spared = new Set(
      (await this.#readServices())
        .values()
        .filter(isPausedByCluster)
        .map(({ Spec }) => Spec.Name)
        .toArray(),
    );
    const describeOthers = (what: string, isUpdating: boolean) => {
      const names = [...states].flatMap(([one, now]) =>
        one.isWritten &&
        !spared.has(one.name) &&
        now !== 'rollback_completed' &&
        (now === 'updating') === isUpdating
          ? one.name
          : [],
      );
      if (names.length === 0) return '';
      return `; ${what} ${names.length > NAMES_SHOWN_MAX ? `${names.length} other services` : names.join(', ')}`;
    };
    const others =
      describeOthers('the new version stays in', false) +
      describeOthers('the update continues in', true);
    const rest = others && `${others}, and ${remedy}`;
    const error = specError(
      of.where,
      `${describeUnready(needed)}${of.name}: update failed and was rolled back: ${cause}${rest}${hint}`,
    );
    this.failure = { error, result: { outcome: 'rolled-back' } };
    return error;
  }

  /** Without a verdict, the status of a completed rollback no longer has its cause, but the release does. */
  async #readCause({ name }: Watched, state: string, message: string): Promise<string> {
    const isOver = state === 'rollback_completed';
    const history = isOver ? await this.#api.stackHistory(this.#stack) : undefined;
    return this.#api.client.withNames(
      history?.releases.at(-1)?.cause?.replace(`${name}: `, '') ?? message,
    );
  }

  #listNeeded({ needs }: Watched): Watched[] {
    return this.#watched.filter(({ name }) => needs.has(name));
  }

  #notify(line: string): void {
    (this.#options.notify ?? this.#options.print)(printable(line));
  }

  #fail({ name, where }: Watched, text: string, needed: readonly Watched[] = []): CliError {
    const cause = `${describeUnready(needed)}${name} ${text}`;
    this.failure = { error: specError(where, cause), result: { outcome: 'failed', cause } };
    return this.failure.error;
  }

  async #showLog({ name }: Watched, task: TaskJson): Promise<void> {
    const lines = await readLastLines(this.#api.client.socketPath, task, LOG_LINES);
    if (lines.length > 0) this.#notify(`${name}: the last lines of task ${task.ID.slice(0, 12)}:`);
    for (const line of lines) this.#notify(`  ${line}`);
  }

  async #readServices(): Promise<ReadonlyMap<string, ServiceJson>> {
    return new Map((await this.#source.services(this.#stack)).map((one) => [one.Spec.Name, one]));
  }
}
