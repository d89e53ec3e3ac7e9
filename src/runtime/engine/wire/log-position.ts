import type { LogRange, LogRecord } from '../../core/runtime.ts';

/** How far records of the two streams may be out of order by time. */
const DISORDER_NS = 2_000_000_000n;

interface Reached {
  readonly atNs: bigint;
  /** Records with exactly this time: the parts of a long line share it. */
  readonly count: number;
}

/**
 * How far a log has been read, so that a second request can continue there. Times never decrease within a stream, but
 * may do so slightly between the two.
 */
export class EngineLogPosition {
  readonly #reached = new Map<LogRecord['stream'], Reached>();
  /** Earliest time of the records read. */
  oldestNs: bigint | undefined;

  advance({ stream, atNs }: LogRecord): void {
    if (this.oldestNs === undefined || atNs < this.oldestNs) this.oldestNs = atNs;
    const last = this.#reached.get(stream);
    const count = last?.atNs === atNs ? last.count + 1 : 1;
    this.#reached.set(stream, { atNs, count });
  }

  /** Start time for the second request; `undefined` if nothing has been read. */
  get sinceNs(): bigint | undefined {
    if (this.#reached.size === 0) return undefined;
    let newest = DISORDER_NS;
    for (const { atNs } of this.#reached.values()) if (atNs > newest) newest = atNs;
    return newest - DISORDER_NS;
  }

  /** @returns A filter for the records of the second request, in order: `false` for those already read. */
  unseen(): (record: LogRecord) => boolean {
    const left = new Map(Array.from(this.#reached, ([stream, { count }]) => [stream, count]));
    return ({ stream, atNs }) => {
      const reached = this.#reached.get(stream);
      if (reached === undefined || atNs > reached.atNs) return true;
      const known = left.get(stream) ?? 0;
      if (atNs < reached.atNs || known === 0) return atNs >= reached.atNs;
      left.set(stream, known - 1);
      return false;
    };
  }
}

const NS_PER_S = 1_000_000_000n;

const secondsOf = (ns: bigint) => `${ns / NS_PER_S}.${String(ns % NS_PER_S).padStart(9, '0')}`;
const nsOf = (ms: number) => BigInt(Math.round(ms)) * 1_000_000n;

/** Query parameters of `GET /containers/ID/logs`. */
export function logQuery(query: LogRange): Record<string, string> {
  const { stdout, stderr, follow, tail, sinceMs, untilMs } = query;
  return {
    timestamps: '1',
    stdout: stdout ? '1' : '0',
    stderr: stderr ? '1' : '0',
    follow: follow ? '1' : '0',
    ...(query.details && { details: '1' }),
    ...(tail === undefined ? {} : { tail: String(tail) }),
    ...(sinceMs === undefined ? {} : { since: secondsOf(nsOf(sinceMs)) }),
    ...(untilMs === undefined ? {} : { until: secondsOf(nsOf(untilMs)) }),
  };
}

/**
 * Query parameters for the records that a following request may have missed.
 *
 * @param startedAtMs When the following request was sent.
 */
export function restQuery(
  query: LogRange,
  position: EngineLogPosition,
  startedAtMs: number,
): Record<string, string> {
  const since = position.sinceNs ?? (query.tail === 0 ? nsOf(startedAtMs) : undefined);
  if (since === undefined) return logQuery({ ...query, follow: false });
  const { tail: _, ...all } = logQuery({ ...query, follow: false });
  // Records that `tail` or `since` excluded from the first request must not return.
  const least = query.tail === undefined ? nsOf(query.sinceMs ?? 0) : (position.oldestNs ?? 0n);
  return { ...all, since: secondsOf(since > least ? since : least) };
}
