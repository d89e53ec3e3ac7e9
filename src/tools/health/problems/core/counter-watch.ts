/** These classes tell recent trouble from old in counters that only grow. They see the counters only when somebody asks. */
import type { FailingPort } from '../wire/node-report.js';

const FAILURES_MIN = 3;
/** A port that nobody has tried for this long no longer counts as failing. */
const PORT_MEMORY_MS = 300_000;
/** Growth is shown for this long, so that every reader sees it. */
const GROWTH_MEMORY_MS = 60_000;

export interface PortAttempts {
  readonly key: string;
  readonly serviceName: string;
  /** Each task counts from when it became a backend. */
  readonly tasks: readonly {
    readonly taskId: string;
    readonly connects: number;
    readonly connectFailures: number;
  }[];
}

interface PortState {
  /** The counters at the last verdict. */
  readonly judged: ReadonlyMap<string, PortAttempts['tasks'][number]>;
  readonly failing?: Failing | undefined;
}

interface Failing extends Pick<FailingPort, 'failures' | 'attempts'> {
  readonly sinceMs: number;
  readonly lastMs: number;
  readonly taskIds: ReadonlySet<string>;
}

export class PortCounterWatch {
  #ports = new Map<string, PortState>();

  /** Returns the ports on which more than two thirds of the attempts have failed since the last verdict. */
  update(ports: readonly PortAttempts[], nowMs: number): FailingPort[] {
    const before = this.#ports;
    this.#ports = new Map(
      ports.map((port) => [port.key, judge(port, before.get(port.key), nowMs)]),
    );
    return ports.flatMap(({ key: port, serviceName: service }) => {
      const failing = this.#ports.get(port)?.failing;
      if (failing === undefined) return [];
      const { failures, attempts, sinceMs } = failing;
      const since = { ageMs: nowMs - sinceMs, isFirstSeen: true };
      return { port, service, failures, attempts, since };
    });
  }
}

function judge({ tasks }: PortAttempts, state: PortState | undefined, nowMs: number): PortState {
  const { judged = new Map(), failing: last }: Partial<PortState> = state ?? {};
  const growth = (field: 'connects' | 'connectFailures') =>
    tasks.reduce(
      (sum, task) => sum + Math.max(0, task[field] - (judged.get(task.taskId)?.[field] ?? 0)),
      0,
    );
  const [connects, failures] = [growth('connects'), growth('connectFailures')];
  const isKept =
    last &&
    nowMs - last.lastMs < PORT_MEMORY_MS &&
    tasks.some(({ taskId }) => last.taskIds.has(taskId));
  const kept = isKept ? last : undefined;
  const isBad = failures > 2 * connects && (kept !== undefined || failures >= FAILURES_MIN);
  if (!isBad && connects === 0) return { judged, failing: kept };
  const failing = {
    failures: failures + (kept?.failures ?? 0),
    attempts: failures + connects + (kept?.attempts ?? 0),
    sinceMs: kept?.sinceMs ?? nowMs,
    lastMs: nowMs,
    taskIds: new Set(tasks.map(({ taskId }) => taskId)),
  };
  return {
    judged: new Map(tasks.map((task) => [task.taskId, task])),
    failing: isBad ? failing : undefined,
  };
}

export class GrowthWatch {
  #count = 0;
  #readMs: number;
  #recent: { amount: number; fromMs: number; seenMs: number } | undefined;

  /** @param startMs The counter was 0 then, as far as is known. */
  constructor(startMs: number) {
    this.#readMs = startMs;
  }

  /** Returns by how much the counter has grown lately, and within what time. */
  update(count: number, nowMs: number): { amount: number; withinMs: number } | undefined {
    if (nowMs - (this.#recent?.seenMs ?? 0) > GROWTH_MEMORY_MS) this.#recent = undefined;
    if (count > this.#count) {
      const { amount = 0, fromMs = this.#readMs } = this.#recent ?? {};
      this.#recent = { amount: amount + count - this.#count, fromMs, seenMs: nowMs };
    }
    this.#count = count;
    this.#readMs = nowMs;
    return this.#recent && { amount: this.#recent.amount, withinMs: nowMs - this.#recent.fromMs };
  }
}
