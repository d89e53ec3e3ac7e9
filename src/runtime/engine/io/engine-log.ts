import { defer } from '../../../base/defer.ts';
import { RawStreamReader } from '../../../model/stream-frames.ts';
import type { LogRange, LogRecord } from '../../core/runtime.ts';
import { EngineLogPosition, logQuery, restQuery } from '../wire/log-position.ts';
import { LineReader, splitTimestamp } from '../wire/raw-stream.ts';
import { type EngineClient, EngineError } from './engine-client.ts';

/**
 * Reads the log of a container. A following request is completed by a second one: when the container exits, dockerd
 * (seen with 20.10) cuts off clients that are behind, although the log itself is complete.
 *
 * @throws EngineError if the log cannot be read at all, `Error` if reading fails later.
 */
export async function* readLog(
  client: EngineClient,
  container: { readonly id: string; readonly isTerminal: boolean },
  query: LogRange,
  signal: AbortSignal,
): AsyncGenerator<readonly LogRecord[]> {
  const records = container.isTerminal ? terminalRecords : rawRecords;
  const read = async function* (parameters: Record<string, string>) {
    const path = `/containers/${container.id}/logs`;
    const answer = await client.stream({ path, query: parameters, signal });
    using _answer = defer(() => answer.destroy());
    for await (const block of records(answer))
      yield query.details ? block.map(splitAttributes) : block;
  };
  const position = new EngineLogPosition();
  const startedAtMs = Date.now();
  for await (const block of read(logQuery(query))) {
    for (const record of block) position.advance(record);
    yield block;
  }
  if (!query.follow) return;
  const isUnseen = position.unseen();
  try {
    for await (const block of read(restQuery(query, position, startedAtMs)))
      yield block.filter(isUnseen);
  } catch (error) {
    // The container was removed right after its exit, and its log with it.
    if (!(error instanceof EngineError && error.status === 404)) throw error;
  }
}

async function* rawRecords(answer: AsyncIterable<Buffer>): AsyncGenerator<readonly LogRecord[]> {
  const reader = new RawStreamReader();
  for await (const chunk of answer) {
    const frames = reader.push(chunk);
    if (frames === undefined) throw new Error('malformed log stream of the engine');
    const records: LogRecord[] = [];
    for (const { stream, data } of frames)
      if (stream !== 'engine') records.push(recordOf(stream, data));
    yield records;
    const failure = frames.find(({ stream }) => stream === 'engine');
    if (failure !== undefined) throw new Error(failure.data.toString().trim());
  }
}

async function* terminalRecords(
  answer: AsyncIterable<Buffer>,
): AsyncGenerator<readonly LogRecord[]> {
  const reader = new LineReader();
  for await (const chunk of answer)
    yield reader.push(chunk).map((line) => recordOf('stdout', line));
  yield reader.end().map((line) => recordOf('stdout', line));
}

function recordOf(stream: LogRecord['stream'], message: Buffer): LogRecord {
  const { atNs, data } = splitTimestamp(message);
  return { stream, atNs, data };
}

/** With `details`, Docker puts the attributes and a space before the message, even if there are none. */
function splitAttributes(record: LogRecord): LogRecord {
  const space = record.data.indexOf(0x20);
  // A record without a timestamp continues a terminal's very long line.
  if (space < 0 || record.atNs === 0n) return record;
  const attributes = Buffer.from(record.data.subarray(0, space)).toString();
  return { ...record, attributes, data: record.data.subarray(space + 1) };
}
