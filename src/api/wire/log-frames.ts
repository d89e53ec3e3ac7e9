import type { LogRecord } from '../../model/task-process.ts';
import type { TaskLogRecord } from './records.ts';
import { formatTimeMs } from './time.ts';

/**
 * Docker's multiplexed stream. Each frame has one line:
 *
 *   0        1        2        3        4        5        6        7
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  | stream |         zero             |     payload size                  |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *
 * The size is big-endian.
 */
const HEADER_BYTES = 8;
const STREAMS = { stdout: 1, stderr: 2, failure: 3 } as const;
const NS_DIGITS = 9;
const NS_PER_S = 1_000_000_000n;

export interface LogFormat {
  readonly timestamps: boolean;
  /** Prefixes each line with its attributes, and the ids by which the CLI names the task. */
  readonly details?: boolean;
  /** Multiplexes stdout and stderr; a terminal has a single stream. */
  readonly framed: boolean;
}

type Line = LogRecord & Partial<TaskLogRecord>;

export function encodeLines(lines: readonly Line[], format: LogFormat): Uint8Array {
  const headerBytes = format.framed ? HEADER_BYTES : 0;
  const times = format.timestamps ? timesOf(lines) : [];
  const details = format.details ? detailsOf(lines) : [];
  const sizeOf = ({ data }: Line, i: number) =>
    (times[i]?.length ?? 0) + (details[i]?.length ?? 0) + data.length;
  const bytes = Buffer.alloc(
    lines.reduce((sum, line, i) => sum + headerBytes + sizeOf(line, i), 0),
  );
  let at = 0;
  lines.forEach((line, i) => {
    const size = sizeOf(line, i);
    if (format.framed) writeHeader(bytes, at, line.stream, size);
    at += headerBytes;
    const time = times[i];
    const detail = details[i];
    if (time !== undefined) bytes.write(time, at, 'latin1');
    if (detail !== undefined) bytes.set(detail, at + (time?.length ?? 0));
    at += size;
    bytes.set(line.data, at - line.data.length);
  });
  return bytes;
}

/** @param framed False for the output of a terminal, which has no frame headers. */
export function encodeOutput(
  stream: keyof typeof STREAMS,
  data: Uint8Array,
  framed: boolean,
): Uint8Array {
  const header = Buffer.alloc(framed ? HEADER_BYTES : 0);
  if (framed) writeHeader(header, 0, stream, data.length);
  return Buffer.concat([header, data]);
}

function writeHeader(bytes: Buffer, at: number, stream: keyof typeof STREAMS, size: number): void {
  bytes[at] = STREAMS[stream];
  bytes.writeUInt32BE(size, at + 4);
}

function timesOf(lines: readonly Line[]): string[] {
  let second = -1n;
  let text = '';
  return lines.map(({ atNs }) => {
    if (atNs / NS_PER_S !== second) {
      second = atNs / NS_PER_S;
      text = formatTimeMs(Number(second) * 1000).replace(/Z$/, '');
    }
    return `${text}.${String(atNs % NS_PER_S).padStart(NS_DIGITS, '0')}Z `;
  });
}

function detailsOf(lines: readonly Line[]): Uint8Array[] {
  const known = new Map<string, Uint8Array>();
  return lines.map((line) =>
    known.getOrInsertComputed(`${line.taskId} ${line.attributes}`, () => encodeDetails(line)),
  );
}

/** Sorts by key, as Docker does. Attributes come from the task's node, and can neither replace an id nor end the list. */
function encodeDetails({ nodeId, serviceId, taskId, attributes = '' }: Line): Uint8Array {
  const pairs = new URLSearchParams(attributes.replaceAll(',', '&'));
  for (const [kind, id] of Object.entries({ node: nodeId, service: serviceId, task: taskId }))
    pairs.set(`com.docker.swarm.${kind}.id`, String(id));
  pairs.sort();
  return Buffer.from(`${pairs.toString().replaceAll('&', ',')} `);
}
