import { chmod, chown, lstat, mkdir, unlink } from 'node:fs/promises';
import type { Server } from 'node:http';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import { errorCode, errorMessage } from '../../base/error.js';
import { groupIdOf } from '../../base/io/groups.js';
import type { Logger } from '../../base/logger.js';
import { ApiError } from '../wire/errors.js';

/** Linux's `sun_path` has 108 bytes, with a terminating zero. */
export const SOCKET_PATH_BYTES_MAX = 107;
export const SOCKET_MODE = 0o660;

const PROBE_TIMEOUT_MS = 1000;
/** Two agents may start at the same time and replace each other's socket. */
const CLAIM_ATTEMPTS_MAX = 3;

type Listener = 'missing' | 'dead' | 'alive';

const refused = (path: string, why: string) =>
  new ApiError({ code: 'API_SOCKET_REFUSED', path }, `cannot listen on ${path}: ${why}`);

const taken = (path: string) =>
  new ApiError(
    { code: 'API_SOCKET_TAKEN', path },
    `another agent or engine listens on ${path}: stop it, or choose another socket path`,
  );

/** Only ECONNREFUSED proves that no process listens: a busy one may time out. */
function probe(path: string): Promise<Listener> {
  return new Promise((resolve) => {
    const socket = connect({ path });
    const settle = (listener: Listener) => {
      socket.destroy();
      resolve(listener);
    };
    socket.setTimeout(PROBE_TIMEOUT_MS, () => settle('alive'));
    socket.once('connect', () => settle('alive'));
    socket.once('error', (error) => {
      const code = errorCode(error);
      if (code === 'ENOENT') settle('missing');
      else settle(code === 'ECONNREFUSED' ? 'dead' : 'alive');
    });
  });
}

/** Removes a stale socket. Throws if `path` is in use or not a socket. */
export async function removeStaleSocket(path: string): Promise<void> {
  const found = await lstat(path).catch((error) => {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw refused(path, String(error.message));
  });
  if (found === undefined) return;
  if (!found.isSocket()) throw refused(path, 'it exists and is not a socket; remove it');
  const listener = await probe(path);
  if (listener === 'alive') throw taken(path);
  if (listener === 'dead') {
    await unlink(path).catch((error) => {
      if (errorCode(error) !== 'ENOENT') throw refused(path, String(error.message));
    });
  }
}

/**
 * Binds with a umask, so that the socket never has wider permissions than its mode. `listen` binds
 * synchronously. Worker threads cannot change the umask.
 */
function bind(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const onError = (error: Error) => reject(error);
    server.once('error', onError);
    const umask = isMainThread ? process.umask(0o777 & ~SOCKET_MODE) : undefined;
    try {
      server.listen({ path }, () => {
        server.removeListener('error', onError);
        resolve();
      });
    } finally {
      if (umask !== undefined) process.umask(umask);
    }
  });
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
    throw refused(path, `the path is longer than ${SOCKET_PATH_BYTES_MAX} bytes`);
  }
  try {
    await mkdir(dirname(path), { recursive: true });
  } catch (error) {
    throw refused(path, errorMessage(error));
  }
  for (let attempt = 1; ; attempt++) {
    await removeStaleSocket(path);
    try {
      await bind(server, path);
      break;
    } catch (error) {
      if (errorCode(error) !== 'EADDRINUSE') throw refused(path, errorMessage(error));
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
