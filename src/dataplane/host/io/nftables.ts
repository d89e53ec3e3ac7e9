/** Looks at nftables through netlink, which is far cheaper than starting nft; linux/netfilter/nf_tables.h. */
import { createHash } from 'node:crypto';
import {
  attribute,
  NLM_F_DUMP,
  netlinkText,
  queryNft,
  runCommand,
  runNft,
} from '../../io/index.ts';
import type { TableItem } from '../core/items.ts';
import { createProbe } from './probe.ts';

const GET = { TABLE: 0x0a01, CHAIN: 0x0a04, RULE: 0x0a07 };
const NFTA_CHAIN_NAME = 3;
/** Flags of tables; name, hook and policy of chains; chain and expressions of rules. Handles and use counts vary. */
const COMPARED = [
  [GET.TABLE, [2]],
  [GET.CHAIN, [NFTA_CHAIN_NAME, 4, 5]],
  [GET.RULE, [2, 4]],
] as const;

type Family = TableItem['family'];

/** Returns the objects of a table; none if it does not exist, or if nftables is not available. */
const query = (type: number, family: Family, table: string) =>
  queryNft(type, type === GET.TABLE ? 0 : NLM_F_DUMP, family, table) ?? [];

export function hasNftChain(family: Family, table: string, chain: string): boolean {
  const name = attribute(NFTA_CHAIN_NAME, netlinkText(chain));
  return Boolean(queryNft(GET.CHAIN, 0, family, table, name)?.length);
}

/**
 * Returns a hash of the table's chains and rules, so these must have no counters. Returns `undefined` if there are no
 * rules.
 */
export function fingerprintTable({ family, name }: TableItem): string | undefined {
  const hash = createHash('sha256');
  for (const [type, attributes] of COMPARED) {
    const objects = query(type, family, name);
    if (objects.length === 0) return undefined;
    for (const values of objects) for (const one of attributes) hash.update(values.get(one) ?? '');
  }
  return hash.digest('base64');
}

/** The script works whether the table exists or not. */
const deletion = ({ family, name }: TableItem) =>
  `add table ${family} ${name}\ndelete table ${family} ${name}\n`;

/** Adds or replaces a table; no packet passes between the two. @throws SysError LINK_CHANGE_FAILED */
export function loadTable(table: TableItem): Promise<void> {
  return runNft(`${deletion(table)}table ${table.family} ${table.name} {\n${table.body}\n}\n`);
}

export async function deleteTable(table: TableItem): Promise<void> {
  if (query(GET.TABLE, table.family, table.name).length > 0) await runNft(deletion(table));
}

const PROBE = `table ip shoal_probe {
  chain postrouting { type nat hook postrouting priority 100; ct state new masquerade; }
}`;
const SAMPLING_PROBE = `table ip shoal_probe {
  set tried { type ipv4_addr . inet_service; size 1; flags dynamic,timeout; timeout 1s; }
  chain note { limit rate 1/second add @tried { ip daddr . tcp dport }; }
}`;
const CHECK = ['--check', '-f', '-'];
export const isLoadable = (table: string) =>
  runCommand('nft', CHECK, table).then(({ code }) => code === 0);

export const probeNft = createProbe('nft', CHECK, PROBE);
const probeSampling = createProbe('nft', CHECK, SAMPLING_PROBE);

/** Returns whether nft is installed, and the kernel can masquerade with it. */
export const hasNftables = async () => (await probeNft()).isUsable;

/** Returns whether the kernel has `limit` and dynamic sets. A table loads as a whole, so its samples must be optional. */
export const hasNftSampling = async () => (await probeSampling()).isUsable;
