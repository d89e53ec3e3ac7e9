import { setTimeout as delay } from 'node:timers/promises';
import { newId } from '../../base/io/ids.ts';
import type { RequestItem } from '../../model/history.ts';
import type { ManagerGroup } from './manager-group.ts';

const WAITING_MAX = 1_000;
const BATCH_MAX = 200;
const RETRY_MS = 2_000;

/** Adds requests to the history without delaying them. Without a quorum they wait in memory; the log has them already. */
export class RequestQueue {
  readonly #group: ManagerGroup;
  readonly #waiting: RequestItem[] = [];

  constructor(group: ManagerGroup) {
    this.#group = group;
  }

  add(item: RequestItem): void {
    if (this.#waiting.length >= WAITING_MAX) return;
    if (this.#waiting.push(item) === 1) void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    const { leader } = this.#group;
    while (this.#waiting.length > 0) {
      const items = this.#waiting.slice(0, BATCH_MAX);
      const command = { kind: 'request_record', items, atMs: this.#group.nowMs() };
      // All attempts have one id, because a failed one may have been committed.
      const id = newId<string>();
      while (!leader.isClosed && !(await leader.propose(command, id).catch(() => false)))
        await delay(RETRY_MS, undefined, { ref: false });
      this.#waiting.splice(0, items.length);
    }
  }
}
