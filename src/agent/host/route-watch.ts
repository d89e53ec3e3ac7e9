import { attempt } from '../../base/attempt.ts';
import { onPeerLoss, recheck, setHostRouting } from '../../base/io/peer-sockets.ts';
import { canonicalAddress, withoutZone } from '../../base/ip-address.ts';
import type { Logger } from '../../base/logger.ts';
import {
  decodeAddress,
  findRoute,
  isLocalAddress,
  Netlink,
  watchNetwork,
} from '../../dataplane/io/index.ts';

/** Time for a DHCP client or a VPN to finish a series of changes. */
const SETTLE_MS = 250;
/** Each task that starts changes links, and a hub has a route to look up for every node. This limits the CPU share. */
const PAUSE = { perCheckMs: 100, msMax: 5_000 };

/** Makes the connections to other nodes follow the host's routes. @returns A function that stops it. */
export function followHostRoutes(log: Logger): () => void {
  const netlink = new Netlink();
  setHostRouting({
    routeTo(remoteIp) {
      const route = attempt(() => findRoute(netlink, withoutZone(remoteIp)));
      return (
        route && {
          source: route.source && canonicalAddress(decodeAddress(route.source)),
          hop: `${[...route.links].sort()} ${route.nextHop?.toString('hex')}`,
        }
      );
    },
    hasAddress: (localIp) => attempt(() => isLocalAddress(netlink, withoutZone(localIp))) ?? true,
  });
  let timer: NodeJS.Timeout | undefined;
  let notBeforeMs = 0;
  const check = () => {
    timer = undefined;
    const startMs = performance.now();
    recheck();
    notBeforeMs = startMs + Math.min((performance.now() - startMs) * PAUSE.perCheckMs, PAUSE.msMax);
  };
  const unwatch = watchNetwork(({ kind }) => {
    if (kind !== 'filters')
      timer ??= setTimeout(check, Math.max(SETTLE_MS, notBeforeMs - performance.now())).unref();
  });
  const stopLogging = onPeerLoss((loss) => log.info({ ...loss }, 'connection lost its path'));
  return () => {
    stopLogging();
    unwatch();
    clearTimeout(timer);
    setHostRouting(undefined);
    netlink.close();
  };
}
