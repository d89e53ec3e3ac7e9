import type { ServerResponse } from 'node:http';
import { EVENT_BACKLOG_BYTES_MAX } from '../../../api/io/events.js';
import { linesOf, requestStream } from '../../../api/io/upstream.js';
import { attempt } from '../../../base/attempt.js';
import { clusterEvent, type ListOrigin } from '../wire/lists.js';
import type { ClassicCluster } from './cluster.js';

/** Interval at which new and recovered nodes are connected. */
const CONNECT_INTERVAL_MS = 2_000;

/**
 * Streams the events of all nodes, with each node's name added.
 *
 * @param path Path and query of the request to each node.
 */
export function followCluster(
  cluster: ClassicCluster,
  path: string,
  response: ServerResponse,
  closing: AbortSignal,
): void {
  const disconnected = new AbortController();
  const signal = AbortSignal.any([disconnected.signal, closing]);
  const isBounded = /[?&]until=[^&]/.test(path);
  const streams = new Map<string, Promise<void>>();
  response.writeHead(200, { 'Content-Type': 'application/json' });
  // The CLI waits for the response head.
  response.flushHeaders();
  const write = (line: string) => {
    if (response.writable) response.write(`${line}\n`);
    if (response.writableLength > EVENT_BACKLOG_BYTES_MAX) response.destroy();
  };
  const connect = () => {
    // If this node is no longer a manager, open streams continue.
    for (const member of attempt(() => cluster.members()) ?? []) {
      if (member.problem !== undefined || streams.has(member.id)) continue;
      const done = follow(cluster, member, path, write, signal).finally(() => {
        // With `until`, each node is queried once.
        if (!isBounded) streams.delete(member.id);
      });
      streams.set(member.id, done);
    }
  };
  connect();
  const timer = isBounded ? undefined : setInterval(connect, CONNECT_INTERVAL_MS);
  const end = () => response.end();
  signal.addEventListener('abort', end, { once: true });
  response.once('close', () => {
    clearInterval(timer);
    disconnected.abort();
  });
  if (isBounded) void Promise.all(streams.values()).then(end);
}

/** Never rejects. */
async function follow(
  cluster: ClassicCluster,
  origin: ListOrigin,
  path: string,
  write: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  try {
    const isSelf = origin.id === cluster.backend.self;
    const answer = await requestStream(cluster.upstream(origin.id), { path }, signal);
    if (answer.statusCode !== 200) return void answer.destroy();
    for await (const line of linesOf(answer)) {
      const event = clusterEvent(line, origin);
      if (event !== undefined) write(event);
      else if (isSelf) write(line);
    }
  } catch {
    // The node is unreachable, or the client has disconnected.
  }
}
