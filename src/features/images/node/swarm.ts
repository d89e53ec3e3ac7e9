import { randomInt } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { addAbortSignal, Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import * as z from 'zod';
import { readPeerJson } from '../../../agent/peers/peer-protocol.ts';
import { requestChunks, type Upstream } from '../../../api/index.ts';
import { defer } from '../../../base/defer.ts';
import { errorMessage } from '../../../base/error.ts';
import { abortWith, ScopedAbortController } from '../../../base/io/abort-with.ts';
import type { Throttle } from '../../../base/io/throttle.ts';
import type { Logger } from '../../../base/logger.ts';
import type { ImagePeer } from '../core/choices.ts';
import type { SwarmState } from '../core/directory.ts';
import { STATUS_LATER, type Times } from '../wire/protocol.ts';

export interface ManagerState extends SwarmState {
  /** Waits for the state to be current. Resolves to its age if no quorum confirms that. */
  fresh(): Promise<number | undefined>;
}

/** The exchange of images needs this much of the node and its swarm. */
export interface ImageSwarm {
  /** @throws SwarmError outside a swarm. */
  self(): string;
  /** Lists the other nodes that are not down. */
  peers(): readonly ImagePeer[];
  upstream(nodeId: string): Upstream;
  /** A worker has no state. */
  state(): ManagerState | undefined;
  /** Lists the images of this node's tasks. Returns `undefined` while they are unknown. */
  ownImages(): readonly string[] | undefined;
  /** A node that has left its swarm keeps nothing. */
  hasLeft(): boolean;
  /** Called when a node requests an image that it is not authorized to fetch. */
  onForeignRequest?(nodeId: string): void;
  readonly throttle: Throttle | undefined;
  readonly log: Logger;
  readonly times: Times;
}

/** Another node has failed or refused. */
export class PeerError extends Error {
  /** `status` is 0 if the node did not answer. */
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

const refusal = z.object({ message: z.string() });
const REFUSAL_CHARS_MAX = 200;

/**
 * Sends a request, which lasts until `signal` aborts. The body ends with an error when it pauses for too long.
 *
 * @throws PeerError unless the status is 200.
 */
export async function request(
  swarm: ImageSwarm,
  call: { readonly nodeId: string; readonly path: string; readonly json: object },
  signal: AbortSignal,
): Promise<{ readonly response: IncomingMessage; readonly chunks: AsyncIterable<Buffer> }> {
  try {
    const sent = { ...call, method: 'POST', idleMsMax: swarm.times.answerMs };
    const { response, chunks } = await requestChunks(swarm.upstream(call.nodeId), sent, signal);
    if (response.statusCode === 200) return { response, chunks };
    // A refusal must arrive in full within the limit, or a slow sender could delay the next candidate.
    addAbortSignal(AbortSignal.timeout(sent.idleMsMax), response);
    const { message } = await readPeerJson(response, refusal).catch(() => ({
      message: 'it is busy',
    }));
    throw new PeerError(response.statusCode ?? 0, message.slice(0, REFUSAL_CHARS_MAX));
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof PeerError) throw error;
    throw new PeerError(0, errorMessage(error));
  }
}

/** Asks a node, and again for as long as it says that its work goes on. @throws PeerError */
export async function askUntilDone<Answer>(
  swarm: ImageSwarm,
  call: Parameters<typeof request>[1],
  schema: z.ZodType<Answer>,
  signal: AbortSignal,
): Promise<Answer> {
  for (;;) {
    const startedMs = performance.now();
    using done = new ScopedAbortController();
    signal.throwIfAborted();
    abortWith(done, signal);
    try {
      return await readPeerJson((await request(swarm, call, done.signal)).chunks, schema);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof PeerError)) throw new PeerError(0, 'its answer is malformed');
      const wasHeld = performance.now() - startedMs > swarm.times.holdMs / 2;
      if (error.status !== STATUS_LATER || !wasHeld) throw error;
    }
  }
}

/** Asks the managers in turn, those of the site first. A refusal is final. @throws PeerError */
export async function askManager<Answer>(
  swarm: ImageSwarm,
  call: { readonly path: string; readonly json: object },
  schema: z.ZodType<Answer>,
  signal: AbortSignal,
): Promise<Answer> {
  const managers = swarm
    .peers()
    .filter(({ isManager }) => isManager)
    .map((peer) => ({ peer, order: randomInt(1024) - (peer.isNear ? 1024 : 0) }))
    .sort((a, b) => a.order - b.order);
  let failure = new PeerError(0, 'no manager is up');
  for (const { peer } of managers) {
    try {
      return await askUntilDone(swarm, { ...call, nodeId: peer.id }, schema, signal);
    } catch (error) {
      if (!(error instanceof PeerError) || error.status === 403) throw error;
      failure = new PeerError(
        error.status,
        `manager ${peer.hostname} cannot help: ${error.message}`,
      );
    }
  }
  throw failure;
}

/** Reads the body of a blob within the node's limit, which counts the bytes on the wire. */
export async function* decodeBlob(
  body: AsyncIterable<Buffer>,
  encoding: 'gzip' | undefined,
  throttle: Throttle | undefined,
): AsyncGenerator<Buffer> {
  const limited = throttle?.limit(body) ?? body;
  if (encoding === undefined) return yield* limited;
  const gunzip = createGunzip({ chunkSize: 1 << 17 });
  const source = Readable.from(limited, { objectMode: false });
  using _source = defer(() => source.destroy());
  yield* source.on('error', (error) => gunzip.destroy(error)).pipe(gunzip);
}
