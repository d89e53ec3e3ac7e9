import { unreachable } from '../../base/assert.js';
import type { LogRecord } from '../../runtime/index.js';

/**
 * Format of the log stream from the node that runs the tasks to a manager:
 *
 *   0        4      5      7               15
 *  +--------+------+------+---------------+----------------+
 *  | length | kind | task |  nanoseconds  | bytes          |
 *  +--------+------+------+---------------+----------------+
 *
 * Big-endian. `length` excludes itself; `task` is an index into the requested list. Heartbeats keep the
 * stream alive while no task writes.
 */
const HEAD_BYTES = 15;
const LENGTH_BYTES = 4;
/** Longer records are truncated; those of all runtimes are far shorter. */
const FRAME_BYTES_MAX = 1 << 20;
const KINDS = ['heartbeat', 'stdout', 'stderr', 'failed'] as const;

export type LogFrame =
  | { readonly kind: 'heartbeat' }
  | { readonly kind: 'record'; readonly task: number; readonly record: LogRecord }
  /** Ends the log of this task with an error. */
  | { readonly kind: 'failed'; readonly task: number; readonly reason: string };

export function encodeLogFrame(frame: LogFrame): Buffer {
  switch (frame.kind) {
    case 'heartbeat':
      return encode('heartbeat', 0, 0n, EMPTY);
    case 'record':
      return encode(frame.record.stream, frame.task, frame.record.atNs, frame.record.data);
    case 'failed':
      return encode('failed', frame.task, 0n, Buffer.from(frame.reason));
    default:
      return unreachable(frame);
  }
}

const EMPTY = new Uint8Array();

function encode(kind: (typeof KINDS)[number], task: number, atNs: bigint, data: Uint8Array) {
  const bytesMax = FRAME_BYTES_MAX - HEAD_BYTES;
  const kept = data.length > bytesMax ? data.subarray(0, bytesMax) : data;
  const frame = Buffer.allocUnsafe(HEAD_BYTES + kept.length);
  frame.writeUInt32BE(frame.length - LENGTH_BYTES, 0);
  frame.writeUInt8(KINDS.indexOf(kind), 4);
  frame.writeUInt16BE(task, 5);
  frame.writeBigUInt64BE(BigInt.asUintN(64, atNs), 7);
  frame.set(kept, HEAD_BYTES);
  return frame;
}

/** Splits a stream into frames. */
export class LogFrameReader {
  #rest: Buffer = Buffer.alloc(0);

  /** @returns The frames completed by this chunk; `undefined` if the stream is malformed. */
  push(chunk: Uint8Array): LogFrame[] | undefined {
    this.#rest = this.#rest.length === 0 ? Buffer.from(chunk) : Buffer.concat([this.#rest, chunk]);
    const frames: LogFrame[] = [];
    let at = 0;
    while (this.#rest.length - at >= LENGTH_BYTES) {
      const end = at + LENGTH_BYTES + this.#rest.readUInt32BE(at);
      if (end - at < HEAD_BYTES || end - at > FRAME_BYTES_MAX) return undefined;
      if (end > this.#rest.length) break;
      const frame = decode(this.#rest, at, end);
      if (frame === undefined) return undefined;
      frames.push(frame);
      at = end;
    }
    this.#rest = this.#rest.subarray(at);
    return frames;
  }
}

function decode(bytes: Buffer, at: number, end: number): LogFrame | undefined {
  const kind = KINDS[bytes.readUInt8(at + 4)];
  const task = bytes.readUInt16BE(at + 5);
  const data = bytes.subarray(at + HEAD_BYTES, end);
  if (kind === undefined || kind === 'heartbeat') return kind && { kind };
  if (kind === 'failed') return { kind, task, reason: data.toString() };
  const record = { stream: kind, atNs: bytes.readBigUInt64BE(at + 7), data };
  return { kind: 'record', task, record };
}
