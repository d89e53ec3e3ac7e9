import { FRAME_HEADER_BYTES, FrameAligner } from '../../base/frames.ts';
import { namesAbsentLog } from '../../previous/task-logs.ts';
import type { LogBlock, NodeLogItem } from './log-merge.ts';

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
 * request with `details`. In a frame of the kind `failed`, the time is 1 if the log does not exist.
 */
/** The offsets below count from the end of `length`. */
const HEAD_BYTES = 11;
/** Longer records are truncated; those of all runtimes are far shorter. */
const BODY_BYTES_MAX = (1 << 20) - FRAME_HEADER_BYTES;
const KINDS = ['heartbeat', 'stdout', 'stderr', 'failed', 'attributes'] as const;

interface Frame {
  readonly kind: (typeof KINDS)[number];
  readonly task: number;
  readonly atNs: bigint;
  readonly data: Uint8Array;
}

export const HEARTBEAT_FRAME = encode([
  { kind: 'heartbeat', task: 0, atNs: 0n, data: new Uint8Array() },
]);

/** @param indexes The position of each task in the requested list. */
export function encodeLogFrames(block: LogBlock, indexes: ReadonlyMap<string, number>): Buffer {
  const frames: Frame[] = [];
  for (const item of block) {
    const task = indexes.get(item.taskId) ?? 0;
    if ('failed' in item) {
      frames.push({
        kind: 'failed',
        task,
        atNs: item.isAbsent ? 1n : 0n,
        data: Buffer.from(item.failed),
      });
      continue;
    }
    const { stream, atNs, data, attributes } = item.record;
    if (attributes)
      frames.push({ kind: 'attributes', task, atNs: 0n, data: Buffer.from(attributes) });
    frames.push({ kind: stream, task, atNs, data });
  }
  return encode(frames);
}

/** All frames share one buffer: an allocation for each line is slow. */
function encode(frames: readonly Frame[]): Buffer {
  const sizeOf = ({ data }: Frame) => Math.min(HEAD_BYTES + data.length, BODY_BYTES_MAX);
  const bytes = Buffer.allocUnsafe(
    frames.reduce((sum, frame) => sum + FRAME_HEADER_BYTES + sizeOf(frame), 0),
  );
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  for (const frame of frames) {
    const { kind, task, atNs, data } = frame;
    const size = sizeOf(frame);
    view.setUint32(at, size);
    at += FRAME_HEADER_BYTES;
    view.setUint8(at, KINDS.indexOf(kind));
    view.setUint16(at + 1, task);
    view.setBigUint64(at + 3, atNs);
    bytes.set(size < BODY_BYTES_MAX ? data : data.subarray(0, size - HEAD_BYTES), at + HEAD_BYTES);
    at += size;
  }
  return bytes;
}

/**
 * @returns A function that gives the items which a chunk completes, or `undefined` if the stream is malformed. The
 * records of one call are views of one buffer.
 */
export function logFrameReader(tasks: readonly string[]) {
  const aligner = new FrameAligner(BODY_BYTES_MAX);
  let attributes = '';
  return (chunk: Uint8Array): NodeLogItem[] | undefined => {
    aligner.push(chunk);
    const bytes = aligner.take();
    if (bytes === undefined) return undefined;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const items: NodeLogItem[] = [];
    for (let end = 0; end < bytes.length;) {
      const at = end + FRAME_HEADER_BYTES;
      end = at + view.getUint32(end);
      const kind = end - at < HEAD_BYTES ? undefined : KINDS[view.getUint8(at)];
      if (kind === undefined) return undefined;
      const taskId = tasks[view.getUint16(at + 1)] ?? '';
      const data = bytes.subarray(at + HEAD_BYTES, end);
      if (kind === 'failed') {
        const failed = data.toString();
        const isAbsent = view.getBigUint64(at + 3) === 1n || namesAbsentLog(failed);
        items.push({ taskId, failed, ...(isAbsent && { isAbsent }) });
      } else if (kind === 'attributes') attributes = data.toString();
      else if (kind !== 'heartbeat') {
        const record = { stream: kind, atNs: view.getBigUint64(at + 3), data };
        items.push({ taskId, record: attributes ? { ...record, attributes } : record });
        attributes = '';
      }
    }
    return items;
  };
}
