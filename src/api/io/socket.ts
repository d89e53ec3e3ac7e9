import { once } from 'node:events';
import { chmod, chown, lstat, mkdir, unlink } from 'node:fs/promises';
import type { Server } from 'node:http';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import { errorCode, errorMessage } from '../../base/error.ts';
import { groupIdOf } from '../../base/io/groups.ts';
import type { Logger } from '../../base/logger.ts';
import { ApiError } from '../wire/errors.ts';

/** Linux's `sun_path` has 108 bytes, with a terminating zero. */
export const SOCKET_PATH_BYTES_MAX = 107;
export const SOCKET_MODE = 0o660;

const PROBE_TIMEOUT_MS = 1000;
/** Two agents may start at the same time and replace each other's socket. */
const CLAIM_ATTEMPTS_MAX = 3;

export const socketRefused = (path: string, why: string) =>
  new ApiError({ code: 'API_SOCKET_REFUSED' }, `cannot listen on ${path}: ${why}`);

const taken = (path: string) =>
  new ApiError(
    { code: 'API_SOCKET_TAKEN' },
    `another agent or engine listens on ${path}: stop it, or choose another socket path`,
  );

/** Only ECONNREFUSED proves that no process listens: a busy one may time out. */
async function probe(path: string): Promise<'missing' | 'dead' | 'alive'> {
  const socket = connect({ path, signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
  const failure = await once(socket, 'connect').catch(errorCode);
  socket.destroy();
  if (failure === 'ENOENT') return 'missing';
  return failure === 'ECONNREFUSED' ? 'dead' : 'alive';
}

/** Removes a stale socket. Throws if `path` is in use or not a socket. */
export async function removeStaleSocket(path: string): Promise<void> {
  const found = await lstat(path).catch((error) => {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw socketRefused(path, String(error.message));
  });
  if (found === undefined) return;
  if (!found.isSocket()) throw socketRefused(path, 'it exists and is not a socket; remove it');
  const listener = await probe(path);
  if (listener === 'alive') throw taken(path);
  if (listener === 'dead') {
    await unlink(path).catch((error) => {
      if (errorCode(error) !== 'ENOENT') throw socketRefused(path, String(error.message));
    });
  }
}

/**
 * Binds with a umask, so that the socket never has wider permissions than its mode. `listen` binds
 * synchronously. Worker threads cannot change the umask.
 */
function bind(server: Server, path: string): Promise<unknown> {
  const umask = isMainThread ? process.umask(0o777 & ~SOCKET_MODE) : undefined;
  try {
    return once(server.listen({ path }), 'listening');
  } finally {
    if (umask !== undefined) process.umask(umask);
  }
}

/**
 * Listens on a unix socket with mode 0660, owned by `group` if the host has it. Replaces a stale socket.
 *
 * @throws ApiError API_SOCKET_TAKEN if a process listens on it, API_SOCKET_REFUSED otherwise.
 */
export async function listenOnSocket(
  server: Server,
  path: string,
  group: string,
  log: Logger,
): Promise<void> {
  if (Buffer.byteLength(path) > SOCKET_PATH_BYTES_MAX) {
    throw socketRefused(path, `the path is longer than ${SOCKET_PATH_BYTES_MAX} bytes`);
  }
  await mkdir(dirname(path), { recursive: true }).catch((error) => {
    throw socketRefused(path, errorMessage(error));
  });
  for (let attempt = 1; ; attempt++) {
    await removeStaleSocket(path);
    try {
      await bind(server, path);
      break;
    } catch (error) {
      if (errorCode(error) !== 'EADDRINUSE') throw socketRefused(path, errorMessage(error));
      if (attempt >= CLAIM_ATTEMPTS_MAX) throw taken(path);
    }
  }
  const groupId = groupIdOf(group);
  try {
    await chmod(path, SOCKET_MODE);
    if (groupId !== undefined) await chown(path, process.getuid?.() ?? 0, groupId);
  } catch (error) {
    // Expected without root: then only the agent's user can connect.
    log.warn({ path, group, err: error }, 'cannot set group of API socket');
  }
}
