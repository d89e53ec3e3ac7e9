import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { dropOldest } from '../../base/collections.ts';
import { defer } from '../../base/defer.ts';
import { errorCode } from '../../base/error.ts';
import type { PortConfig } from '../../model/service-model.ts';

/** The kernel's default ephemeral range, from which Docker allocates too. */
const PORT_FIRST = 32_768;
const PORT_LAST = 60_999;
/** Ports tried per request: enough even if most of the range is in use. */
const TRIES_MAX = 64;
/** Recently allocated ports, which may not be open yet. */
const RECENT_MAX = 256;

/** Allocates free ports of this network namespace. */
export class FreePorts {
  readonly #recent = new Set<string>();

  /**
   * @param taken Ports to avoid even if they are not open, as `tcp/80`.
   * @throws Error if no free port is found.
   */
  async take(
    protocol: PortConfig['protocol'],
    taken: ReadonlySet<string>,
    first = PORT_FIRST,
    last = PORT_LAST,
  ): Promise<number> {
    const count = last - first + 1;
    const start = randomInt(count);
    for (let tries = 0; tries < Math.min(TRIES_MAX, count); tries += 1) {
      const port = first + ((start + tries) % count);
      const key = `${protocol}/${port}`;
      if (taken.has(key) || this.#recent.has(key)) continue;
      // Reserved before the test, during which another request may arrive.
      this.#recent.add(key);
      if (await isFree(protocol, port)) {
        dropOldest(this.#recent, RECENT_MAX);
        return port;
      }
      this.#recent.delete(key);
    }
    throw new Error(`no free ${protocol} port found on this node between ${first} and ${last}`);
  }
}

/** Tests all addresses, of both families if the host has IPv6. */
async function isFree(protocol: PortConfig['protocol'], port: number): Promise<boolean> {
  const open = protocol === 'udp' ? openDatagrams : openListener;
  const failureOn = (host: string) => open(host, port).then(() => undefined, errorCode);
  const failure = await failureOn('::');
  if (failure !== 'EAFNOSUPPORT' && failure !== 'EADDRNOTAVAIL') return failure === undefined;
  return (await failureOn('0.0.0.0')) === undefined;
}

async function openListener(host: string, port: number): Promise<void> {
  const server = createServer().listen({ host, port, ipv6Only: false });
  await once(server, 'listening');
  await once(server.close(), 'close');
}

async function openDatagrams(host: string, port: number): Promise<void> {
  const socket = createSocket(host === '::' ? 'udp6' : 'udp4');
  using _socket = defer(() => socket.close());
  socket.bind(port, host);
  await once(socket, 'listening');
}
