/** A frame is the length of its body, 32 bits big-endian, and the body. */
export const FRAME_HEADER_BYTES = 4;

export function encodeFrame(body: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + body.length);
  frame.writeUInt32BE(body.length);
  frame.set(body, FRAME_HEADER_BYTES);
  return frame;
}

/**
 * Splits a byte stream into frames. Never throws on received bytes: a frame larger than `frameBytesMax` sets `broken`,
 * and the connection must be closed.
 */
export class FrameDecoder {
  readonly #frameBytesMax: number;
  #chunks: Uint8Array[] = [];
  #buffered = 0;
  #broken = false;

  constructor(frameBytesMax: number) {
    this.#frameBytesMax = frameBytesMax;
  }

  get broken(): boolean {
    return this.#broken;
  }

  /** Adds received bytes. @returns The bodies of frames that are now complete. */
  push(chunk: Uint8Array): Uint8Array[] {
    if (this.#broken || chunk.length === 0) return [];
    this.#chunks.push(chunk);
    this.#buffered += chunk.length;
    const bodies: Uint8Array[] = [];
    while (this.#buffered >= FRAME_HEADER_BYTES) {
      const bodyBytes = this.#peekLength();
      if (bodyBytes > this.#frameBytesMax) {
        this.#broken = true;
        this.#chunks = [];
        this.#buffered = 0;
        break;
      }
      if (this.#buffered < FRAME_HEADER_BYTES + bodyBytes) break;
      bodies.push(this.#take(FRAME_HEADER_BYTES + bodyBytes).subarray(FRAME_HEADER_BYTES));
    }
    return bodies;
  }

  #peekLength(): number {
    let length = 0;
    let seen = 0;
    for (const chunk of this.#chunks) {
      for (let i = 0; i < chunk.length && seen < FRAME_HEADER_BYTES; i++, seen++)
        length = length * 256 + (chunk[i] ?? 0);
      if (seen === FRAME_HEADER_BYTES) break;
    }
    return length;
  }

  /**
   * Copies the frame, unless it makes up most of its chunk: then a view wastes little memory, however long the caller
   * keeps it.
   */
  #take(size: number): Uint8Array {
    const [first] = this.#chunks;
    if (first !== undefined && size <= first.length && 2 * size >= first.length) {
      if (size === first.length) this.#chunks.shift();
      else this.#chunks[0] = first.subarray(size);
      this.#buffered -= size;
      return first.subarray(0, size);
    }
    const taken = Buffer.allocUnsafeSlow(size);
    let filled = 0;
    let used = 0;
    while (filled < size) {
      const chunk = this.#chunks[used] as Uint8Array;
      const part = chunk.subarray(0, size - filled);
      taken.set(part, filled);
      filled += part.length;
      if (part.length === chunk.length) used++;
      else this.#chunks[used] = chunk.subarray(part.length);
    }
    this.#chunks.splice(0, used);
    this.#buffered -= size;
    return taken;
  }
}
