import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import type { HostPort } from '../../base/host-port.js';
import { loadTcpCalls } from '../../base/io/tcp-calls.js';
import { waitAtMost } from '../../base/io/wait-at-most.js';
import type { UplinkBinding } from '../../dataplane/io/index.js';

/** Linux repeats a SYN after 1 s and after 3 s at the latest, so this outlasts a stall of 2 s. */
const CONNECT_MS_MAX = 3500;
/** The host's resolver may be behind the dead uplink. */
const LOOKUP_MS_MAX = 2000;

/** Replaces names by their addresses, and leaves out those that do not resolve. */
export async function resolveAll(remotes: readonly HostPort[]): Promise<HostPort[]> {
  const resolved = remotes.map(async ({ address: name, port }) => {
    const found = await waitAtMost(
      LOOKUP_MS_MAX,
      lookup(name, { all: true }).catch(() => []),
    );
    return (found ?? []).map(({ address }) => ({ address, port }));
  });
  return (await Promise.all(resolved)).flat();
}

/** Resolves if the host accepts a connection through the uplink, and rejects otherwise. */
export async function checkTcp({ address, port }: HostPort, via: UplinkBinding): Promise<void> {
  const socket = (await loadTcpCalls()).openOnDevice(via).on('error', () => {});
  try {
    socket.connect({ host: address, port, localAddress: via.localAddress });
    await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_MS_MAX) });
  } finally {
    socket.destroy();
  }
}
