import type { ServerResponse } from 'node:http';
import type { ApiBackend } from '../core/backend.js';
import { type Filters, matchesAny, matchesLabels, parseFilters } from '../core/filters.js';
import { ApiError, badRequest } from '../wire/errors.js';
import type { SwarmEvent } from '../wire/records.js';
import { eventLine } from '../wire/system-json.js';
import type { Call, Reply } from './call.js';
import { shareLimit } from './shares.js';
import { parseTimeMs } from './time-parameter.js';

export const EVENT_STREAMS_MAX = 64;
/** Unsent data after which a slow client is disconnected. */
export const EVENT_BACKLOG_BYTES_MAX = 1024 * 1024;

/** Past events kept for `since`. */
export const EVENTS_KEPT_MAX = 256;

/** Maximum delay of `setTimeout`. */
const TIMER_MS_MAX = 0x7fff_ffff;

const EVENT_FILTERS = [
  ...['config', 'container', 'daemon', 'event', 'image', 'label', 'network', 'node', 'plugin'],
  ...['scope', 'secret', 'service', 'type', 'volume'],
];

function matches(filters: Filters, event: SwarmEvent): boolean {
  const name = event.attributes['name'] ?? '';
  const kinds = ['config', 'container', 'image', 'network', 'node', 'secret', 'service', 'volume'];
  return (
    matchesAny(filters, 'type', (value) => value === event.kind) &&
    matchesAny(filters, 'event', (value) => value === event.action) &&
    matchesAny(filters, 'scope', (value) => value === 'swarm') &&
    matchesLabels(filters, 'label', event.attributes) &&
    kinds.every((kind) =>
      matchesAny(
        filters,
        kind,
        (value) => kind === event.kind && (event.id.startsWith(value) || name.startsWith(value)),
      ),
    )
  );
}

/** Serves `GET /events`, with `since` back to the agent's start at most. */
export class EventStreams {
  readonly #backend: ApiBackend;
  readonly #open = new Set<ServerResponse>();
  readonly #takeShare = shareLimit('event streams', EVENT_STREAMS_MAX);

  /** Past events, oldest first. */
  readonly #kept: SwarmEvent[] = [];
  readonly #unsubscribe: (() => void) | undefined;

  constructor(backend: ApiBackend) {
    this.#backend = backend;
    this.#unsubscribe = backend.onEvent?.((event) => {
      this.#kept.push(event);
      if (this.#kept.length > EVENTS_KEPT_MAX) this.#kept.shift();
    });
  }

  get count(): number {
    return this.#open.size;
  }

  close(): void {
    this.#unsubscribe?.();
  }

  reply(call: Call): Reply {
    const filters = parseFilters(call.query.get('filters'), EVENT_FILTERS);
    const [sinceMs, untilMs] = ['since', 'until'].map((name) => {
      const text = call.query.get(name) ?? '';
      const timeMs = text === '' ? undefined : parseTimeMs(text, call.nowMs);
      if (text === '' || timeMs !== undefined) return timeMs;
      throw badRequest(`invalid ${name}: ${text} is neither a time nor a duration`);
    });
    if (this.#open.size >= EVENT_STREAMS_MAX) {
      throw new ApiError(
        { code: 'API_UNAVAILABLE' },
        `too many event streams (limit: ${EVENT_STREAMS_MAX}): close one first`,
      );
    }
    return {
      kind: 'stream',
      open: (response, closing, more) => {
        this.#takeShare(call.caller, response);
        this.#run(
          response,
          closing,
          filters,
          this.#past(filters, sinceMs, untilMs),
          untilMs === undefined ? undefined : untilMs - call.nowMs,
          more?.(),
        );
      },
    };
  }

  #past(
    filters: Filters,
    sinceMs: number | undefined,
    untilMs = Number.POSITIVE_INFINITY,
  ): SwarmEvent[] {
    if (sinceMs === undefined) return [];
    return this.#kept.filter(
      (event) => event.atMs >= sinceMs && event.atMs <= untilMs && matches(filters, event),
    );
  }

  #run(
    response: ServerResponse,
    closing: AbortSignal,
    filters: Filters,
    past: readonly SwarmEvent[],
    durationMs: number | undefined,
    more: Promise<void> | undefined,
  ): void {
    this.#open.add(response);
    response.writeHead(200, { 'Content-Type': 'application/json' });
    // The CLI waits for the response head.
    response.flushHeaders();
    for (const event of past) response.write(eventLine(event));
    const end = () => response.end();
    const unsubscribe = this.#backend.onEvent?.((event) => {
      if (response.writableEnded || response.destroyed || !matches(filters, event)) return;
      response.write(eventLine(event));
      if (response.writableLength > EVENT_BACKLOG_BYTES_MAX) response.destroy();
    });
    const endAfterMore = () => void Promise.resolve(more).then(end);
    const timer =
      durationMs === undefined
        ? undefined
        : setTimeout(endAfterMore, Math.min(Math.max(durationMs, 0), TIMER_MS_MAX));
    closing.addEventListener('abort', end, { once: true });
    response.once('close', () => {
      this.#open.delete(response);
      unsubscribe?.();
      clearTimeout(timer);
      closing.removeEventListener('abort', end);
    });
    if (closing.aborted) end();
  }
}
