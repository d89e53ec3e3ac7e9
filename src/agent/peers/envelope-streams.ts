import type { ClientRequest } from 'node:http';
import type { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { FrameAligner } from '../../base/frames.ts';
import type { PeerClient } from './peer-client.ts';
import { ENVELOPES_PATH } from './peer-protocol.ts';

const STREAMS_MAX = 64;
/** Longer than the interval of probes on a path in use. */
const IDLE_MS_MAX = 30_000;
/** Each stream queues this much. It drops what is beyond, as a router does. */
const QUEUE_BYTES_MAX = 512 * 1024;
const ENVELOPE_BYTES_MAX = 128 * 1024;

interface Stream {
  readonly closing: AbortController;
  readonly idle: NodeJS.Timeout;
  request?: ClientRequest;
}

/** The data path of last resort: envelopes in the body of an endless request to each peer, over the gossip port. */
export class EnvelopeStreams {
  readonly #peers: Pick<PeerClient, 'open'>;
  readonly #streams = new Map<string, Stream>();

  constructor(peers: Pick<PeerClient, 'open'>) {
    this.#peers = peers;
  }

  /** Best effort. @param bytes Whole frames. */
  send(peer: string, bytes: Uint8Array): void {
    const stream = this.#streams.get(peer);
    if (stream === undefined) {
      if (this.#streams.size < STREAMS_MAX) void this.#open(peer, bytes);
    } else if (stream.request !== undefined && stream.request.writableLength < QUEUE_BYTES_MAX) {
      stream.idle.refresh();
      stream.request.write(bytes);
    }
  }

  /** Closes the stream to `peer`, or all streams. */
  close(peer?: string): void {
    for (const [id, { closing }] of this.#streams) if (id === (peer ?? id)) closing.abort();
  }

  async #open(peer: string, first: Uint8Array): Promise<void> {
    const closing = new AbortController();
    const close = () => closing.abort();
    const stream: Stream = { closing, idle: setTimeout(close, IDLE_MS_MAX).unref() };
    this.#streams.set(peer, stream);
    closing.signal.addEventListener('abort', () => {
      this.#streams.delete(peer);
      clearTimeout(stream.idle);
      stream.request?.destroy();
    });
    const request = await this.#peers
      .open(peer, 'POST', ENVELOPES_PATH, closing.signal)
      .catch(close);
    if (!request) return;
    if (closing.signal.aborted) return void request.destroy();
    stream.request = request.once('close', close).once('response', close);
    request.write(first);
  }
}

/**
 * The other end of a stream. It passes on the whole frames of each event loop turn together.
 *
 * @throws Error if the stream breaks or is malformed.
 */
export async function readEnvelopes(
  request: Readable,
  onFrames: (frames: Uint8Array) => void,
): Promise<void> {
  const aligner = new FrameAligner(ENVELOPE_BYTES_MAX);
  let scheduled: NodeJS.Immediate | undefined;
  let malformed: Error | undefined;
  const flush = () => {
    clearImmediate(scheduled);
    scheduled = undefined;
    const frames = aligner.take();
    if (frames === undefined) {
      malformed = new Error('envelope too large');
      request.destroy(malformed);
    } else if (frames.length > 0) onFrames(frames);
  };
  // An async iterator would pause and resume the tunnel for each large chunk.
  request.on('data', (chunk: Buffer) => {
    aligner.push(chunk);
    scheduled ??= setImmediate(flush);
  });
  await finished(request).finally(flush);
  if (malformed) throw malformed;
}
