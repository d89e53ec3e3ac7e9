/** A frame is the length of its body, 32 bits big-endian, and the body. */
export const FRAME_HEADER_BYTES = 4;

export function encodeFrame(body: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + body.length);
  frame.writeUInt32BE(body.length);
  frame.set(body, FRAME_HEADER_BYTES);
  return frame;
}

/** Returns consecutive frames in an unpooled buffer, because `postMessage` copies a view's whole pool. */
export function encodeFrames(bodies: readonly Uint8Array[]): Buffer {
  const frames = Buffer.allocUnsafeSlow(
    bodies.reduce((sum, body) => sum + FRAME_HEADER_BYTES + body.length, 0),
  );
  const view = viewOf(frames);
  let at = 0;
  for (const body of bodies) {
    view.setUint32(at, body.length);
    frames.set(body, at + FRAME_HEADER_BYTES);
    at += FRAME_HEADER_BYTES + body.length;
  }
  return frames;
}

/** Returns the bodies of consecutive frames as views. An incomplete last frame is ignored. */
export function splitFrames(frames: Uint8Array): Buffer[] {
  const view = viewOf(frames);
  const bytes = Buffer.from(frames.buffer, frames.byteOffset, frames.length);
  const bodies: Buffer[] = [];
  for (let at = 0; at + FRAME_HEADER_BYTES <= bytes.length;) {
    const start = at + FRAME_HEADER_BYTES;
    at = start + view.getUint32(at);
    if (at <= bytes.length) bodies.push(bytes.subarray(start, at));
  }
  return bodies;
}

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** Cuts a byte stream at frame boundaries, for a reader that only passes frames on. It allocates nothing per frame. */
export class FrameAligner {
  readonly #frameBytesMax: number;
  #chunks: Uint8Array[] = [];
  #buffered = 0;
  /** No frame is complete below this count. Waiting for it keeps the copying linear if a frame trickles in. */
  #neededBytes = FRAME_HEADER_BYTES;

  constructor(frameBytesMax: number) {
    this.#frameBytesMax = frameBytesMax;
  }

  push(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#buffered += chunk.length;
  }

  /** Returns the complete frames with their headers, or `undefined` if one is too large and the stream must be closed. */
  take(): Buffer | undefined {
    if (this.#buffered < this.#neededBytes) return Buffer.alloc(0);
    const bytes = Buffer.concat(this.#chunks);
    const view = viewOf(bytes);
    for (let end = 0; ; end += this.#neededBytes) {
      const restBytes = bytes.length - end;
      const bodyBytes = restBytes < FRAME_HEADER_BYTES ? 0 : view.getUint32(end);
      if (bodyBytes > this.#frameBytesMax) return undefined;
      this.#neededBytes = FRAME_HEADER_BYTES + bodyBytes;
      if (restBytes >= this.#neededBytes) continue;
      this.#chunks = restBytes > 0 ? [bytes.subarray(end)] : [];
      this.#buffered = restBytes;
      return bytes.subarray(0, end);
    }
  }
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
