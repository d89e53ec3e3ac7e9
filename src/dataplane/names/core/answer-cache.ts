/**
 * Caches the responses of upstream servers for all resolvers of a node.
 *
 * The key is the whole query except its id, so a response is reused only for the same spelling, flags (RD, CD, DO), EDNS
 * options and size limit. It is replayed byte for byte, apart from its id and its TTLs, which count down.
 */
import { messageId } from '../wire/dns.ts';
import { type Lifetimes, readLifetimes } from '../wire/lifetimes.ts';

/**
 * A response is kept for at most this long, whatever its TTL. Nobody can flush this cache, and it must soon follow a
 * server whose view has changed, as after a VPN has connected. It still saves nearly all queries of a busy client.
 */
export const KEEP_SECONDS_MAX = { positive: 30, negative: 5 };
export const CACHE_BYTES_MAX = 4 * 2 ** 20;
const MESSAGE_BYTES_MAX = 4096;
/** The heap that V8 needs for an entry and for each of its TTLs, besides the messages. */
const OVERHEAD_BYTES = { entry: 400, ttl: 80 };

interface Entry extends Pick<Lifetimes, 'ttls'> {
  /** In Latin-1. A small buffer would keep its whole pool alive. */
  readonly response: string;
  readonly askedMs: number;
  readonly untilMs: number;
}

const keyOf = (scope: string, query: Buffer) => `${scope}\n${query.toString('latin1', 2)}`;

export class AnswerCache {
  /** When the young generation has half of the memory, it replaces the old one. */
  #young = new Map<string, Entry>();
  #old = new Map<string, Entry>();
  #youngBytes = 0;

  /** @param scope Queries share responses only within one scope. It has no line break. */
  get(scope: string, query: Buffer, nowMs: number): Buffer | undefined {
    const key = keyOf(scope, query);
    const entry = this.#young.get(key) ?? this.#old.get(key);
    if (entry === undefined || nowMs >= entry.untilMs) return undefined;
    const response = Buffer.from(entry.response, 'latin1');
    response.writeUInt16BE(messageId(query), 0);
    // Rounded up, so that a client's own cache cannot extend the TTL.
    const ageSeconds = Math.ceil((nowMs - entry.askedMs) / 1000);
    for (const [offset, seconds] of entry.ttls)
      response.writeUInt32BE(seconds - ageSeconds, offset);
    return response;
  }

  /** Ignores a response that must not be cached. @param askedMs The TTLs count from the time of the query. */
  set(scope: string, query: Buffer, response: Buffer, askedMs: number): void {
    if (Math.max(query.length, response.length) > MESSAGE_BYTES_MAX) return;
    const { isNegative, seconds = 0, ttls = [] } = readLifetimes(response) ?? {};
    if (seconds === 0) return;
    const key = keyOf(scope, query);
    const bytes =
      key.length + response.length + OVERHEAD_BYTES.entry + ttls.length * OVERHEAD_BYTES.ttl;
    if (this.#youngBytes + bytes > CACHE_BYTES_MAX / 2) {
      this.#old = this.#young;
      this.#young = new Map();
      this.#youngBytes = 0;
    }
    this.#youngBytes += bytes;
    const keepSeconds = Math.min(seconds, KEEP_SECONDS_MAX[isNegative ? 'negative' : 'positive']);
    const untilMs = askedMs + keepSeconds * 1000;
    this.#young.set(key, { response: response.toString('latin1'), ttls, askedMs, untilMs });
  }
}
