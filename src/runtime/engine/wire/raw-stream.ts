import { parseNanos } from '../../wire/timestamp.ts';

/** Engines split log messages at 16 KiB. */
const LINE_BYTES_MAX = 1 << 20;
/** `2026-11-27T02:18:57.123456789+01:00` and a space. */
const TIMESTAMP_BYTES_MAX = 36;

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
    if (this.#rest.length > LINE_BYTES_MAX) lines.push(...this.end());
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
