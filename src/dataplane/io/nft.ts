import { isIPv4 } from 'node:net';
import ipaddr from 'ipaddr.js';
import { NOT_INSTALLED, runCommand } from './command.ts';
import { u32 } from './netlink/message.ts';
import {
  dumpNftTable,
  encodeDeletion,
  encodePortElements,
  hasNftTable,
  type NftTable,
} from './netlink/nft-batch.ts';
import { NETLINK_NETFILTER, Netlink, type NetlinkRequest } from './netlink/socket.ts';
import { inNetnsOrHere, withNewNetns } from './netns.ts';
import { SysError } from './sys.ts';

/** Rules differ by the name of the link and by the ingress network, so a node needs few. */
const TEMPLATES_MAX = 64;

/** An address, or the index of a link. */
type Value = string | number;

/** A table in a task's namespace. All that differs between tasks is outside its `body`. */
interface TaskTable {
  readonly table: NftTable;
  /** The sets and chains, in the syntax of nft. */
  readonly body: string;
  /** The values of the body's variables. A rule must use them whole, without a prefix length or a range. */
  readonly variables: Readonly<Record<string, Value>>;
  /** The elements of sets of ports, by the name of the set. */
  readonly ports?: Readonly<Record<string, readonly number[]>>;
}

/** Maps a script with placeholders to the requests that load it, if the kernel has given them. */
const templates = new Map<string, Promise<NetlinkRequest[] | undefined>>();

/**
 * Adds a table, or replaces an existing one. No packet passes between the two.
 *
 * nft runs only for the first task with such a body. The others get a copy of its result with their own values (ADR 70).
 *
 * @throws SysError NETNS_NOT_FOUND; LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function replaceNftTable(netns: string, wanted: TaskTable): Promise<void> {
  const { table, variables, ports = {} } = wanted;
  const values = Object.values(variables);
  const placeholders = values.map(placeholderOf);
  const template = await compile(table, scriptOf({ ...wanted, ports: {} }, placeholders));
  const replacements = values.map((value, i) => [encode(placeholders[i]!), encode(value)] as const);
  const requests = template && [
    ...(hasNftTable(netns, table) ? [encodeDeletion(table)] : []),
    ...template.map((one) => ({ ...one, parts: [replaceBytes(one.parts, replacements)] })),
    ...Object.entries(ports).flatMap(([set, list]) => encodePortElements(table, set, list)),
  ];
  const isCopied = requests && (await new Netlink(netns, NETLINK_NETFILTER).commit(requests));
  if (!isCopied) await runNft(scriptOf(wanted, values), netns);
}

function compile(table: NftTable, script: string): Promise<NetlinkRequest[] | undefined> {
  const known = templates.get(script);
  if (known !== undefined) return known;
  if (templates.size >= TEMPLATES_MAX) templates.clear();
  // A task could change the rules in its own namespace before they are read.
  const compiled = withNewNetns(async (netns) => {
    await runNft(script, netns);
    return dumpNftTable(netns, table);
  }).catch(() => undefined);
  templates.set(script, compiled);
  return compiled;
}

function scriptOf({ table, body, variables, ports = {} }: TaskTable, values: readonly Value[]) {
  const name = table.join(' ');
  return [
    ...Object.keys(variables).map((variable, i) => `define ${variable} = ${values[i]}`),
    `add table ${name}\ndelete table ${name}\ntable ${name} {${body}\n}`,
    ...Object.entries(ports).flatMap(([set, list]) =>
      list.length === 0 ? [] : `add element ${name} ${set} { ${[...new Set(list)].join(', ')} }`,
    ),
    '',
  ].join('\n');
}

/** The bytes of a placeholder are in no text, no small number and no address of a host. */
function placeholderOf(value: Value, index: number): Value {
  if (typeof value === 'number') return 0x7e_f5_a9_c0 + index;
  return isIPv4(value) ? `249.183.211.${200 + index}` : `f9b7:d3a5:e1c7::${index + 1}`;
}

const encode = (value: Value) =>
  typeof value === 'number' ? u32(value) : Buffer.from(ipaddr.parse(value).toByteArray());

function replaceBytes(parts: readonly Buffer[], pairs: readonly (readonly [Buffer, Buffer])[]) {
  const bytes = Buffer.concat(parts);
  for (const [from, to] of pairs)
    for (let at = bytes.indexOf(from); at >= 0; at = bytes.indexOf(from, at + 1))
      to.copy(bytes, at);
  return bytes;
}

/**
 * Runs commands as one transaction, by default in the caller's namespace.
 *
 * @throws The errors of `replaceNftTable`.
 */
export async function runNft(commands: string, netns?: string): Promise<void> {
  // A child process starts in the namespace of the thread that forks it.
  const [ended] = inNetnsOrHere(netns, () => [runCommand('nft', ['-f', '-'], commands)] as const);
  const { code, stderr: output } = await ended;
  if (code === 0) return;
  const detail = { code: 'LINK_CHANGE_FAILED', output } as const;
  if (code !== NOT_INSTALLED) throw new SysError(detail, `nft: ${output}`);
  throw new SysError({ ...detail, missingTool: 'nftables' }, 'nft: not found: install nftables');
}
