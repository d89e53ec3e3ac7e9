import { readFileSync, writeFileSync } from 'node:fs';
import { NOT_INSTALLED, runCommand } from './command.js';
import { type IptablesChain, removeIptablesChain, setIptablesChain } from './iptables.js';
import { SysError } from './sys.js';

/** Forwarding and masquerading for the egress bridge: with iptables, so that the rules precede Docker's, or else with nftables. */

export interface EgressNetwork {
  readonly bridge: string;
  /** With prefix length. */
  readonly subnet: string;
}

const FORWARDING = '/proc/sys/net/ipv4/ip_forward';
const NFT_TABLE = 'ip shoal_out';
const OWN_CHAIN = { program: 'iptables', name: 'SHOAL-OUT' };
const SOURCES_CHAIN: IptablesChain = { ...OWN_CHAIN, table: 'mangle', parent: 'PREROUTING' };
const PORTS_CHAIN: IptablesChain = { ...OWN_CHAIN, table: 'nat', parent: 'POSTROUTING' };
/** Masquerading keeps lower source ports below this one, and the others at or above it. */
const FIRST_UNPRIVILEGED_PORT = 1024;
const LAST_PORT = 65_535;

/**
 * Adds the rules that are missing, and enables forwarding. Packets whose source is outside the subnet are dropped: they
 * would not be masqueraded, and could carry the address of a node.
 *
 * @param nodePorts UDP ports of the agent, which no task gets as its masqueraded source port. Connection tracking would
 *   take the datagrams of other nodes for answers, and pass them to the task.
 * @throws SysError LINK_CHANGE_FAILED
 */
export async function addEgressRules(
  network: EgressNetwork,
  nodePorts: readonly number[],
): Promise<void> {
  const wasForwarding = readFileSync(FORWARDING, 'utf8').trim() === '1';
  const ranges = sourcePortRanges(nodePorts);
  if (!(await addIptablesRules(network, ranges, wasForwarding)))
    await addNftRules(network, ranges, wasForwarding);
  if (!wasForwarding) writeFileSync(FORWARDING, '1');
}

export async function removeEgressRules(network: EgressNetwork): Promise<void> {
  for (const { remove } of rulesOf(network)) await runCommand('iptables', ['-w', ...remove]);
  for (const chain of [SOURCES_CHAIN, PORTS_CHAIN]) await removeIptablesChain(chain);
  await runCommand('nft', [`delete table ${NFT_TABLE}`]);
}

/** Source ports from `first` to `last` are masqueraded to `firstFree` to `last`. A port that is free there is kept. */
interface PortRange {
  readonly first: number;
  readonly firstFree: number;
  readonly last: number;
}

/** Divides the unprivileged ports at the reserved ones. */
function sourcePortRanges(reserved: readonly number[]): PortRange[] {
  const ranges: PortRange[] = [];
  let first = FIRST_UNPRIVILEGED_PORT;
  let firstFree = first;
  for (const port of [...reserved, LAST_PORT + 1].sort((a, b) => a - b)) {
    if (port < firstFree) continue;
    if (port > firstFree) {
      ranges.push({ first, firstFree, last: port - 1 });
      first = port;
    }
    firstFree = port + 1;
  }
  return ranges;
}

/** Arguments for `iptables` to check, insert and remove each rule of the built-in chains. */
function rulesOf({ bridge, subnet }: EgressNetwork) {
  const out = ['-i', bridge, '!', '-o', bridge, '-j', 'ACCEPT'];
  const back = ['-o', bridge, '-m', 'conntrack', '--ctstate', 'RELATED,ESTABLISHED'];
  const rules = [
    { table: 'filter', chain: 'FORWARD', rule: ['-o', bridge, '-j', 'DROP'] },
    { table: 'filter', chain: 'FORWARD', rule: [...back, '-j', 'ACCEPT'] },
    { table: 'filter', chain: 'FORWARD', rule: out },
    {
      table: 'nat',
      chain: 'POSTROUTING',
      rule: ['-s', subnet, '!', '-o', bridge, '-j', 'MASQUERADE'],
    },
  ];
  return rules.map(({ table, chain, rule }) => ({
    check: ['-t', table, '-C', chain, ...rule],
    // Inserted at the top, so the last rule listed is evaluated first, before any existing DROP.
    insert: ['-t', table, '-I', chain, ...rule],
    remove: ['-t', table, '-D', chain, ...rule],
  }));
}

/** @returns False if iptables is not installed. */
async function addIptablesRules(
  network: EgressNetwork,
  ranges: readonly PortRange[],
  wasForwarding: boolean,
): Promise<boolean> {
  const { bridge, subnet } = network;
  for (const { check, insert } of rulesOf(network)) {
    const found = await runCommand('iptables', ['-w', ...check]);
    if (found.code === NOT_INSTALLED) return false;
    if (found.code === 0) continue;
    const inserted = await runCommand('iptables', ['-w', ...insert]);
    if (inserted.code !== 0) throw noEgress(`iptables: ${inserted.stderr}`);
  }
  await setIptablesChain(SOURCES_CHAIN, [`-i ${bridge} ! -s ${subnet} -j DROP`]);
  await setIptablesChain(
    PORTS_CHAIN,
    ranges.map(
      ({ first, firstFree, last }) =>
        `-s ${subnet} ! -o ${bridge} -p udp --sport ${first}:${last} -j MASQUERADE --to-ports ${firstFree}-${last}`,
    ),
  );
  // Enabling forwarding must not turn the host into a router; Docker does the same.
  if (!wasForwarding) await runCommand('iptables', ['-w', '-P', 'FORWARD', 'DROP']);
  return true;
}

async function addNftRules(
  { bridge, subnet }: EgressNetwork,
  ranges: readonly PortRange[],
  wasForwarding: boolean,
): Promise<void> {
  const leaving = `ip saddr ${subnet} oifname != "${bridge}"`;
  const datagrams = ranges.map(
    ({ first, firstFree, last }) =>
      `${leaving} udp sport ${span(first, last)} masquerade to :${span(firstFree, last)}`,
  );
  // The table is flushed and not deleted: it keeps the policy of the agent that enabled forwarding.
  const rules = `
    add table ${NFT_TABLE}
    flush table ${NFT_TABLE}
    table ${NFT_TABLE} {
      chain prerouting {
        type filter hook prerouting priority -150;
        iifname "${bridge}" ip saddr != ${subnet} drop
      }
      chain forward {
        type filter hook forward priority 0; ${wasForwarding ? '' : 'policy drop;'}
        iifname "${bridge}" oifname != "${bridge}" accept
        oifname "${bridge}" ct state established,related accept
        oifname "${bridge}" drop
      }
      chain postrouting {
        type nat hook postrouting priority 100;
        ${datagrams.join('\n')}
        ${leaving} masquerade
      }
    }`;
  const result = await runCommand('nft', ['-f', '-'], rules);
  if (result.code === NOT_INSTALLED) throw noEgress('install iptables or nftables');
  if (result.code !== 0) throw noEgress(`nft: ${result.stderr}`);
}

/** nft refuses a range of one port. */
const span = (first: number, last: number) => (first === last ? `${first}` : `${first}-${last}`);

export const noEgress = (reason: string) =>
  new SysError({ code: 'LINK_CHANGE_FAILED', output: '' }, `tasks have no egress: ${reason}`);
