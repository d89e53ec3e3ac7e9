import { randomInt } from 'node:crypto';
import { printable } from '../base/printable.ts';
import type { AgentClient } from '../cli/client/agent-client.ts';
import { ignoreCliError } from '../cli/error.ts';
import { type FaultNode, selectFaultNodes } from '../faults/core/selectors.ts';
import type { RecordedWait } from '../faults/watch/healing.ts';
import { type Check, type Healing, untilHealed } from '../faults/watch/healing.ts';
import { SwarmWatch } from '../faults/watch/swarm-watch.ts';
import { syncDisks } from '../lab/volume-disks.ts';
import { auditWrites } from './commands/final-read.ts';
import { Reader } from './commands/reader.ts';
import { listReplicas } from './commands/retry.ts';
import { awaitRounds } from './commands/rounds.ts';
import { CommandRunner } from './commands/runner.ts';
import { runSetup } from './commands/setup.ts';
import { fillCommand } from './commands/spec.ts';
import { SuppliedVariables } from './commands/variables.ts';
import { ANOMALY_METRICS, formatMs } from './core/assertions.ts';
import { RejectionTally } from './core/command-outcome.ts';
import { countOperations } from './core/exposure.ts';
import type { Window } from './core/recording.ts';
import { VALUES_PER_RUN, WriteLedger } from './core/write-ledger.ts';
import { DiskFaults } from './disk-faults.ts';
import { findHolder } from './holder.ts';
import { findUnreportedExit } from './killed-tasks.ts';
import { type LoadTarget, urlOfPort } from './load-target.ts';
import { listMemberServices } from './member-services.ts';
import { MemberWatch } from './member-watch.ts';
import type { ScenarioOutcome } from './outcome.ts';
import type { PowerContext } from './power-failure.ts';
import { nameReplicas } from './replica-names.ts';
import { requestTargets, sendAtRate } from './requests.ts';
import { joined, messageOf, RunState, runFailure } from './run-state.ts';
import {
  allowsMissing,
  assertionsOf,
  commandsOf,
  memberListsOf,
  type Scenario,
  testsApplication,
} from './scenario.ts';
import type { GamedayService } from './service.ts';
import { runStep, type StepContext } from './step-run.ts';
import {
  expandSteps,
  fillStep,
  placeholdersOfStep,
  type ScenarioStep,
  withNode,
} from './step-spec.ts';
import { collectLogs, readLastLines } from './task-logs.ts';
import { type ScenarioTask, TaskFinder } from './tasks.ts';
import { evaluateRun } from './verdicts.ts';
import { commandWorkload, controlPlaneWorkload, httpWorkload, type Workload } from './workloads.ts';

const HEAL_MS_MAX = 120_000;
const OBSERVATIONS_PER_SECOND = 2;
const SLOW_MANAGER = 'the manager on this node is slow to answer';
/**
 * A run's values start at a random point of this range, so that data from earlier runs cannot stand in for lost writes.
 * They fit a signed 32-bit integer, and differ from the line numbers, nanoseconds and Unix times in a listing.
 */
const FIRST_VALUE = { min: 1_000_000_000, max: 1_600_000_000 };

export interface RunContext extends Pick<PowerContext, 'disks'> {
  readonly client: AgentClient;
  readonly nodes: readonly FaultNode[];
  /** The sockets of the nodes on this machine, by node id. */
  readonly localSockets: ReadonlyMap<string, string>;
  /** Present on an existing swarm. */
  readonly service?: GamedayService;
  /** Present in the lab of a compose scenario. */
  readonly stack?: string;
  /** Present if a step has a disk fault of tasks. */
  readonly diskSocket?: string | undefined;
  readonly target: LoadTarget;
  /** The services whose tasks are watched. */
  readonly serviceIds: readonly string[];
  /** Aborted with a `CliError`. */
  readonly signal: AbortSignal;
  /** Faults that may still be in effect; the caller ends them. */
  readonly faultIds: Set<string>;
}

export const progressOf =
  ({ name }: Scenario) =>
  (text: string) =>
    console.error(printable(`${name}: ${text}`));

/** One run of a scenario: the warm-up, its steps under load, the final read and the verdicts. */
export class ScenarioRun {
  readonly #scenario: Scenario;
  readonly #context: RunContext;
  readonly #state: RunState;
  readonly #tasks: TaskFinder;
  readonly #runner: CommandRunner;
  readonly #stepContext: StepContext;
  readonly #variables: SuppliedVariables;
  readonly #watch: SwarmWatch;
  readonly #members: MemberWatch;
  readonly #ledger: WriteLedger;
  readonly #rejections: RejectionTally;
  readonly #reader: Reader | undefined;
  readonly #workloads: Workload[] = [];
  readonly #observe = joined(() =>
    this.#watch.observe(this.#members.abandoned.map(({ service }) => service)).catch(messageOf),
  );
  #target: LoadTarget;
  #steps: readonly ScenarioStep[] = [];

  constructor(scenario: Scenario, context: RunContext) {
    const { client, nodes, stack, target, service, faultIds } = context;
    const state: RunState = new RunState(context.signal, (text) =>
      progressOf(scenario)(nameReplicas(text, state.recording, stack !== undefined, nodes)),
    );
    this.#scenario = scenario;
    this.#context = context;
    this.#state = state;
    this.#target =
      target.requestsTo === 'built-in' ? { ...target, url: urlOfPort(service?.port) } : target;
    this.#tasks = new TaskFinder(client.socketPath, nodes, stack);
    this.#runner = new CommandRunner(client.socketPath, context.localSockets, this.#tasks);
    const isSafe = scenario.expect.some(({ isOfSafe }) => isOfSafe);
    const lists = memberListsOf(scenario);
    const clusterOf = (name: string) => this.#tasks.clusterOf(name, lists);
    this.#stepContext = {
      clusterOf,
      isStrict: isSafe,
      tasks: this.#tasks,
      disks: context.disks,
      diskFaults: context.diskSocket === undefined ? undefined : new DiskFaults(context.diskSocket),
      storage: scenario.compose && {
        deployedAtMs: Date.now(),
        checksData: scenario.writes !== undefined || isSafe,
        clusterOf,
        listAddressed: () =>
          [scenario.writes?.command, scenario.writes?.read].flatMap((command) =>
            command?.target
              ? this.#tasks.find(fillCommand(command, this.#variables.values).target)
              : [],
          ),
      },
      state,
      client,
      faultIds,
      runner: this.#runner,
      defaults: stack === undefined ? undefined : { stack, paths: 'all' },
      untilExposed: (faultsEndMs) => this.#untilExposed(faultsEndMs),
      untilHealed: (waits, hit, killed) =>
        this.#untilHealthy(`not healed within ${formatMs(HEAL_MS_MAX)}`, waits, hit, killed),
    };
    this.#variables = new SuppliedVariables(scenario.supplied, this.#stepContext);
    this.#ledger = new WriteLedger(
      randomInt(FIRST_VALUE.min, FIRST_VALUE.max),
      assertionsOf(scenario).some(({ metric }) => metric === ANOMALY_METRICS.rejected),
    );
    this.#rejections = new RejectionTally(scenario.writes?.rejected);
    this.#reader =
      scenario.writes &&
      new Reader(this.#stepContext, {
        ...scenario.writes,
        variables: this.#variables,
        ledger: this.#ledger,
        clusterOf,
      });
    const readLog = async (taskId: string) => {
      const task = (await this.#tasks.list().catch(ignoreCliError))?.find(
        ({ id }) => id === taskId,
      );
      return task ? readLastLines(client.socketPath, task) : [];
    };
    this.#members = new MemberWatch(
      state,
      { sight: (names, epochMs) => this.#tasks.sight(names, epochMs), readLog },
      allowsMissing(scenario),
      scenario.expect.some(({ metric }) => metric === 'members.missing'),
    );
    const onCompleted = (name: string) => {
      if (state.hasStarted) state.warnings.add(warnOfOneOff(name));
    };
    this.#watch = new SwarmWatch(
      client.socketPath,
      nodes,
      context.serviceIds,
      (kind, text, task) => {
        if (state.hasStarted)
          state.recording.changes.push({ atMs: state.now(), kind, text, ...(task && { task }) });
      },
      stack === undefined ? undefined : { name: stack, onCompleted },
    );
  }

  async run(): Promise<ScenarioOutcome> {
    const [scenario, state] = [this.#scenario, this.#state];
    const { recording } = state;
    const { writes } = scenario;
    let stoppedBy: string | undefined;
    const describeStop = (error: unknown) => messageOf(state.signal.reason ?? error);
    const stopWatching = sendAtRate(OBSERVATIONS_PER_SECOND, async () => {
      if (state.hasStarted) await this.#members.observe();
    });
    try {
      stoppedBy = await this.#runSteps().then(() => undefined, describeStop);
      if (writes && this.#reader)
        recording.audit = state.hasStarted
          ? await auditWrites(state, writes, this.#reader, this.#ledger, this.#members)
          : this.#ledger.inconclusive('the run did not start');
      stoppedBy ??= await this.#members.untilSettled().then(() => undefined, describeStop);
    } finally {
      this.#runner.closeIdleShells();
      await stopWatching();
    }
    await this.#members.close();
    if (scenario.expect.some(({ metric }) => metric === 'members.missing'))
      for (const { service } of this.#members.absent) state.warnings.delete(warnOfOneOff(service));
    recording.history = this.#ledger.history;
    if (testsApplication(scenario))
      for (const fault of recording.faults) fault.operations = countOperations(recording, fault);
    const { measurements, verdicts, warnings, failedAt } = evaluateRun({
      scenario,
      steps: this.#steps,
      recording,
      watchesTasks: this.#context.serviceIds.length > 0,
      isComplete: stoppedBy === undefined,
    });
    if (stoppedBy !== undefined && !this.#context.signal.aborted)
      failedAt.push({ fromMs: recording.steps.at(-1)?.fromMs ?? -HEAL_MS_MAX, toMs: state.now() });
    const { url, requestsTo, warning } = this.#target;
    const otherWrites = this.#context.service ? 'control-plane' : 'none';
    return {
      scenario,
      url,
      requestsTo,
      writesTo: writes ? 'application' : otherWrites,
      recording,
      measurements,
      verdicts,
      warnings: [
        ...(warning ? [warning] : []),
        ...state.warnings,
        ...this.#rejections.warnings,
        ...warnings,
      ],
      logs: await this.#collectLogs(failedAt),
      stoppedBy,
      ...(scenario.replay && { replay: scenario.replay }),
    };
  }

  async #runSteps(): Promise<void> {
    this.#steps = expandSteps(this.#scenario, this.#context.nodes);
    // A mistyped address must end the run before any request goes to it.
    if (this.#steps.some(namesHolder)) await this.#findHolder();
    await this.#refreshTasks();
    const { service } = this.#context;
    const lease = service && controlPlaneWorkload(this.#state, service, !this.#scenario.writes);
    const start = (isEarly: boolean) =>
      this.#workloads
        .filter((one) => one !== lease && (one.needsWarmUp ?? false) === isEarly)
        .map((one) => one.start());
    // The setup and the warm-up can outlast the lease.
    const stops = lease ? [lease.start()] : [];
    try {
      await runSetup(this.#stepContext, this.#scenario.setup, this.#variables);
      await this.#addHttpWorkload();
      if (lease) this.#workloads.push(lease);
      await this.#addCommandWorkloads();
      stops.push(...start(true));
      const subject = this.#scenario.compose ? 'application' : 'swarm';
      await this.#untilHealthy(`no fault was started, because the ${subject} is not healthy`, []);
      await this.#refreshTasks();
      await this.#reader?.prepare();
      await this.#reader?.findReadable();
      // A real application was installed long before its power fails.
      await syncDisks([...(this.#context.disks?.values() ?? [])].flat());
      await this.#members.fix(
        await listMemberServices(this.#scenario, this.#tasks, this.#usedServiceIds),
      );
      this.#state.start();
      if (this.#reader) stops.push(this.#reader.start());
      stops.push(...start(false), sendAtRate(OBSERVATIONS_PER_SECOND, this.#observe));
      for (const step of this.#steps) {
        await this.#variables.refresh(placeholdersOfStep(step));
        const filled = fillStep(step, this.#variables.values);
        await runStep(
          this.#stepContext,
          namesHolder(step) ? withNode(filled, 'holder', await this.#findHolder()) : filled,
        );
        await this.#refreshTasks();
      }
    } finally {
      await Promise.all(stops.map((stop) => stop()));
    }
  }

  /** The services that the run has watched or entered, without Shoal's own. */
  get #usedServiceIds(): string[] {
    const { service, serviceIds } = this.#context;
    return [...serviceIds, ...this.#runner.serviceIds].filter((id) => id !== service?.id);
  }

  async #refreshTasks(): Promise<void> {
    if (this.#scenario.compose || commandsOf(this.#scenario).some(({ place }) => place !== 'host'))
      await this.#tasks.refresh();
  }

  #requestTargets() {
    return requestTargets(
      this.#target.url,
      selectFaultNodes(this.#scenario.load.via, this.#context.nodes),
    );
  }

  #findHolder(): Promise<string> {
    const url = this.#requestTargets()[0]?.url;
    if (!url)
      throw runFailure(
        "{holder} needs a floating address in the load's 'url': set load.url to a service's shoal.address, or name a node instead of {holder}",
      );
    return findHolder(this.#context.client, url);
  }

  async #addHttpWorkload(): Promise<void> {
    if (this.#target.url === '') return;
    const isBuiltIn = this.#target.requestsTo === 'built-in';
    const workload = httpWorkload(
      this.#state,
      this.#scenario.load,
      this.#requestTargets(),
      isBuiltIn,
    );
    const problem = this.#target.isOptional && (await workload.healthCheck().run());
    if (problem)
      this.#target = {
        requestsTo: 'none',
        url: '',
        warning: `no requests are sent, because ${problem}`,
      };
    else this.#workloads.push(workload);
  }

  async #addCommandWorkloads(): Promise<void> {
    const { load, writes } = this.#scenario;
    const { recording } = this.#state;
    const { firstValue } = this.#ledger;
    const { storage } = this.#stepContext;
    if (writes && storage)
      storage.writing = {
        sinceMs: Date.now(),
        hasValue: (text) => this.#ledger.valuesIn(text).length > 0,
      };
    if (load.command)
      this.#workloads.push(
        await commandWorkload('load', this.#stepContext, this.#variables, {
          command: load.command,
          rate: load.rate,
          firstValue: firstValue + VALUES_PER_RUN,
          samples: recording.requests,
        }),
      );
    if (writes)
      this.#workloads.push(
        await commandWorkload('write', this.#stepContext, this.#variables, {
          ...writes,
          firstValue,
          samples: recording.writes,
          onWarmUp: (value) => this.#ledger.ignore(value),
          onOutcome: (value, { atMs, tookMs }, result) =>
            this.#ledger.addWrite({
              value,
              place: result.place,
              startMs: atMs,
              endMs: atMs + tookMs,
              outcome: this.#rejections.classify(result),
            }),
        }),
      );
  }

  async #untilExposed(faultsEndMs: number): Promise<void> {
    const { writes } = this.#scenario;
    if (!writes || !this.#reader) return;
    const writers = listReplicas(
      this.#stepContext,
      fillCommand(writes.command, this.#variables.values),
    );
    const replicas = { write: Math.max(1, writers.length), read: this.#reader.replicaCount };
    await awaitRounds(this.#state, this.#scenario, this.#ledger, replicas, faultsEndMs);
  }

  /** @returns The time at which everything was healthy. */
  #untilHealthy(
    otherwise: string,
    waits: RecordedWait[],
    hit: readonly string[] = [],
    killed: readonly ScenarioTask[] = [],
  ): Promise<number> {
    const state = this.#state;
    const ofWorkloads = this.#workloads.map((workload) => workload.healthCheck());
    // The first two checks establish that the manager's view of the tasks is current.
    const checks = (checkMembers: Check['run']): Check[] => [
      {
        slow: 'the nodes are slow to answer',
        run: () => this.#watch.checkNodes([...this.#context.faultIds]),
      },
      { slow: SLOW_MANAGER, run: () => findUnreportedExit(this.#tasks, killed) },
      { slow: SLOW_MANAGER, run: checkMembers },
      { slow: SLOW_MANAGER, run: this.#observe },
      ...ofWorkloads,
    ];
    const startMs = state.now();
    let reportAtMs = 5_000;
    const healing: Healing = {
      now: () => state.now(),
      sleep: (ms) => state.sleep(ms),
      onProblem: (problem) => {
        const waitedMs = state.now() - startMs;
        if (waitedMs > HEAL_MS_MAX) throw runFailure(`${otherwise}: ${problem}`);
        if (waitedMs < reportAtMs) return;
        reportAtMs = 2 * waitedMs;
        state.progress(`waiting: ${problem}`);
      },
    };
    return this.#members.untilBack(waits, (run) => untilHealed(checks(run), waits, healing), hit);
  }

  /** On an existing swarm, only the logs of services that the scenario names belong in its report. */
  async #collectLogs(windows: readonly Window[]) {
    const { client, stack } = this.#context;
    const named = this.#usedServiceIds;
    if (windows.length === 0 || (stack === undefined && named.length === 0)) return [];
    const all = (await this.#tasks.list().catch(ignoreCliError)) ?? [];
    const tasks = all.filter(({ serviceId }) => stack !== undefined || named.includes(serviceId));
    return collectLogs(client.socketPath, tasks, windows, Date.now() - this.#state.now());
  }
}

const warnOfOneOff = (service: string) =>
  `service ${service} exited with code 0 during the steps, and was taken for a one-off service: if the steps depend on it, wait for its result in 'setup'`;

const namesHolder = (step: ScenarioStep) => placeholdersOfStep(step).includes('holder');
