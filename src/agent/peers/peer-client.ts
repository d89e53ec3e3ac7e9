import { setMaxListeners } from 'node:events';
import type { ClientRequest } from 'node:http';
import type * as z from 'zod';
import {
  openRequest,
  requestChunks,
  requestJson,
  TunnelPool,
  type Upstream,
} from '../../api/index.ts';
import type { HostPort } from '../../base/host-port.ts';
import { abortWith, ScopedAbortController } from '../../base/io/abort-with.ts';
import { IdleTimeout } from '../../base/io/watch-pauses.ts';
import type { Gossip } from '../../gossip/index.ts';
import { lacksLogChannel } from '../../previous/task-logs.ts';
import type { LogRange } from '../../runtime/index.ts';
import { type ReadTaskLog, readLocalLogs } from './local-logs.ts';
import { ChannelRefusal, LogChannel } from './log-channel.ts';
import { logFrameReader } from './log-frames.ts';
import type { LogBlock } from './log-merge.ts';
import {
  FACTS_PATH,
  factsMessage,
  LOG_CHANNEL_PATH,
  LOGS_PATH,
  type LogsRequest,
  MANAGERS_PATH,
  managersResponse,
  PEER_JSON_BYTES_MAX,
  SILENCE_MS_MAX,
} from './peer-protocol.ts';
import { peerUpstream } from './peer-upstream.ts';

const BLOCK_BYTES = 32_768;

export interface PeerClientOptions {
  readonly gossip: Pick<Gossip, 'openTunnel' | 'openClientTunnel'>;
  /** Id of this node. */
  readonly self: string;
  readonly readLog: ReadTaskLog;
}

/** Reads the logs of tasks on one node, which may be this one. @throws SwarmError SWARM_UNREACHABLE */
export type ReadNodeLogs = (
  nodeId: string,
  tasks: readonly string[],
  query: LogRange,
) => AsyncIterable<LogBlock>;

/** Sends requests to the agents of other nodes. */
export class PeerClient {
  readonly #options: PeerClientOptions;
  readonly #closing = new AbortController();
  readonly #pool = new TunnelPool((nodeId) =>
    this.#options.gossip.openTunnel(nodeId, this.#closing.signal),
  );

  constructor(options: PeerClientOptions) {
    this.#options = options;
  }

  close(): void {
    this.#closing.abort();
    this.#pool.destroy();
  }

  /** Returns the reader for one client, which uses one tunnel for each node. Abort `signal` when the client is done. */
  openLogs(signal: AbortSignal): ReadNodeLogs {
    const { self, readLog } = this.#options;
    const stopped = abortWith(new AbortController(), signal, this.#closing.signal);
    setMaxListeners(0, stopped);
    const channels = new Map<string, LogChannel>();
    return (nodeId, tasks, query) =>
      nodeId === self
        ? readLocalLogs(readLog, tasks, query, stopped)
        : decodeLogs(
            nodeId,
            tasks,
            this.#readBatch(channels, nodeId, { ...query, tasks: [...tasks] }, stopped),
          );
  }

  /** Opens a request without sending its body. It lasts until `signal` aborts. @throws SwarmError SWARM_UNREACHABLE */
  open(
    nodeId: string,
    method: 'GET' | 'POST',
    path: string,
    signal: AbortSignal,
  ): Promise<ClientRequest> {
    return openRequest(this.#upstream(nodeId), { method, path }, signal);
  }

  /** Resolves to those of the facts that hold on another node. */
  async confirm(
    nodeId: string,
    facts: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    return (await this.#post(nodeId, FACTS_PATH, { facts }, factsMessage, signal)).facts;
  }

  /** Resolves to the managers that another node knows. */
  async managers(nodeId: string, signal: AbortSignal): Promise<readonly HostPort[]> {
    return (await this.#post(nodeId, MANAGERS_PATH, {}, managersResponse, signal)).managers;
  }

  async #post<Answer>(
    nodeId: string,
    path: string,
    json: object,
    schema: z.ZodType<Answer>,
    signal: AbortSignal,
  ): Promise<Answer> {
    const upstream = { ...this.#upstream(nodeId), pool: this.#pool };
    const response = await requestJson(upstream, { method: 'POST', path, json }, signal);
    checkStatus(response.status, nodeId);
    return schema.parse(response.json);
  }

  #upstream(nodeId: string, open: keyof PeerClientOptions['gossip'] = 'openTunnel'): Upstream {
    return {
      ...peerUpstream(nodeId, '', (signal) => this.#options.gossip[open](nodeId, signal)),
      // The peer server handles these routes itself, so they need no hop header.
      headers: { host: 'node' },
      jsonBytesMax: PEER_JSON_BYTES_MAX,
    };
  }

  async *#readBatch(
    channels: Map<string, LogChannel>,
    nodeId: string,
    json: LogsRequest,
    signal: AbortSignal,
  ): AsyncIterable<Buffer> {
    const upstream = this.#upstream(nodeId, 'openClientTunnel');
    if (json.follow) {
      const open = (closed: AbortSignal) =>
        openRequest(upstream, { method: 'POST', path: LOG_CHANNEL_PATH }, closed);
      if (channels.get(nodeId)?.isClosed) channels.delete(nodeId);
      try {
        return yield* channels
          .getOrInsertComputed(nodeId, () => new LogChannel(open, signal))
          .read(json);
      } catch (error) {
        if (!(error instanceof ChannelRefusal)) throw error;
        if (!lacksLogChannel(error.status)) checkStatus(error.status, nodeId);
      }
    }
    using reading = new ScopedAbortController();
    const sent = { method: 'POST', path: LOGS_PATH, json, idleMsMax: SILENCE_MS_MAX };
    const { response, chunks } = await requestChunks(upstream, sent, abortWith(reading, signal));
    checkStatus(response.statusCode, nodeId);
    yield* chunks;
  }
}

async function* decodeLogs(
  nodeId: string,
  tasks: readonly string[],
  chunks: AsyncIterable<Buffer>,
): AsyncIterable<LogBlock> {
  const readFrames = logFrameReader(tasks);
  try {
    for await (const chunk of blocksOf(chunks)) {
      const block = readFrames(chunk);
      if (block === undefined) throw new Error(`node ${nodeId} sent a malformed log stream`);
      yield block;
    }
  } catch (error) {
    throw error instanceof IdleTimeout ? new Error(`node ${nodeId} timed out`) : error;
  }
}

/** After a pause, a whole window of the tunnel arrives at once; decoded, it would take several times its size. */
async function* blocksOf(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  for await (const chunk of chunks)
    for (let at = 0; at < chunk.length; at += BLOCK_BYTES)
      yield chunk.subarray(at, at + BLOCK_BYTES);
}

function checkStatus(statusCode: number | undefined, nodeId: string): void {
  if (statusCode !== 200) throw new Error(`node ${nodeId} answered with status ${statusCode}`);
}
