import { setTimeout as delay } from 'node:timers/promises';
import { backoffMs } from '../../../base/backoff.ts';
import { errorMessage } from '../../../base/error.ts';
import { parseJson } from '../../../base/json.ts';
import { eventJson } from '../wire/inspect-json.ts';
import { LineReader } from '../wire/raw-stream.ts';
import type { EngineClient } from './engine-client.ts';

const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 5_000;

export interface EngineEvent {
  readonly id: string;
  readonly action: string;
  /** Labels of the object and details of the action. */
  readonly attributes: Readonly<Record<string, string>>;
}

export interface EventListener {
  /** Called at each connection: events before it may have been missed. */
  onConnected(): void;
  onEvent(event: EngineEvent): void;
  /** Called once per outage, not for failed reconnections. */
  onLost?(reason: string): void;
}

/** Subscribes to an engine's events, and again whenever the stream ends, such as after a restart of the engine. */
export class EngineEvents {
  readonly #client: EngineClient;
  readonly #listener: EventListener;
  readonly #closing = new AbortController();

  constructor(client: EngineClient, listener: EventListener) {
    this.#client = client;
    this.#listener = listener;
  }

  /** @param filters As for `docker events --filter`. */
  start(filters: Readonly<Record<string, readonly string[]>>): void {
    void this.#run({ filters: JSON.stringify(filters) });
  }

  close(): void {
    this.#closing.abort();
  }

  async #run(query: Readonly<Record<string, string>>): Promise<void> {
    const { signal } = this.#closing;
    let waitMs = RETRY_MS_MIN;
    // A first connection that fails is not a loss.
    let isLost = true;
    while (!signal.aborted) {
      try {
        const answer = await this.#client.stream({ path: '/events', query, signal });
        waitMs = RETRY_MS_MIN;
        isLost = false;
        this.#listener.onConnected();
        const lines = new LineReader();
        for await (const chunk of answer) for (const line of lines.push(chunk)) this.#onLine(line);
        throw new Error('the event stream ended');
      } catch (error) {
        if (signal.aborted) return;
        this.#client.renegotiateVersion();
        if (!isLost) this.#listener.onLost?.(errorMessage(error));
        isLost = true;
      }
      await delay(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
      waitMs = backoffMs(waitMs, 1, RETRY_MS_MAX);
    }
  }

  #onLine(line: Buffer): void {
    const parsed = eventJson.safeParse(parseJson(line.toString()));
    if (!parsed.success) return;
    const { Action: action, Actor: actor } = parsed.data;
    this.#listener.onEvent({ id: actor.ID, action, attributes: actor.Attributes });
  }
}
