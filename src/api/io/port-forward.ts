import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { joinStreams } from '../../base/io/join-streams.ts';
import { watchStreamed } from '../../base/io/stream-garbage.ts';
import { badRequest } from '../wire/errors.ts';
import { splice, type Upstream } from './upstream.ts';

export interface TaskPorts {
  /** Connects to a TCP port of a running task of this node. @throws ApiError API_CONFLICT */
  connect(taskId: string, port: number): Promise<Duplex>;
  /** Resolves a node's name or id; `undefined` means this node. @throws SwarmError SWARM_NOT_FOUND */
  otherNode(ref: string): Upstream | undefined;
}

/** The request names a task and a port, and no address, so it cannot reach anything else. */
const FORWARD = /^\/shoal\/v1\/(?:nodes\/([\w.-]+)\/)?(tasks\/(\w+)\/ports\/(\d{1,5}))$/;

export const isPortForward = (url = '') => FORWARD.test(url);

/** Other nodes may ask only for the tasks of this one. */
export function isLocalPortForward(url = ''): boolean {
  const match = FORWARD.exec(url);
  return match !== null && match[1] === undefined;
}

/** Turns an upgraded connection into one to a port of a task, on this node or through a tunnel. */
export async function forwardPort(
  ports: TaskPorts,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const [, node, rest = '', taskId = '', digits] = FORWARD.exec(request.url ?? '') ?? [];
  const port = Number(digits);
  if (!(port >= 1 && port <= 65_535)) throw badRequest('the port must be from 1 to 65535');
  socket.on('error', () => socket.destroy());
  const upstream = node === undefined ? undefined : ports.otherNode(node);
  if (upstream !== undefined) {
    request.url = `/shoal/v1/${rest}`;
    await splice(upstream, request, socket, head, joinStreams);
    return;
  }
  const task = await ports.connect(taskId, port);
  socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
  if (head.length > 0) task.write(head);
  joinStreams(watchStreamed(socket), watchStreamed(task));
}
