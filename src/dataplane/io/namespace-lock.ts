import { once } from 'node:events';
import { createServer, type Server } from 'node:net';

/**
 * Takes a lock that one process per network namespace can hold. An abstract socket has that scope, and ends with the process.
 *
 * @returns `undefined` if another process holds it.
 */
export function lockNamespace(name: string): Promise<Server | undefined> {
  // Full length: some versions of Node pad the name and others do not.
  const server = createServer((socket) => socket.destroy())
    .listen(`\0${name}`.padEnd(107, '-'))
    .unref();
  return once(server, 'listening').then(
    () => server,
    () => undefined,
  );
}
