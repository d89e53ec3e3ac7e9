/** Removes what releases up to 0.8 have left in the kernel. Their processes must have ended. Each step is idempotent. */
import { rmdirSync, writeFileSync } from 'node:fs';
import type { SavedAttachment } from '../agent/host/state-file.ts';
import { removeNetworking } from '../agent/swarm/leftovers.ts';
import { attempt } from '../base/attempt.ts';
import type { Logger } from '../base/logger.ts';
import {
  EGRESS_BRIDGE,
  findBridgeSubnet,
  HostState,
  INGRESS_IFNAME,
  isEgressPort,
  LOOPBACK_INDEX,
  listChains,
  writeChain,
} from '../dataplane/host/index.ts';
import {
  CLIENT_TABLE,
  listLinks,
  removeRoute,
  removeRule,
  runCommand,
  withNetlink,
} from '../dataplane/io/index.ts';

/** Release 0.7 created these cgroups itself, where later ones use systemd's scopes. */
const CGROUPS = ['shoal-network', 'shoal-detached'];

/**
 * Removes the old links, filters and BPF maps together with the rules, so the new data process adopts none of them. The
 * agent then attaches the saved interfaces again. A virtual machine holds its TAP open, so that stays.
 */
export async function removeOutdatedNetworking(
  dataDir: string,
  attachments: readonly SavedAttachment[],
  log: Logger,
): Promise<void> {
  await removeUnrecordedState();
  const withoutGuests = attachments.filter(({ target }) => target.kind !== 'tap');
  await removeNetworking(withoutGuests, new HostState(dataDir, log));
}

/** Removes what is not in `host-state.json`. Call it while the egress bridge exists, whose subnet identifies the rules. */
export async function removeUnrecordedState(): Promise<void> {
  const subnet = await findBridgeSubnet();
  if (subnet !== undefined) await removeEgressRules(subnet);
  await removeReplyRoutes();
  // One that still has processes stays.
  for (const name of CGROUPS) attempt(() => rmdirSync(`/sys/fs/cgroup/${name}`));
}

/** Since 0.5, the alias of a port of the egress bridge names the process whose namespace it leads to. */
export async function hasUnnamedEgressPort(): Promise<boolean> {
  const links = await withNetlink(undefined, listLinks);
  return links.some(({ name, alias }) => isEgressPort(name) && !alias);
}

/** Releases up to 0.2 enabled forwarding for the whole host, and wrote their rules into iptables' built-in chains. */
async function removeEgressRules(subnet: string): Promise<void> {
  // Without iptables, this policy shows that forwarding was off before.
  const { stdout } = await runCommand('nft', ['list chain ip shoal_out forward']);
  if (stdout.includes('policy drop')) writeFileSync('/proc/sys/net/ipv4/ip_forward', '0');
  const bridge = EGRESS_BRIDGE;
  await deleteRules('filter', 'FORWARD', [
    `-i ${bridge} ! -o ${bridge} -j ACCEPT`,
    `-o ${bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT`,
    `-o ${bridge} -j DROP`,
  ]);
  await deleteRules('nat', 'POSTROUTING', [`-s ${subnet} ! -o ${bridge} -j MASQUERADE`]);
  for (const [table, parent] of [
    ['mangle', 'PREROUTING'],
    ['nat', 'POSTROUTING'],
  ] as const) {
    const place = { program: 'iptables', table, parent, name: 'SHOAL-OUT' };
    if ((await listChains(place))?.includes(`-N ${place.name}`))
      await writeChain({ kind: 'chain', ...place, position: 'first', rules: [] }, false);
  }
}

/** Deletes the rules in one step, and only if all are present: some of them alone are the operator's. */
async function deleteRules(table: string, parent: string, rules: readonly string[]): Promise<void> {
  const listing = (await listChains({ program: 'iptables', table, parent })) ?? [];
  if (!rules.every((rule) => listing.includes(`-A ${parent} ${rule}`))) return;
  const script = [`*${table}`, ...rules.map((rule) => `-D ${parent} ${rule}`), 'COMMIT\n'];
  await runCommand('iptables-restore', ['-w', '--noflush'], script.join('\n'));
}

/** Releases up to 0.2 accepted the replies to their proxy with a rule at this priority. */
async function removeReplyRoutes(): Promise<void> {
  await withNetlink(undefined, async (netlink) => {
    for (const isV6 of [false, true]) {
      const rule = { isV6, inputLink: INGRESS_IFNAME, table: CLIENT_TABLE, priority: CLIENT_TABLE };
      const destination = isV6 ? '::/0' : '0.0.0.0/0';
      // Usually neither exists, and the host may have no IPv6.
      await Promise.allSettled([
        removeRule(netlink, rule),
        removeRoute(netlink, { destination, table: CLIENT_TABLE, link: LOOPBACK_INDEX }),
      ]);
    }
  });
}
