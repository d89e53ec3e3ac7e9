import { setMaxListeners } from 'node:events';
import { errorMessage } from '../../base/error.ts';
import { abortWith } from '../../base/io/abort-with.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { type LogRange, type Runtime, RuntimeError } from '../../runtime/index.ts';
import { type LogBlock, LogMerge } from './log-merge.ts';

export type ReadTaskLog = Runtime['logs'];

/** How long a task's next lines are waited for. A followed log does not mark the end of its existing lines. */
export const taskWaitMs = (follow: boolean): number => (follow ? 400 : 5_000);

/** Merges the logs of several tasks of this node by time. A failed log does not end the others. */
export async function* readLocalLogs(
  readLog: ReadTaskLog,
  tasks: readonly string[],
  query: LogRange,
  signal: AbortSignal,
): AsyncIterable<LogBlock> {
  const stopping = new AbortController();
  const stopped = abortWith(stopping, signal);
  setMaxListeners(0, stopped);
  const { follow } = query;
  const merge = new LogMerge({ follow, waitMs: taskWaitMs(follow), signal: stopped });
  async function* readOne(taskId: string): AsyncIterable<LogBlock> {
    try {
      for await (const records of readLog(taskId as TaskId, query, stopped))
        yield records.map((record) => ({ taskId, record }));
    } catch (error) {
      const isAbsent = error instanceof RuntimeError && error.code === 'RUNTIME_NOT_FOUND';
      yield [{ taskId, failed: errorMessage(error), ...(isAbsent && { isAbsent }) }];
    }
  }
  const reading = Promise.all(tasks.map((id) => merge.add(readOne(id))));
  merge.end();
  try {
    yield* merge.read();
  } finally {
    stopping.abort();
    await reading;
  }
}
