import { attempt } from '../base/attempt.ts';
import { LOOPBACK_INDEX } from '../dataplane/host/index.ts';
import { LOCAL_TABLE, Netlink, setRouteSync } from '../dataplane/io/index.ts';
import { type StandIn, WILDCARD_DESTINATION } from '../dataplane/services/index.ts';

/**
 * Returns a task's replies to the stand-in address to the proxy's socket, which is in the same namespace. The routes are
 * in the table `local`, so no rule of the task, such as a VPN's, precedes them.
 *
 * This is synchronous, because a client is waiting. If it fails, as when the task has just ended, so does the connection.
 */
export function routeStandIn(netns: string, { source, destination }: StandIn): void {
  const netlink = attempt(() => new Netlink(netns));
  if (netlink === undefined) return;
  const onLoopback = { table: LOCAL_TABLE, link: LOOPBACK_INDEX };
  // IPv4 delivers any route through `lo` locally, and a direct one does not let the task bind the address.
  const replies = source.includes(':')
    ? { destination: `${source}/128` }
    : ({ destination: `${source}/32`, isDirect: true } as const);
  attempt(() => {
    if (destination === WILDCARD_DESTINATION)
      setRouteSync(netlink, { ...onLoopback, destination: `${destination}/32` });
    // A UDP server on a wildcard address replies from the route's source.
    setRouteSync(netlink, { ...onLoopback, ...replies, source: destination });
  });
  netlink.close();
}
