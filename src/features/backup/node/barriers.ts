/** The node's side of `leader/joint-copy.ts`: the barriers at which the copy of one member waits. */
import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { BARRIERS } from '../copy/core/messages.ts';

const POLL_MS = 100;

const open = new Map<string, Barriers>();

export class Barriers {
  readonly #changes = new EventEmitter();
  #reached = -1;
  #allowed = 0;
  #hasWaited = true;

  /** Returns at the latest after `waitMsMax`, because the writers may be paused. */
  async meet(waitMsMax: number, signal: AbortSignal): Promise<void> {
    const barrier = ++this.#reached;
    this.#changes.emit('change');
    const limited = AbortSignal.any([signal, AbortSignal.timeout(waitMsMax)]);
    await this.#until(() => this.#allowed > barrier, limited).catch(() => {
      this.#hasWaited = false;
      this.#allowed = BARRIERS;
    });
    signal.throwIfAborted();
  }

  async advance(barrier: number, signal: AbortSignal): Promise<boolean> {
    this.#allowed = Math.max(this.#allowed, barrier);
    this.#changes.emit('change');
    if (barrier < BARRIERS) await this.#until(() => this.#reached >= barrier, signal);
    return this.#hasWaited;
  }

  async #until(holds: () => boolean, signal: AbortSignal): Promise<void> {
    while (!holds()) await once(this.#changes, 'change', { signal });
  }
}

export async function withBarriers<Result>(
  token: string | undefined,
  work: () => Promise<Result>,
): Promise<Result> {
  if (token === undefined) return work();
  open.set(token, new Barriers());
  return work().finally(() => open.delete(token));
}

/** The leader's first request can overtake the one that starts the backup. */
export async function findBarriers(token: string, signal: AbortSignal): Promise<Barriers> {
  for (;;) {
    const barriers = open.get(token);
    if (barriers !== undefined) return barriers;
    await delay(POLL_MS, undefined, { signal });
  }
}
