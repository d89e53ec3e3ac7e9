import { randomInt } from 'node:crypto';
import { release } from 'node:os';
import type { HostState } from '../../host/index.ts';
import { addExternalVxlan, findLink, type Netlink, removeLinks } from '../../io/index.ts';
import { CONSTANTS } from '../wire/layout.ts';
import { attachAndBringUp, GRO_NAME, linkItems } from './devices.ts';
import type { Programs } from './programs.ts';

export const GRO_OWNER = 'kernel path: GRO';
/** The dynamic ports (RFC 6335 §6) among those that Linux gives to clients. */
const PORTS = [49_152, 61_000] as const;

/**
 * Keeps a second vxlan device, so that `select_socket` decides how GRO joins the datagrams of the data port.
 *
 * From Linux 6.16, GRO skips the socket look-up while a namespace has exactly one tunnel socket (`udp4_gro_lookup_skb`).
 * That makes plain VXLAN faster, but encrypted datagrams and envelopes are not joined, and only the native driver can
 * read the TCP that is joined for it. The second device is no port, so `from_endpoint` drops whatever reaches it.
 *
 * @param run Runs a change of links after the earlier ones. Its result is false if the kernel path has stopped.
 */
export async function keepGroDevice(
  programs: Programs,
  host: HostState,
  run: (step: (netlink: Netlink) => Promise<unknown>) => Promise<boolean>,
): Promise<void> {
  if (release().localeCompare('6.16', 'en', { numeric: true }) < 0) return;
  const raise = () => run((netlink) => ensureGroDevice(netlink, programs.fds.from_endpoint));
  // The host's state repeats a creation that has failed, and reports it.
  if (await raise().catch(() => true))
    await host.want(GRO_OWNER, linkItems(programs.filter('from_endpoint', GRO_NAME), raise));
}

async function ensureGroDevice(netlink: Netlink, program: number): Promise<void> {
  const { SOURCE_PORT_MIN } = CONSTANTS;
  if ((await findLink(netlink, GRO_NAME)) === undefined)
    await addExternalVxlan(netlink, { name: GRO_NAME }, randomInt(...PORTS), SOURCE_PORT_MIN);
  await attachAndBringUp(netlink, GRO_NAME, program).catch(async (error) => {
    // Its port may be taken, and the next attempt chooses another.
    await removeLinks(netlink, [GRO_NAME]);
    throw error;
  });
}
