import { setMaxListeners } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { TaskLogQuery, TaskLogRecord } from '../../api/index.ts';
import { chunks, groupBy } from '../../base/collections.ts';
import { defer } from '../../base/defer.ts';
import { errorMessage } from '../../base/error.ts';
import { abortWith, ScopedAbortController } from '../../base/io/abort-with.ts';
import { oncePerTick } from '../../base/io/once-per-tick.ts';
import {
  compareTaskStates,
  isTerminal,
  type TaskObject,
  taskName,
} from '../../model/service-model.ts';
import { formatWarning } from '../../model/warnings.ts';
import type { LogRange, LogRecord } from '../../runtime/index.ts';
import { taskWaitMs } from '../peers/local-logs.ts';
import { type LogBlock, LogMerge, type NodeLogItem } from '../peers/log-merge.ts';
import type { PeerClient, ReadNodeLogs } from '../peers/peer-client.ts';
import { LOG_TASKS_MAX } from '../peers/peer-protocol.ts';
import {
  describeMissing,
  isAtOfflineSite,
  isGone,
  type LogNode,
  type MissingLog,
} from './missing-logs.ts';

/** Delay before reading again from a node that failed, while its tasks are followed. */
const RETRY_MS = 2_000;
/** Time for a node to respond, in addition to its own wait for its tasks. */
const NODE_WAIT_MS = 600;

export interface TaskLogSources {
  /** Current tasks of the services, or the one task. */
  tasks(of: Pick<TaskLogQuery, 'serviceIds' | 'taskId'>): readonly TaskObject[];
  /** Calls `listener` when tasks may have changed. @returns Unsubscribes. */
  onTasks(listener: () => void): () => void;
  readonly openLogs: PeerClient['openLogs'];
  node(id: string): LogNode | undefined;
  nodes(): readonly LogNode[];
}

/** State of reading the log of one task. */
interface Reading {
  task: TaskObject;
  state: 'pending' | 'reading' | 'done';
  /** Whether `tail` applies: only to tasks that had a log when the request arrived. */
  readonly hasTail: boolean;
  /** Timestamp of the last record. */
  lastNs: bigint;
  /** After a reconnect, records up to this time are duplicates. */
  fromNs: bigint;
  /** Why the last attempt has failed, unless the result is complete without this log. */
  missing: string | undefined;
  /** Whether the client was warned since the last record. */
  hasWarned: boolean;
}

/**
 * Merges the logs of services' tasks from all nodes by time. A follower is warned when a node fails, and retries.
 *
 * @throws Error after the last line, if a log is incomplete.
 */
export async function* taskLogs(
  sources: TaskLogSources,
  query: TaskLogQuery,
  signal: AbortSignal,
): AsyncGenerator<readonly TaskLogRecord[], void, undefined> {
  using stopping = new ScopedAbortController();
  // Each node that waits for a retry has a listener.
  setMaxListeners(0, stopping.signal);
  yield* new LogRun(sources, query, abortWith(stopping, signal)).read();
}

class LogRun {
  readonly #sources: TaskLogSources;
  readonly #query: TaskLogQuery;
  readonly #signal: AbortSignal;
  readonly #merge: LogMerge;
  readonly #readLogs: ReadNodeLogs;
  /** The first task that was removed before its log could be read. */
  #lost: MissingLog | undefined;
  readonly #readings = new Map<string, Reading>();
  /** Nodes being read, including those waiting for a retry. */
  #busyCount = 0;
  #isFirstUpdate = true;
  /** Updates once for all changes of this event loop turn. */
  readonly #schedule = oncePerTick(() => {
    if (this.#signal.aborted) return;
    this.#update();
    this.#forgetRemoved();
  }, setImmediate);

  constructor(sources: TaskLogSources, query: TaskLogQuery, signal: AbortSignal) {
    this.#sources = sources;
    this.#query = query;
    this.#signal = signal;
    this.#readLogs = sources.openLogs(signal);
    const { follow } = query;
    this.#merge = new LogMerge({ follow, waitMs: taskWaitMs(follow) + NODE_WAIT_MS, signal });
  }

  async *read(): AsyncGenerator<readonly TaskLogRecord[], void, undefined> {
    using _subscription = this.#query.follow
      ? defer(this.#sources.onTasks(() => this.#schedule()))
      : undefined;
    if (this.#signal.aborted) return;
    this.#update();
    for await (const block of this.#merge.read()) yield block.map((item) => this.#recordOf(item));
    const missing = [this.#lost ?? [], ...this.#readings.values().map(missingOf)].flat();
    if (missing.length > 0 && !this.#signal.aborted) throw new Error(describeMissing(missing));
  }

  /** Forgets the tasks that the managers have removed, once the client has their last lines. */
  #forgetRemoved(): void {
    const existing = new Set<string>(this.#sources.tasks(this.#query).map(({ id }) => id));
    for (const [id, reading] of this.#readings) {
      if (reading.state === 'reading' || existing.has(id) || this.#merge.holds(id)) continue;
      this.#lost ??= missingOf(reading)[0];
      this.#readings.delete(id);
    }
  }

  /** Starts reading new tasks. Ends the stream if no more lines can follow. */
  #update(): void {
    const tasks = this.#sources.tasks(this.#query);
    const due: Reading[] = [];
    for (const task of tasks) {
      const reading =
        this.#readings.get(task.id) ?? newReading(task, this.#isFirstUpdate && hasLog(task));
      this.#readings.set(task.id, reading);
      reading.task = task;
      if (reading.state !== 'pending' || !hasLog(task)) continue;
      if (!isGone(this.#sources.node(task.nodeId ?? ''))) due.push(reading);
      else {
        reading.state = 'done';
        if (this.#query.taskId !== undefined) reading.missing ??= 'its node has left the swarm';
      }
    }
    // Tasks on the same node that need the same query are read together.
    for (const readings of groupBy(due, (one) => `${one.task.nodeId} ${startOf(one)}`).values())
      for (const batch of chunks(readings, LOG_TASKS_MAX))
        this.#background(this.#merge.add(this.#readNode(batch)));
    this.#isFirstUpdate = false;
    if (this.#busyCount === 0 && !this.#mayContinue(tasks)) this.#merge.end();
  }

  /** Whether more lines may follow although no log is being read. */
  #mayContinue(tasks: readonly TaskObject[]): boolean {
    if (!this.#query.follow) return false;
    if (this.#query.taskId === undefined) return tasks.length > 0;
    return tasks.some((task) => !isTerminal(task.status.state));
  }

  #background(work: Promise<void>): void {
    this.#busyCount += 1;
    void work.finally(() => {
      this.#busyCount -= 1;
      if (!this.#signal.aborted) this.#update();
    });
  }

  /** Never throws: errors are recorded in the readings. */
  async *#readNode(readings: readonly Reading[]): AsyncIterable<LogBlock> {
    const nodeId = readings[0]?.task.nodeId ?? '';
    for (const reading of readings) {
      reading.state = 'reading';
      reading.missing = undefined;
      reading.fromNs = reading.lastNs > 0n ? reading.lastNs : -1n;
    }
    const byTask = new Map(readings.map((reading) => [reading.task.id as string, reading]));
    let mustRetry = false;
    try {
      const query = this.#queryOf(readings);
      for await (const block of this.#readLogs(nodeId, [...byTask.keys()], query))
        yield block.filter((item) => this.#accept(byTask, item));
    } catch (error) {
      // The transport knows only the node's ID.
      const hostname = this.#sources.node(nodeId)?.description.hostname || nodeId;
      const failed = errorMessage(error).replaceAll(nodeId, () => hostname);
      const isExcused = ({ task }: Reading) =>
        this.#query.taskId === undefined && isAtOfflineSite(task, () => this.#sources.nodes());
      yield byTask
        .values()
        .filter((reading) => this.#noteFailure(reading, failed, isExcused(reading)))
        .map(({ task }) => ({ taskId: task.id, failed }))
        .toArray();
      mustRetry = this.#query.follow;
    }
    for (const reading of byTask.values())
      reading.state = mustRetry && !isTerminal(reading.task.desiredState) ? 'pending' : 'done';
    if (readings.some(({ state }) => state === 'pending'))
      await delay(RETRY_MS, undefined, { signal: this.#signal }).catch(() => undefined);
  }

  /** Advances the reading of the item's task. @returns Whether the client gets the item. */
  #accept(byTask: Map<string, Reading>, item: NodeLogItem): boolean {
    const reading = byTask.get(item.taskId);
    if (reading === undefined) return false;
    if ('failed' in item) {
      byTask.delete(item.taskId);
      reading.state = 'done';
      // A task may have been stopped before its start, or its container pruned.
      if (item.isAbsent && this.#query.taskId === undefined) return false;
      return this.#noteFailure(reading, item.failed, false);
    }
    if (item.record.atNs <= reading.fromNs) return false;
    reading.lastNs = item.record.atNs;
    reading.hasWarned = false;
    return true;
  }

  /** @returns Whether to warn the client now, because no final error is about to name the log. */
  #noteFailure(reading: Reading, reason: string, isExcused: boolean): boolean {
    if (!isExcused) reading.missing = reason;
    const isDue = !reading.hasWarned && (isExcused || this.#query.follow);
    reading.hasWarned = true;
    return isDue;
  }

  /** @param readings All have the same `startOf`. */
  #queryOf(readings: readonly Reading[]): LogRange {
    const { stdout, stderr, follow, tail, sinceMs, details } = this.#query;
    const base = { stdout, stderr, follow, ...(details && { details }) };
    const [first] = readings;
    if (first !== undefined && startOf(first) === 'resume') {
      const earliestNs = readings.map(({ fromNs }) => fromNs).sort((a, b) => (a < b ? -1 : 1))[0];
      return { ...base, sinceMs: Number((earliestNs ?? 0n) / 1_000_000n) };
    }
    return {
      ...base,
      ...(sinceMs === undefined ? {} : { sinceMs }),
      ...(tail === undefined || first?.hasTail !== true ? {} : { tail }),
    };
  }

  #recordOf(item: NodeLogItem): TaskLogRecord {
    const { task } = this.#readings.get(item.taskId) as Reading;
    const record = 'record' in item ? item.record : warning(task, item.failed);
    const { id: taskId, nodeId = '', serviceId } = task;
    return { taskId, nodeId, serviceId, ...record };
  }
}

const missingOf = ({ task, missing }: Reading): MissingLog[] =>
  missing === undefined ? [] : [{ task, reason: missing }];

const warning = (task: TaskObject, reason: string): LogRecord => ({
  stream: 'stderr',
  atNs: BigInt(Date.now()) * 1_000_000n,
  data: Buffer.from(
    formatWarning(`incomplete log of ${taskName(task)}: ${reason}\n`, 'node_pending'),
  ),
});

const newReading = (task: TaskObject, hasTail: boolean): Reading => ({
  task,
  state: 'pending',
  hasTail,
  lastNs: 0n,
  fromNs: -1n,
  missing: undefined,
  hasWarned: false,
});

/** Reading starts after the last record, at the tail, or at the beginning. */
const startOf = ({ lastNs, hasTail }: Reading): 'resume' | 'tail' | 'all' =>
  lastNs > 0n ? 'resume' : hasTail ? 'tail' : 'all';

/** Whether the task has reached the state in which it can write output. */
function hasLog({ nodeId, status }: TaskObject): boolean {
  const never = status.state === 'rejected' || (status.state === 'orphaned' && !status.container);
  return nodeId !== undefined && !never && compareTaskStates(status.state, 'starting') >= 0;
}
