import type { Connection } from '@libp2p/interface';
import { loadTcpCalls } from '../../base/io/tcp-calls.ts';
import { isInBackoff } from '../../base/peer-path.ts';
import { socketOf } from './libp2p-workarounds.ts';

/** A proxy on the path may acknowledge data that it never delivers, so even a working socket gets only this long. */
const SILENCE_MS_MAX = 60_000;

/** Returns whether a connection on which exchanges time out is broken, and not merely slow. */
export type StallCheck = (connection: Connection | undefined) => boolean;

/**
 * Exchanges also time out if the peer is busy, or if they queue behind a tunnel's bulk data. A new connection would be
 * no faster then, and closing this one would end its tunnels. So a connection counts as broken only if TCP is in
 * backoff, or if nothing has arrived for a minute. A relayed one always does, because the state of its hops is unknown.
 */
export async function loadStallCheck(): Promise<StallCheck> {
  const { readProgress } = await loadTcpCalls();
  const progress = new WeakMap<object, { readonly bytesRead: number; readonly atMs: number }>();
  return (connection) => {
    const socket = connection && socketOf(connection);
    if (socket === undefined || isInBackoff(readProgress(socket))) return true;
    const { bytesRead } = socket;
    const last = progress.get(socket);
    if (last?.bytesRead === bytesRead) return performance.now() - last.atMs >= SILENCE_MS_MAX;
    progress.set(socket, { bytesRead, atMs: performance.now() });
    return false;
  };
}
