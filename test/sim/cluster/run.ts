import { Prng } from '../../../src/base/prng.ts';
import {
  isTerminal,
  type ServiceObject,
  type TaskObject,
} from '../../../src/model/service-model.ts';
import { Violation } from '../raft/violation.ts';
import { Nemesis } from './nemesis.ts';
import { ClusterWorld, type Conditions, type OrchestratorClass } from './world.ts';

export interface RunOptions {
  readonly orchestrator: OrchestratorClass;
  readonly trace?: (line: string) => void;
  /** The managers' wall clock steps by a year or two, a few times. */
  readonly hasClockSteps?: boolean;
}

export interface RunResult {
  readonly seed: number;
  /** The violated invariant. */
  readonly failure: string | undefined;
  readonly commits: number;
  readonly refusals: number;
  readonly leaders: number;
  readonly services: number;
  readonly restarts: number;
  readonly replacements: number;
  readonly faults: ReadonlyMap<string, number>;
}

const FAULTS_MS = 90_000;
/** Time limit to reach the desired state after the last fault. */
const CONVERGE_MS = 300_000;
/** Time without changes after that. */
const QUIET_MS = 20_000;

/** Simulates a cluster from a seed and checks it. */
export function runSeed(seed: number, options: RunOptions): RunResult {
  const conditions = conditionsOf(seed);
  const world = new ClusterWorld(seed, { ...options, conditions });
  const nemesis = new Nemesis(world);
  if (options.hasClockSteps) planClockSteps(world);
  let failure: string | undefined;
  try {
    simulate(world, nemesis);
  } catch (error) {
    failure = reasonOf(error);
    world.trace(failure);
  }
  const { commits, refusals, leaders, checker } = world;
  return {
    seed,
    failure,
    commits,
    refusals,
    leaders,
    services: checker.services.size,
    restarts: checker.restarts,
    replacements: checker.replacements,
    faults: nemesis.counts,
  };
}

function planClockSteps(world: ClusterWorld): void {
  const { prng, time } = world;
  const step = () => {
    world.stampStepMs = (50 + prng.nextBelow(3)) * 365 * 86_400_000;
    world.trace(`clock offset ${world.stampStepMs}`);
  };
  step();
  for (let i = 0; i < 4; i++) time.at(prng.nextBelow(FAULTS_MS), step);
}

export function conditionsOf(seed: number): Conditions {
  const prng = new Prng(seed ^ 0x5ea);
  const isRough = prng.chance(0.5);
  return {
    timing: { stepMs: [5, 600], stopMs: [10, 4_000], runMs: [100, 8_000] },
    delayMs: isRough ? [1, 800] : [1, 50],
    lossChance: isRough ? 0.15 : 0,
    repeatChance: isRough ? 0.2 : 0,
    commitMs: isRough ? [1, 60] : [1, 5],
    detectionMs: [500, 4_000],
    electionMs: [100, 4_000],
    skewMs: isRough ? 3_000 : 50,
  };
}

function simulate(world: ClusterWorld, nemesis: Nemesis): void {
  const { prng, time } = world;
  world.changeLeader(10);
  for (let i = 3 + prng.nextBelow(3); i > 0; i--) nemesis.addNode();
  for (let i = 1 + prng.nextBelow(3); i > 0; i--) nemesis.createService();
  const faults = 3 + prng.nextBelow(25);
  for (let i = 0; i < faults; i++)
    time.at(2_000 + prng.nextFloat() * (FAULTS_MS - 2_000), () => nemesis.injectFault());
  time.run(FAULTS_MS);
  world.trace('- healing');
  // The last faults end on their own first.
  time.at(FAULTS_MS + 35_000, () => nemesis.heal());
  time.run(FAULTS_MS + 36_000);
  const hasConverged = time.run(
    FAULTS_MS + 36_000 + CONVERGE_MS,
    () => faultOf(world) === undefined,
    500,
  );
  if (!hasConverged) throw new Violation(`no convergence: ${faultOf(world)}`);
  // Updates are monitored for a while after their last task.
  time.run(time.nowMs + 30_000);
  const before = world.commits;
  time.run(time.nowMs + QUIET_MS);
  if (world.commits !== before) throw new Violation('changes continue after convergence');
  const fault = faultOf(world);
  if (fault !== undefined) throw new Violation(`desired state lost after convergence: ${fault}`);
}

/** First difference between desired and actual state. */
function faultOf(world: ClusterWorld): string | undefined {
  for (const service of world.store.services()) {
    const fault = serviceFault(world, service);
    if (fault !== undefined) return `${service.spec.name}: ${fault}`;
  }
  for (const id of world.checker.runningServices)
    if (world.store.service(id) === undefined) return `tasks of removed service ${id} still run`;
  return undefined;
}

function serviceFault(world: ClusterWorld, service: ServiceObject): string | undefined {
  if (service.pendingDelete === true) return 'not purged';
  const { mode } = service.spec;
  const tasks = [...world.store.tasksOfService(service.id)];
  const waiting = tasks.find(
    (task) => task.nodeId === undefined && task.desiredState === 'running',
  );
  if (waiting !== undefined) return `${waiting.id} is pending: ${waiting.status.error}`;
  const status = service.updateStatus?.state;
  if (status === 'updating' || status === 'rollback_started') return `still ${status}`;
  if (mode.kind === 'replicated-job' || mode.kind === 'global-job') {
    const nodes = [...world.store.nodes()].length;
    const total = mode.kind === 'global-job' ? nodes : mode.totalCompletions;
    const done = tasks.filter(
      (task) => task.status.state === 'complete' && task.jobIteration === service.job?.iteration,
    ).length;
    return done === total ? undefined : `${done} of ${total} tasks complete`;
  }
  const want = mode.kind === 'global' ? [...world.store.nodes()].length : mode.replicas;
  const running = tasks.filter(isRunning);
  if (running.length !== want) return `${running.length} tasks run instead of ${want}`;
  const slots = new Set(running.map(({ slot, nodeId }) => slot || nodeId));
  if (slots.size !== want) return 'two tasks run in one slot';
  const images = new Set(running.map(({ spec }) => spec.container.image));
  const isPaused = status === 'paused' || status === 'rollback_paused';
  if (
    !isPaused &&
    want > 0 &&
    (images.size !== 1 || !images.has(service.spec.task.container.image))
  )
    return `tasks run the images ${[...images]}`;
  const truth = world.checker.runningOf(service.id).length;
  if (truth !== want) return `${truth} processes run instead of ${want}`;
  const limit = Math.max(world.store.taskHistoryRetentionLimit, 1);
  for (const key of slots) {
    const rows = tasks.filter((task) => (task.slot || task.nodeId) === key).length;
    if (rows > limit) return `${rows} tasks kept in slot ${key}`;
  }
  return undefined;
}

function isRunning({ desiredState, status }: TaskObject): boolean {
  return desiredState === 'running' && status.state === 'running' && !isTerminal(status.state);
}

function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error instanceof Violation) return error.message;
  const [, ...places] = (error.stack ?? '').split('\n');
  return `${error.name}: ${error.message} ${places.slice(0, 4).join(' ').replace(/\s+/g, ' ')}`;
}
