import { attempt } from '../base/attempt.ts';
import { groupBy } from '../base/collections.ts';
import { listListeners } from '../dataplane/io/index.ts';
import type { FindListeners } from '../dataplane/services/index.ts';

const CACHE_MS = 50;

/** Clients trigger these lookups, so a short cache bounds how often a task's sockets are read. */
export function cachedTaskListeners(): FindListeners {
  const cache = new Map<string, ReadonlyMap<number, readonly { address: string }[]>>();
  return (netns, protocol, port) => {
    if (cache.size === 0) setTimeout(() => cache.clear(), CACHE_MS).unref();
    // The namespace is gone if the task has just ended.
    const read = () =>
      groupBy(attempt(() => listListeners(netns, protocol)) ?? [], (one) => one.port);
    const sockets = cache.getOrInsertComputed(`${protocol} ${netns}`, read).get(port) ?? [];
    return sockets.map(({ address }) => address);
  };
}
