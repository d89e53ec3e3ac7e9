import { onAbort } from '../../base/io/abort-with.ts';
import type { ApiBackend } from '../core/backend.ts';
import {
  type Filters,
  matchesAny,
  matchesLabels,
  matchesValue,
  parseFilters,
} from '../core/filters.ts';
import { compareApiVersions } from '../core/version.ts';
import { badRequest, unavailable } from '../wire/errors.ts';
import type { SwarmEvent } from '../wire/records.ts';
import { eventLine } from '../wire/system-json.ts';
import type { Call, Reply } from './call.ts';
import { EventWriter } from './event-writer.ts';
import { shareLimit } from './shares.ts';
import { parseTimeMs } from './time-parameter.ts';

export const EVENT_STREAMS_MAX = 64;

/** Number of past events that are retained for `since`. */
export const EVENTS_KEPT_MAX = 256;

/** The engine does not mark the end of its past events, so a pause of this length counts as the end. */
const REPLAY_PAUSE_MS = 1000;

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

/** Holds the swarm's events back while the engine sends its past ones, so that the client gets both in time order. */
class Replay {
  readonly #write: (event: SwarmEvent) => void;
  readonly #timer = setTimeout(() => this.finish(), REPLAY_PAUSE_MS);
  /** Oldest first; `undefined` once the replay is over. */
  #held: SwarmEvent[] | undefined;

  constructor(past: SwarmEvent[], write: (event: SwarmEvent) => void) {
    this.#held = past;
    this.#write = write;
  }

  add(event: SwarmEvent): void {
    if (this.#held === undefined) this.#write(event);
    else if (this.#held.push(event) > 2 * EVENTS_KEPT_MAX) this.finish();
  }

  /** Writes the buffered events whose timestamps are at or before `atMs`. */
  advance(atMs: number): void {
    if (this.#held === undefined) return;
    this.#timer.refresh();
    const later = this.#held.findIndex((event) => event.atMs > atMs);
    for (const event of this.#held.splice(0, later < 0 ? Infinity : later)) this.#write(event);
  }

  finish(): void {
    this.advance(Infinity);
    this.#held = undefined;
    clearTimeout(this.#timer);
  }
}

/** Serves `GET /events`, with `since` back to the agent's start at most. */
export class EventStreams {
  readonly #backend: ApiBackend;
  #open = 0;
  readonly #takeShare = shareLimit('event streams', EVENT_STREAMS_MAX);

  /** Past events, oldest first. */
  readonly #kept: SwarmEvent[] = [];
  readonly #lines = new WeakMap<SwarmEvent, string>();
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
        this.#open += 1;
        // The CLI waits for the response head.
        const format = compareApiVersions(call.version, '1.52') < 0 ? 'json' : 'jsonl';
        response.writeHead(200, { 'Content-Type': `application/${format}` }).flushHeaders();
        const writer = new EventWriter(response);
        const write = (event: SwarmEvent) =>
          writer.write(this.#lines.getOrInsertComputed(event, eventLine));
        const replay = new Replay(
          this.#kept.filter((event) => isPast(event) && matches(filters, event)),
          write,
        );
        if (more === undefined || sinceMs === undefined) replay.finish();
        const others = more?.((atMs) =>
          atMs > call.nowMs ? replay.finish() : replay.advance(atMs),
        );
        const unsubscribe = this.#backend.onEvent?.((event) => {
          if (matches(filters, event)) replay.add(event);
        });
        const end = () =>
          void Promise.resolve(others).then(() => {
            replay.finish();
            writer.end();
          });
        const timer =
          untilMs === undefined
            ? undefined
            : setTimeout(end, Math.min(Math.max(untilMs - call.nowMs, 0), TIMER_MS_MAX));
        onAbort(ended, () => {
          this.#open -= 1;
          unsubscribe?.();
          clearTimeout(timer);
          replay.finish();
          writer.end();
        });
      },
    };
  }
}
