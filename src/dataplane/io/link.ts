import { setAddress } from './netlink/addresses.ts';
import { getLink, type LinkSettings, omitLinkLocal, removeLink, setLink } from './netlink/links.ts';
import { withNetlink } from './netlink/socket.ts';
import { SysError } from './sys.ts';

export interface LinkConfig extends LinkSettings {
  /** The addresses have their prefix length: `10.0.0.2/24`, `fd00::2/64`. */
  readonly addresses?: readonly string[] | undefined;
  /** No IPv6 link-local address. */
  readonly omitsLinkLocal?: boolean;
}

/**
 * Sets up a link and brings it and loopback up. Idempotent.
 *
 * Only the routes of the addresses' subnets are added. A default route through the overlay would lead
 * nowhere and could replace the task's working one.
 *
 * @param netns Namespace file; `undefined`: the caller's own namespace.
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED.
 */
export async function configureLink(netns: string | undefined, config: LinkConfig): Promise<void> {
  await withNetlink(netns, async (netlink) => {
    const { name, addresses = [] } = config;
    const { index, mac } = await getLink(netlink, name);
    await Promise.all([
      setLink(netlink, { name: 'lo', isUp: true }),
      // Setting even the same MAC deletes the link's permanent neighbours.
      setLink(netlink, config.mac === mac ? { ...config, mac: undefined } : config),
      config.omitsLinkLocal && omitLinkLocal(netlink, name),
      ...addresses.map((cidr) => setAddress(netlink, index, cidr)),
      setLink(netlink, { name, isUp: true }),
    ]);
  });
}

/** Deletes a link; one that does not exist, or whose namespace does not, is ignored. */
export async function deleteLink(netns: string | undefined, name: string): Promise<void> {
  try {
    await withNetlink(netns, (netlink) => removeLink(netlink, name));
  } catch (error) {
    if (!(error instanceof SysError && error.code === 'NETNS_NOT_FOUND')) throw error;
  }
}
