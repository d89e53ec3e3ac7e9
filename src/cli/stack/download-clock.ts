import type { TaskJson } from '../client/docker-json.ts';

/** A task that is being prepared. Its node changes the message only when the download has advanced. */
export interface Download {
  readonly task: string;
  readonly message: string;
}

export const listDownloads = (tasks: readonly TaskJson[]): Download[] =>
  tasks.flatMap(({ ID, Status: { State, Message = '' } }) =>
    State === 'preparing' ? { task: ID, message: Message } : [],
  );

/** Measures the time in which at least one download has advanced, so that a wait can leave it out of its timeout. */
export class DownloadClock {
  /** The messages of each task so far. A node that repeats a failing attempt repeats them, which is no progress. */
  readonly #messages = new Map<string, Set<string>>();
  #sinceMs = 0;

  /** Returns the time since the previous advance if there is a new one, and otherwise 0. */
  observe(downloads: readonly Download[], nowMs: number): number {
    const tasks = new Set(downloads.map(({ task }) => task));
    for (const task of this.#messages.keys()) if (!tasks.has(task)) this.#messages.delete(task);
    if (this.#messages.size === 0) this.#sinceMs = nowMs;
    let hasAdvanced = false;
    for (const { task, message } of downloads) {
      const seen = this.#messages.getOrInsertComputed(task, () => new Set([message]));
      hasAdvanced ||= !seen.has(message);
      seen.add(message);
    }
    if (!hasAdvanced) return 0;
    const spanMs = nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    return spanMs;
  }
}
