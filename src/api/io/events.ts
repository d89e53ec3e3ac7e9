import { onAbort } from '../../base/io/abort-with.js';
import type { ApiBackend } from '../core/backend.js';
import {
  type Filters,
  matchesAny,
  matchesLabels,
  matchesValue,
  parseFilters,
} from '../core/filters.js';
import { badRequest, unavailable } from '../wire/errors.js';
import type { SwarmEvent } from '../wire/records.js';
import { eventLine } from '../wire/system-json.js';
import type { Call, Reply } from './call.js';
import { shareLimit } from './shares.js';
import { parseTimeMs } from './time-parameter.js';

export const EVENT_STREAMS_MAX = 64;
/** Unsent data after which a slow client is disconnected. */
export const EVENT_BACKLOG_BYTES_MAX = 1024 * 1024;

/** Number of past events that are retained for `since`. */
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
    matchesValue(filters, 'type', event.kind) &&
    matchesValue(filters, 'event', event.action) &&
    matchesValue(filters, 'scope', 'swarm') &&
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
  #open = 0;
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
    return this.#open;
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
    if (this.#open >= EVENT_STREAMS_MAX)
      throw unavailable(`too many event streams (limit: ${EVENT_STREAMS_MAX}): close one first`);
    const isPast = ({ atMs }: SwarmEvent) =>
      atMs >= (sinceMs ?? Infinity) && atMs <= (untilMs ?? Infinity);
    return {
      kind: 'stream',
      open: (response, ended, more) => {
        this.#takeShare(call.caller, response);
        const others = more?.();
        this.#open += 1;
        // The CLI waits for the response head.
        response.writeHead(200, { 'Content-Type': 'application/json' }).flushHeaders();
        for (const event of this.#kept)
          if (isPast(event) && matches(filters, event)) response.write(eventLine(event));
        const unsubscribe = this.#backend.onEvent?.((event) => {
          if (response.writableEnded || response.destroyed || !matches(filters, event)) return;
          response.write(eventLine(event));
          if (response.writableLength > EVENT_BACKLOG_BYTES_MAX) response.destroy();
        });
        const end = () => void Promise.resolve(others).then(() => response.end());
        const timer =
          untilMs === undefined
            ? undefined
            : setTimeout(end, Math.min(Math.max(untilMs - call.nowMs, 0), TIMER_MS_MAX));
        onAbort(ended, () => {
          this.#open -= 1;
          unsubscribe?.();
          clearTimeout(timer);
          response.end();
        });
      },
    };
  }
}
