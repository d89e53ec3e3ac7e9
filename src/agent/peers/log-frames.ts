import { encodeFrame, FRAME_HEADER_BYTES, FrameDecoder } from '../../base/frames.js';
import type { NodeLogItem } from './log-merge.js';

/**
 * Format of the log stream from the node that runs the tasks to a manager:
 *
 *   0        4      5      7               15
 *  +--------+------+------+---------------+----------------+
 *  | length | kind | task |  nanoseconds  | bytes          |
 *  +--------+------+------+---------------+----------------+
 *
 * Big-endian. `length` excludes itself; `task` is an index into the requested list. Heartbeats keep the
 * stream alive while no task writes. A frame of the kind `attributes` belongs to the next record. It is sent only for a
 * request with `details`, because managers before 0.8 reject it.
 */
/** The offsets below count from the end of `length`. */
const HEAD_BYTES = 11;
/** Longer records are truncated; those of all runtimes are far shorter. */
const BODY_BYTES_MAX = (1 << 20) - FRAME_HEADER_BYTES;
const KINDS = ['heartbeat', 'stdout', 'stderr', 'failed', 'attributes'] as const;

export const HEARTBEAT_FRAME = encode('heartbeat', 0, 0n, new Uint8Array());

export function encodeLogFrame(item: NodeLogItem, task: number): Buffer {
  if ('failed' in item) return encode('failed', task, 0n, Buffer.from(item.failed));
  const { stream, atNs, data, attributes } = item.record;
  const frame = encode(stream, task, atNs, data);
  if (!attributes) return frame;
  return Buffer.concat([encode('attributes', task, 0n, Buffer.from(attributes)), frame]);
}

function encode(kind: (typeof KINDS)[number], task: number, atNs: bigint, data: Uint8Array) {
  const kept = data.subarray(0, BODY_BYTES_MAX - HEAD_BYTES);
  const body = Buffer.allocUnsafe(HEAD_BYTES + kept.length);
  body.writeUInt8(KINDS.indexOf(kind), 0);
  body.writeUInt16BE(task, 1);
  body.writeBigUInt64BE(BigInt.asUintN(64, atNs), 3);
  body.set(kept, HEAD_BYTES);
  return encodeFrame(body);
}

/** @returns A function that gives the items which a chunk completes, or `undefined` if the stream is malformed. */
export function logFrameReader(tasks: readonly string[]) {
  const decoder = new FrameDecoder(BODY_BYTES_MAX);
  let attributes = '';
  return (chunk: Uint8Array): NodeLogItem[] | undefined => {
    const items: NodeLogItem[] = [];
    for (const { buffer, byteOffset, length } of decoder.push(chunk)) {
      const body = Buffer.from(buffer, byteOffset, length);
      const kind = length < HEAD_BYTES ? undefined : KINDS[body.readUInt8(0)];
      if (kind === undefined) return undefined;
      const taskId = tasks[body.readUInt16BE(1)] ?? '';
      const data = body.subarray(HEAD_BYTES);
      if (kind === 'failed') items.push({ taskId, failed: data.toString() });
      else if (kind === 'attributes') attributes = data.toString();
      else if (kind !== 'heartbeat') {
        const record = { stream: kind, atNs: body.readBigUInt64BE(3), data };
        items.push({ taskId, record: attributes ? { ...record, attributes } : record });
        attributes = '';
      }
    }
    return decoder.broken ? undefined : items;
  };
}
