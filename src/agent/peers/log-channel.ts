/**
 * One stream on which a follower reads all logs of a node, however many tasks start later. The request's body has a
 * line of JSON for each batch of tasks, and stays open. The response is a sequence of frames:
 *
 *   0        4       8
 *  +--------+-------+--------------------------------------+
 *  | length | batch | the next bytes of that batch's stream |
 *  +--------+-------+--------------------------------------+
 *
 * Big-endian. `length` excludes itself. Batches count from 1, and their streams have the format of `log-frames.ts`. A
 * frame without bytes ends its batch; for batch 0 it is a heartbeat.
 */
import { once, setMaxListeners } from 'node:events';
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import { PassThrough } from 'node:stream';
import { linesOf } from '../../api/index.ts';
import { encodeFrame, FrameDecoder } from '../../base/frames.ts';
import { abortWith, ScopedAbortController } from '../../base/io/abort-with.ts';
import { IdleTimeout, watchPauses } from '../../base/io/watch-pauses.ts';
import { NODE_TASKS_MAX } from '../../model/service-model.ts';
import { HEARTBEAT_MS, type LogsRequest, logsRequest, SILENCE_MS_MAX } from './peer-protocol.ts';

const BATCH_BYTES = 4;
const PIECE_BYTES = 32_768;
/** Logs that one stream reads concurrently. A node also keeps those of ended tasks. */
const OPEN_LOGS_MAX = 2 * NODE_TASKS_MAX;

function encodePiece(batch: number, bytes: Uint8Array = new Uint8Array()): Buffer {
  const head = Buffer.alloc(BATCH_BYTES);
  head.writeUInt32BE(batch);
  return encodeFrame(Buffer.concat([head, bytes]));
}

/** Answers until the client disconnects. @throws Error for a malformed request. */
export async function serveLogChannel(
  request: IncomingMessage,
  response: ServerResponse,
  read: (batch: LogsRequest, signal: AbortSignal) => AsyncIterable<Buffer>,
  closed: AbortSignal,
): Promise<void> {
  using ending = new ScopedAbortController();
  const signal = abortWith(ending, closed);
  setMaxListeners(0, signal, response);
  response.writeHead(200, { 'Content-Type': 'application/octet-stream' }).flushHeaders();
  using _heartbeat = setInterval(() => response.write(encodePiece(0)), HEARTBEAT_MS);
  signal.addEventListener('abort', () => response.destroy());
  let openLogs = 0;
  const send = async (number: number, batch: LogsRequest) => {
    for await (const bytes of read(batch, signal))
      for (let at = 0; at < bytes.length; at += PIECE_BYTES)
        if (!response.write(encodePiece(number, bytes.subarray(at, at + PIECE_BYTES))))
          await once(response, 'drain', { signal });
    openLogs -= batch.tasks.length;
    response.write(encodePiece(number));
  };
  let number = 0;
  for await (const line of linesOf(request)) {
    const batch = logsRequest.parse(JSON.parse(line));
    openLogs += batch.tasks.length;
    if (openLogs > OPEN_LOGS_MAX) throw new Error('too many logs in one stream');
    send(++number, batch).catch(() => ending.abort());
  }
}

/** The node has refused the stream. */
export class ChannelRefusal extends Error {
  readonly status: number | undefined;

  constructor(status: number | undefined) {
    super(`it answered with status ${status}`);
    this.status = status;
  }
}

/** The manager's end of the stream. It closes with its last batch, or when it fails. */
export class LogChannel {
  readonly #closing = new AbortController();
  readonly #outgoing: Promise<ClientRequest>;
  readonly #batches = new Map<number, PassThrough>();
  #lastBatch = 0;

  /** @param open Opens the request without sending its body. */
  constructor(open: (signal: AbortSignal) => Promise<ClientRequest>, signal: AbortSignal) {
    this.#outgoing = open(abortWith(this.#closing, signal));
    this.#receive().catch((error: Error) => {
      this.#closing.abort();
      for (const batch of this.#batches.values()) batch.destroy(error);
    });
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Returns the bytes of the batch's stream. A caller that stops early must abort the channel's signal. */
  async *read(batch: LogsRequest): AsyncIterable<Buffer> {
    const number = ++this.#lastBatch;
    const bytes = new PassThrough().on('error', () => {});
    this.#batches.set(number, bytes);
    try {
      (await this.#outgoing).write(`${JSON.stringify(batch)}\n`);
      yield* bytes;
    } finally {
      this.#batches.delete(number);
      if (this.#batches.size === 0) this.#closing.abort();
    }
  }

  /** Always rejects, because only the manager ends the stream. */
  async #receive(): Promise<never> {
    const { signal } = this.#closing;
    const response = await awaitResponse(await this.#outgoing);
    if (response.statusCode !== 200) throw new ChannelRefusal(response.statusCode);
    const decoder = new FrameDecoder(BATCH_BYTES + PIECE_BYTES);
    for await (const chunk of watchPauses(response, SILENCE_MS_MAX)) {
      const frames = decoder.push(chunk);
      if (decoder.broken || frames.some(({ length }) => length < BATCH_BYTES)) break;
      for (const frame of frames) {
        const batch = this.#batches.get(new DataView(frame.buffer, frame.byteOffset).getUint32(0));
        if (!batch?.writable) continue;
        if (frame.length === BATCH_BYTES) batch.end();
        else if (!batch.write(frame.subarray(BATCH_BYTES))) await once(batch, 'drain', { signal });
      }
    }
    throw new Error('the log stream has ended early, or is malformed');
  }
}

async function awaitResponse(outgoing: ClientRequest): Promise<IncomingMessage> {
  const giveUp = () => outgoing.destroy(new IdleTimeout('it does not answer'));
  using _timer = setTimeout(giveUp, SILENCE_MS_MAX);
  const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
  return response.on('error', () => {});
}
