/**
 * Output of a container without a terminal, as Docker multiplexes it:
 *
 *   0        1            4        8
 *  +--------+------------+--------+-------
 *  | stream | 0          | length | bytes
 *  +--------+------------+--------+-------
 *
 * `stream`: 1 standard output, 2 standard error, 3 an error message of the engine or agent. Docker's client treats
 * 0, standard input, as standard output.
 */
const HEADER_BYTES = 8;
/** Fits the longest line of a task, with its details. */
const FRAME_BYTES_MAX = 4 << 20;
const STREAMS = ['stdout', 'stdout', 'stderr', 'engine'] as const;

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
      const stream = STREAMS[this.#rest.readUInt8(at)];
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
