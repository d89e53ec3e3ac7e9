/** Collects what the tasks logged around a scenario's failures. */
import { PassThrough } from 'node:stream';
import { compareText } from '../base/collections.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import { LogDemultiplexer } from '../cli/service/logs.ts';
import type { TaskLog, Window } from './core/recording.ts';
import { messageOf } from './run-state.ts';
import type { ScenarioTask } from './tasks.ts';

const TASKS_MAX = 24;
/** A task keeps this many lines from the beginning, and as many from the end. */
const HALF_LINES_MAX = 50;
const LINE_CHARS_MAX = 500;
const MARGIN_MS = 5_000;
const TIMEOUT_MS = 15_000;
const LAST_LINES_MAX = 20;

/** Keeps the timestamped lines near some windows, in bounded memory. */
export class LogExcerpt {
  readonly lines: TaskLog['lines'][number][] = [];
  omitted = 0;
  readonly #windows: readonly Window[];
  readonly #epochMs: number;
  #partial = '';

  /** @param epochMs The wall-clock time at which the run's clock was 0. */
  constructor(windows: readonly Window[], epochMs: number) {
    this.#windows = windows;
    this.#epochMs = epochMs;
  }

  append(text: string): void {
    const lines = (this.#partial + text).split('\n').map((line) => line.slice(0, LINE_CHARS_MAX));
    this.#partial = lines.pop() ?? '';
    for (const line of lines) {
      const [time = ''] = line.split(' ', 1);
      const atMs = Date.parse(time) - this.#epochMs;
      if (
        !this.#windows.some(
          ({ fromMs, toMs }) => atMs >= fromMs - MARGIN_MS && atMs <= toMs + MARGIN_MS,
        )
      )
        continue;
      this.lines.push({ atMs, text: line.slice(time.length + 1).trimEnd() });
      if (this.lines.length > 2 * HALF_LINES_MAX)
        this.omitted += this.lines.splice(HALF_LINES_MAX, 1).length;
    }
  }
}

/** @returns A note if the log is incomplete. */
async function readLog(
  socket: string,
  { id, hasTerminal }: ScenarioTask,
  range: `since=${number}` | `tail=${number}`,
  excerpt: LogExcerpt,
): Promise<string | undefined> {
  // The log of a task with a terminal has no frames.
  const sink = hasTerminal
    ? new PassThrough({ encoding: 'utf8' }).on('data', (text) => excerpt.append(text))
    : new LogDemultiplexer((_stream, bytes) => excerpt.append(`${bytes}\n`));
  const note = await new AgentClient(socket, TIMEOUT_MS, AbortSignal.timeout(TIMEOUT_MS))
    .download(`/tasks/${id}/logs?stdout=1&stderr=1&timestamps=1&${range}`, sink)
    .then(
      () => undefined,
      (error) => `(incomplete log: ${messageOf(error)})`,
    );
  excerpt.append('\n');
  return note;
}

/** Best effort: the last line says so if the log cannot be read. */
export async function readLastLines(socket: string, task: ScenarioTask): Promise<string[]> {
  const excerpt = new LogExcerpt([{ fromMs: -Infinity, toMs: Infinity }], 0);
  const note = await readLog(socket, task, `tail=${LAST_LINES_MAX}`, excerpt);
  return [...excerpt.lines.map(({ text }) => text), ...(note ? [note] : [])];
}

/** Best effort: the state of a task whose log cannot be read says so. If there are too many tasks, the newest are read. */
export function collectLogs(
  socket: string,
  tasks: readonly ScenarioTask[],
  windows: readonly Window[],
  epochMs: number,
): Promise<TaskLog[]> {
  const firstMs = windows.reduce((least, { fromMs }) => Math.min(least, fromMs), Infinity);
  const since = Math.max(0, Math.floor((epochMs + firstMs - MARGIN_MS) / 1000));
  const read = async (task: ScenarioTask): Promise<TaskLog> => {
    const { name, node, state } = task;
    const excerpt = new LogExcerpt(windows, epochMs);
    const note = await readLog(socket, task, `since=${since}`, excerpt);
    return {
      task: name,
      node,
      state: note ? `${state} ${note}` : state,
      lines: excerpt.lines,
      omitted: excerpt.omitted,
    };
  };
  const newest = new Set(
    tasks.toSorted((a, b) => compareText(b.createdAt, a.createdAt)).slice(0, TASKS_MAX),
  );
  return Promise.all(tasks.filter((task) => newest.has(task)).map(read));
}
