import { parseNanos } from '../../wire/timestamp.js';

/**
 * Output of a container without a terminal, as Docker multiplexes it:
 *
 *   0        1            4        8
 *  +--------+------------+--------+-------
 *  | stream | 0          | length | bytes
 *  +--------+------------+--------+-------
 *
 * `stream`: 1 standard output, 2 standard error, 3 an error message of the engine.
 */
const HEADER_BYTES = 8;
/** Engines split log messages at 16 KiB. */
const FRAME_BYTES_MAX = 1 << 20;
const STREAMS = { 1: 'stdout', 2: 'stderr', 3: 'engine' } as const;
/** `2026-11-27T02:18:57.123456789+01:00` and a space. */
const TIMESTAMP_BYTES_MAX = 36;

export interface RawFrame {
  readonly stream: 'stdout' | 'stderr' | 'engine';
  readonly data: Buffer;
}

/** Incrementally splits Docker's multiplexed stdout and stderr stream into frames. */
export class RawStreamReader {
  #rest: Buffer = Buffer.alloc(0);

  /** @returns The frames completed by `chunk`; `undefined` if the stream is malformed. */
  push(chunk: Uint8Array): RawFrame[] | undefined {
    this.#rest = this.#rest.length === 0 ? Buffer.from(chunk) : Buffer.concat([this.#rest, chunk]);
    const frames: RawFrame[] = [];
    let at = 0;
    while (this.#rest.length - at >= HEADER_BYTES) {
      const stream = STREAMS[this.#rest.readUInt8(at) as 1 | 2 | 3] as
        | RawFrame['stream']
        | undefined;
      const end = at + HEADER_BYTES + this.#rest.readUInt32BE(at + 4);
      if (stream === undefined || end - at > FRAME_BYTES_MAX) return undefined;
      if (end > this.#rest.length) break;
      frames.push({ stream, data: this.#rest.subarray(at + HEADER_BYTES, end) });
      at = end;
    }
    this.#rest = this.#rest.subarray(at);
    return frames;
  }
}

/** Splits output that is not multiplexed into lines: that of a terminal, or JSON lines. */
export class LineReader {
  #rest: Buffer = Buffer.alloc(0);

  push(chunk: Uint8Array): Buffer[] {
    this.#rest = Buffer.concat([this.#rest, chunk]);
    const lines: Buffer[] = [];
    let at = 0;
    for (;;) {
      const newline = this.#rest.indexOf(0x0a, at);
      if (newline < 0) break;
      lines.push(this.#rest.subarray(at, newline + 1));
      at = newline + 1;
    }
    this.#rest = this.#rest.subarray(at);
    if (this.#rest.length > FRAME_BYTES_MAX) lines.push(...this.end());
    return lines;
  }

  /** @returns The last line, if it has no newline. */
  end(): Buffer[] {
    const rest = this.#rest;
    this.#rest = Buffer.alloc(0);
    return rest.length === 0 ? [] : [rest];
  }
}

/** Splits a log message of a request with `timestamps=1`. */
export function splitTimestamp(message: Buffer): { readonly atNs: bigint; readonly data: Buffer } {
  const space = message.subarray(0, TIMESTAMP_BYTES_MAX).indexOf(0x20);
  const atNs = space < 0 ? undefined : parseNanos(message.toString('latin1', 0, space));
  return atNs === undefined
    ? { atNs: 0n, data: message }
    : { atNs, data: message.subarray(space + 1) };
}
