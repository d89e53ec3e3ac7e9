import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { HostPort } from '../../base/host-port.ts';
import { withTimeLimit } from '../../base/io/abort-with.ts';
import { loadTcpCalls } from '../../base/io/tcp-calls.ts';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import { authenticateManager, type ManagerTrust } from '../../control/index.ts';
import type { UplinkBinding, UplinkRouting } from '../../dataplane/io/index.ts';

/** Linux repeats a SYN after 1 s and after 3 s at the latest, so this outlasts a stall of 2 s. */
const CHECK_MS_MAX = 4500;
/** The host's resolver may be behind the dead uplink. */
const LOOKUP_MS_MAX = 2000;
const TARGETS_MAX = 3;
/** Each further manager is tried this much later, so that a check usually costs one connection. */
const STAGGER_MS = 700;

export interface Managers {
  /** The most likely ones first. Empty while the node is in no swarm. */
  addresses(): readonly HostPort[];
  trust(): ManagerTrust | undefined;
  /** The IP address of the manager with which this node has a session now. */
  sessionAddress(): string | undefined;
}

/**
 * Tests whether an uplink leads to a manager outside the site. Never rejects.
 *
 * A captive portal accepts any connection, so the manager must prove its identity with TLS. That takes about 3 kB. An
 * open session through the same uplink has proved it already, and a TCP handshake of 500 bytes is then enough.
 */
export async function reachesManager(
  managers: Managers,
  routing: Pick<UplinkRouting, 'bindingTo'>,
  uplink: string,
  isActive: boolean,
): Promise<boolean> {
  const targets = (await resolveAll(managers.addresses()))
    .flatMap((remote) => {
      const via = routing.bindingTo(uplink, remote.address);
      return via === undefined ? [] : { remote, via };
    })
    .slice(0, TARGETS_MAX);
  const trust = managers.trust();
  if (trust === undefined) return false;
  const done = new AbortController();
  const attempts = targets.map(async ({ remote, via }, index) => {
    await delay(index * STAGGER_MS, undefined, { signal: done.signal });
    const dial = (signal: AbortSignal) => dialThrough(via, remote, signal);
    await withTimeLimit(CHECK_MS_MAX, [done.signal], async (signal) => {
      if (isActive && managers.sessionAddress() === remote.address) (await dial(signal)).destroy();
      else await authenticateManager({ remote, dial, signal, timeoutMs: CHECK_MS_MAX }, trust);
    });
    return true;
  });
  return Promise.any(attempts)
    .catch(() => false)
    .finally(() => done.abort());
}

/** Replaces names by their addresses, and leaves out those that do not resolve. */
async function resolveAll(remotes: readonly HostPort[]): Promise<HostPort[]> {
  const resolved = remotes.map(async ({ address: name, port }) => {
    const found = await waitAtMost(
      LOOKUP_MS_MAX,
      lookup(name, { all: true }).catch(() => []),
    );
    return (found ?? []).map(({ address }) => ({ address, port }));
  });
  return (await Promise.all(resolved)).flat();
}

async function dialThrough(
  via: UplinkBinding,
  { address, port }: HostPort,
  signal: AbortSignal,
): Promise<Socket> {
  const socket = (await loadTcpCalls()).openOnDevice(via).on('error', () => {});
  try {
    socket.connect({ host: address, port, localAddress: via.localAddress });
    await once(socket, 'connect', { signal });
    return socket.setNoDelay();
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
