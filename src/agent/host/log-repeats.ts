import { dropOldest } from '../../base/collections.ts';

/** Identical lines that are written before the limit applies. */
const BURST = 20;
/** After the burst, a line is written once in this time. A pause of this length allows a new burst. */
const INTERVAL_MS = 600_000;
const LINES_MAX = 256;
const HEAD = /^\{"level":"(?:warn|error)","time":"[^"]*"/;

interface Repeated {
  count: number;
  skipped: number;
  seenAtMs: number;
  writtenAtMs: number;
}

/** Limits warnings and errors that differ only in their time, such as those of a node that is offline for months. */
export class LogRepeats {
  readonly #lines = new Map<string, Repeated>();

  /** Returns the line to write, with the number of omitted copies in `repeats`; `undefined` to omit it. */
  filter(line: string, nowMs: number): string | undefined {
    const head = HEAD.exec(line)?.[0];
    if (head === undefined) return line;
    const rest = line.slice(head.length);
    const known = this.#lines.get(rest) ?? { count: 0, skipped: 0, seenAtMs: 0, writtenAtMs: 0 };
    this.#lines.delete(rest);
    dropOldest(this.#lines.set(rest, known), LINES_MAX);
    known.count = nowMs - known.seenAtMs < INTERVAL_MS ? known.count + 1 : 1;
    known.seenAtMs = nowMs;
    if (known.count > BURST && nowMs - known.writtenAtMs < INTERVAL_MS) {
      known.skipped++;
      return undefined;
    }
    const { skipped } = known;
    known.skipped = 0;
    known.writtenAtMs = nowMs;
    return skipped === 0 ? line : `${head},"repeats":${skipped}${rest}`;
  }
}
