/** Connects a guest's TAP to its attachment and its gateway with tc redirects, so no frame enters the host's stack. */
import type { HostItem } from '../../../dataplane/host/index.ts';
import {
  createGuestTap,
  findLink,
  hasRedirect,
  type Link,
  listAddresses,
  type Netlink,
  omitLinkLocal,
  removeLinks,
  removeRedirect,
  setLink,
  setRedirect,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { ACCEPT } from '../../../dataplane/wire/socket-filters.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import { buildGatewayFilter } from '../core/gateway-filter.ts';
import { type GuestLinks, gatewayLinkNames } from '../model/guest.ts';

/** Marks a TAP that Shoal has created, and therefore deletes. */
const OWN_ALIAS = 'shoal guest';
const RANK = { gateway: 0, rest: 1 };

/** @throws SwarmError if a link of this name exists, and redirecting its frames would break something. */
export function assertUsableTap(name: string): Promise<void> {
  return withNetlink(undefined, async (netlink) => {
    const link = await findLink(netlink, name);
    const problem = link && (await findTapProblem(netlink, link));
    if (problem)
      throw invalidRequest(`link ${name} ${problem}: give the name of a new or unused TAP`);
  });
}

async function findTapProblem(netlink: Netlink, link: Link): Promise<string | undefined> {
  if (link.kind !== 'tun' || link.framing !== 'ethernet') return 'is not a TAP device';
  if (await hasRedirect(netlink, link.index, RANK.rest)) return undefined;
  if (link.master !== undefined) return 'is a port of a bridge or bond';
  const addresses = await listAddresses(netlink, link.index);
  return addresses.every((cidr) => cidr.startsWith('fe80:')) ? undefined : 'has an IP address';
}

/** Creates the TAP unless it exists, and connects it. Idempotent. */
export async function openGuestLinks(guest: GuestLinks): Promise<void> {
  await withNetlink(undefined, async (netlink) => {
    const name = guest.tap;
    if ((await findLink(netlink, name)) !== undefined) return;
    createGuestTap(name);
    await setLink(netlink, { name, alias: OWN_ALIAS });
  });
  await connectGuestLinks(guest);
}

/** Sets the redirects between those links that exist. A link comes up only after its redirect is in place. */
export async function connectGuestLinks(guest: GuestLinks): Promise<void> {
  await assertUsableTap(guest.tap);
  const { downlink: down, uplink: up } = gatewayLinkNames(guest);
  await withNetlink(undefined, async (netlink) => {
    const names = [guest.tap, guest.port, down, up];
    const [tap, port, downlink, uplink] = await Promise.all(
      names.map((name) => findLink(netlink, name)),
    );
    for (const [from, to] of [
      [port, tap],
      [tap, port],
      [downlink, tap],
      [uplink, port],
    ]) {
      if (from === undefined || to === undefined) continue;
      await setRedirect(netlink, from.index, RANK.rest, [ACCEPT], to.index);
      await omitLinkLocal(netlink, from.name);
      await setLink(netlink, { name: from.name, isUp: true });
    }
    if (tap && downlink)
      await setRedirect(
        netlink,
        tap.index,
        RANK.gateway,
        buildGatewayFilter(guest.gateways),
        downlink.index,
      );
  });
}

/** Returns the items that restore the TAP, the port and their redirects after another program has removed them. */
export function listGuestItems(guest: GuestLinks, recreate: () => Promise<boolean>): HostItem[] {
  const redirects = {
    isPresent: (index: number) =>
      withNetlink(undefined, (netlink) => hasRedirect(netlink, index, RANK.rest)),
    apply: () => connectGuestLinks(guest),
  };
  return [guest.tap, guest.port].map((name) => ({ kind: 'link', name, recreate, redirects }));
}

/** Leaves the port to the caller. An operator's TAP stays, but goes down so that the guest cannot reach the host. */
export function removeGuestLinks(guest: GuestLinks): Promise<void> {
  return withNetlink(undefined, async (netlink) => {
    const tap = await findLink(netlink, guest.tap);
    const names = Object.values(gatewayLinkNames(guest));
    if (tap?.alias === OWN_ALIAS) names.push(tap.name);
    else if (tap && (await hasRedirect(netlink, tap.index, RANK.rest))) {
      await setLink(netlink, { name: tap.name, isUp: false });
      for (const rank of Object.values(RANK)) await removeRedirect(netlink, tap.index, rank);
    }
    await removeLinks(netlink, names);
  });
}
