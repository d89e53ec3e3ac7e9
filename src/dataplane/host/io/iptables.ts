/** Reads and writes iptables. Listing a table that does not exist would create it, so its existence is asked first. */
import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { isInstalled } from '../../../base/io/is-installed.ts';
import {
  AF,
  calls,
  NOT_INSTALLED,
  readSocketOption,
  runCommand,
  SysError,
} from '../../io/index.ts';
import { chainScript } from '../core/chains.ts';
import type { ChainItem } from '../core/items.ts';
import { hasNftChain } from './nftables.ts';

const SOCK_RAW_CLOEXEC = 3 | 0o2000000;
const IPPROTO_RAW = 255;
/** The size of `struct ipt_getinfo`; the same for IPv6. */
const INFO_BYTES = 84;

type Backend = 'nft' | 'legacy';
const baseName = (isV6: boolean) => (isV6 ? 'ip6tables' : 'iptables');

/** The lists of legacy tables, by path. They are polled, and reading an open file costs a fraction of opening it. */
const nameFiles = new Map<string, number>();
const names = Buffer.alloc(256);

function legacyTables(isV6: boolean): string[] {
  const path = `/proc/self/net/${isV6 ? 'ip6' : 'ip'}_tables_names`;
  // The file appears with its module.
  if (!nameFiles.has(path) && !existsSync(path)) return [];
  try {
    const fd = nameFiles.getOrInsertComputed(path, () => openSync(path, 'r'));
    const length = readSync(fd, names, 0, names.length, 0);
    return length === 0 ? [] : names.toString('latin1', 0, length - 1).split('\n');
  } catch {
    // The module was unloaded, or the agent may not read the file.
    const fd = nameFiles.get(path);
    if (nameFiles.delete(path) && fd !== undefined) closeSync(fd);
    return [];
  }
}

function exists(backend: Backend, isV6: boolean, table: string, chain: string): boolean {
  return backend === 'legacy'
    ? legacyTables(isV6).includes(table)
    : hasNftChain(isV6 ? 'ip6' : 'ip', table, chain);
}

const backends = new Map<string, Backend>();

/** Returns `undefined` if the program is not installed. */
async function backendOf(program: string): Promise<Backend | undefined> {
  if (!isInstalled(program)) backends.delete(program);
  else if (!backends.has(program)) {
    const { code, stdout } = await runCommand(program, ['-V']);
    if (code === 0) backends.set(program, stdout.includes('nf_tables') ? 'nft' : 'legacy');
  }
  return backends.get(program);
}

export const forwardingPrograms = (isV6: boolean): Promise<string[]> =>
  programsWithChain(isV6, 'filter', 'FORWARD');

/** Returns the programs in which a built-in chain is in use. A host can have both kinds, and a packet must pass both. */
export async function programsWithChain(
  isV6: boolean,
  table: string,
  chain: string,
): Promise<string[]> {
  const programs: string[] = [];
  for (const backend of ['nft', 'legacy'] as const) {
    if (!exists(backend, isV6, table, chain)) continue;
    for (const program of [baseName(isV6), `${baseName(isV6)}-${backend}`])
      if ((await backendOf(program)) === backend) {
        programs.push(program);
        break;
      }
  }
  return programs;
}

/** Returns the lines of `iptables -S`. `undefined` if nft has written rules there that iptables cannot read. */
export async function listChains({
  program,
  table,
  parent,
}: Pick<ChainItem, 'program' | 'table' | 'parent'>): Promise<string[] | undefined> {
  const backend = await backendOf(program);
  if (backend === undefined || !exists(backend, program.startsWith('ip6'), table, parent))
    return [];
  const { code, stdout } = await runCommand(program, ['-w', '-t', table, '-S']);
  return code === 0 && stdout.includes(`-P ${parent} `) ? stdout.split('\n') : undefined;
}

/** @throws SysError LINK_CHANGE_FAILED */
export async function writeChain(chain: ChainItem, isWanted: boolean): Promise<void> {
  const listing = (await listChains(chain)) ?? [];
  const restore = `${chain.program}-restore`;
  const script = chainScript(chain, listing, isWanted);
  const { code, stderr: output } = await runCommand(restore, ['-w', '--noflush'], script);
  if (code === 0) return;
  const detail = { code: 'LINK_CHANGE_FAILED', output } as const;
  if (code !== NOT_INSTALLED) throw new SysError(detail, `${restore}: ${output}`);
  throw new SysError(
    { ...detail, missingTool: 'iptables' },
    `${restore}: not found: install iptables`,
  );
}

/** Returns the sizes and offsets of all legacy tables, which announce no changes. Empty if there are none. */
export function legacyLayout(): string {
  const layouts = [false, true].flatMap((isV6) =>
    legacyTables(isV6).map((table) => {
      const info = Buffer.alloc(INFO_BYTES);
      info.write(table);
      const fd = calls().socket(isV6 ? AF.INET6 : AF.INET, SOCK_RAW_CLOEXEC, IPPROTO_RAW);
      readSocketOption(fd, isV6 ? 'IP6T_SO_GET_INFO' : 'IPT_SO_GET_INFO', info);
      if (fd >= 0) closeSync(fd);
      return info.toString('latin1');
    }),
  );
  return layouts.join('');
}
