import { existsSync } from 'node:fs';
import { NOT_INSTALLED, runCommand } from './command.js';
import { EGRESS_LINKS_PREFIX } from './egress-bridge.js';
import { type IptablesChain, removeIptablesChain, setIptablesChain } from './iptables.js';
import { SysError } from './sys.js';

/**
 * Keeps the datagrams of tasks away from the data port, the one port that identifies a node by its source address.
 * A task could use a node's address in two ways: the egress bridge masquerades with it, and a raw socket can forge it
 * on any link that leads from tasks into the host.
 *
 * The port is closed towards all destinations. A list of nodes would miss their other addresses, and the nodes that join
 * while no agent runs. A test of the payload would see only the first datagram of a segmented send (UDP_SEGMENT).
 */

const TABLE = 'inet shoal_guard';
/** Works whether the table exists or not. */
const DELETION = `add table ${TABLE}\ndelete table ${TABLE}\n`;
/** The priority of `mangle`: after defragmentation, and before NAT and the rules of other programs that accept. */
const PRIORITY = -150;
/** Other characters have a meaning in rules. */
const PLAIN_NAME = /^\w[\w.-]*$/;

/**
 * Replaces the rules in one step, with nftables or else with iptables. They stay when the agent stops.
 *
 * @param overlayLinks The host's own interfaces on overlays; they need not exist yet.
 * @throws SysError LINK_CHANGE_FAILED
 */
export async function guardDataPort(port: number, overlayLinks: readonly string[]): Promise<void> {
  const links = overlayLinks.filter((name) => PLAIN_NAME.test(name));
  const rules = [`${EGRESS_LINKS_PREFIX}*`, ...links].map(
    (name) => `iifname "${name}" udp dport ${port} counter drop`,
  );
  const ruleset = `${DELETION}
    table ${TABLE} {
      chain prerouting {
        type filter hook prerouting priority ${PRIORITY}
        ${rules.join('\n')}
      }
    }`;
  const nft = await runCommand('nft', ['-f', '-'], ruleset);
  if (nft.code === 0) return;
  for (const chain of iptablesChains()) {
    const isSet = await setIptablesChain(
      chain,
      [`${EGRESS_LINKS_PREFIX}+`, ...links].map(
        (name) => `-i ${name} -p udp --dport ${port} -j DROP`,
      ),
    );
    if (isSet) continue;
    const reason =
      nft.code === NOT_INSTALLED ? 'install nftables or iptables' : `nft: ${nft.stderr}`;
    throw new SysError({ code: 'LINK_CHANGE_FAILED', output: nft.stderr }, reason);
  }
}

export async function removeDataPortGuard(): Promise<void> {
  await runCommand('nft', ['-f', '-'], DELETION);
  for (const chain of iptablesChains()) await removeIptablesChain(chain);
}

function iptablesChains(): IptablesChain[] {
  const programs = existsSync('/proc/sys/net/ipv6') ? ['iptables', 'ip6tables'] : ['iptables'];
  return programs.map((program) => ({
    program,
    table: 'mangle',
    parent: 'PREROUTING',
    name: 'SHOAL-GUARD',
  }));
}
