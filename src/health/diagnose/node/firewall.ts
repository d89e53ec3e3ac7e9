/** Reads the host's firewall for `shoal doctor`. */
import { readFile } from 'node:fs/promises';
import { isIPv6 } from 'node:net';
import { runCommand, type TracedDrop } from '../../../dataplane/io/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import {
  type Blocker,
  DOCKER_USER,
  dockerUserProblems,
  type ExposedPort,
  parseIptables,
} from '../index.ts';
import { defaultRoute, findInterface } from './host-network.ts';

const IPTABLES_TABLES = ['filter', 'mangle', 'raw', 'nat', 'security'];
const PROGRAMS = { ip: 'iptables', ip6: 'ip6tables' } as const;

/** Returns `undefined` if the program, the table or the chain does not exist. */
async function listRules(program: string, table: string, ...chain: string[]) {
  const { code, stdout } = await runCommand(program, ['-w', '-t', table, '-S', ...chain]);
  return code === 0 ? stdout : undefined;
}

/** A host may have both variants of iptables. The plain name is one of them. */
async function findProgram(plain: string, variant: 'nft' | 'legacy'): Promise<string> {
  const isNft = (await runCommand(plain, ['--version'])).stdout.includes('nf_tables');
  return isNft === (variant === 'nft') ? plain : `${plain}-${variant}`;
}

/** Both programs delete these chains when they are disabled. */
async function findManager(program: string): Promise<Blocker['manager']> {
  const ufw = program.startsWith('ip6') ? 'ufw6-user-input' : 'ufw-user-input';
  if ((await listRules(program, 'filter', ufw)) !== undefined) return 'ufw';
  if ((await listRules(program, 'filter', 'INPUT_ZONES')) !== undefined) return 'firewalld';
  return undefined;
}

/** Shoal's own rules drop a packet after they have passed a copy on, and the operator cannot change them. */
export const isOwnDrop = ({ table, chain }: TracedDrop) =>
  table.startsWith('shoal') || chain.startsWith('SHOAL');

/** Finds out which program manages the chain. */
export async function identifyBlocker(drop: TracedDrop): Promise<Blocker> {
  const { family, table, chain, isPolicy } = drop;
  const place = { family, table, chain, isPolicy };
  if (table === 'firewalld') return { ...place, manager: 'firewalld' };
  if ((family !== 'ip' && family !== 'ip6') || !IPTABLES_TABLES.includes(table)) return place;
  const program = await findProgram(PROGRAMS[family], 'nft');
  // An nftables.conf may have a table of the same name, but iptables refuses to list its chains or gives them no policy.
  const listed = await listRules(program, table, chain);
  if (listed === undefined || (isPolicy && !listed.startsWith('-P'))) return place;
  const isManaged = table === 'filter' && (isPolicy || /^(?:ufw|IN_|FWD)/.test(chain));
  return { ...place, program, manager: isManaged ? await findManager(program) : undefined };
}

/**
 * Returns the variant of iptables that has rules which drop and which no trace shows. The caller fills in the chain.
 *
 * @param isTracing False if the host has no nft, so that the rules of iptables-nft are not traced either.
 */
export async function findUntraced(
  address: string,
  isTracing: boolean,
): Promise<Blocker | undefined> {
  const family = isIPv6(address) ? 'ip6' : 'ip';
  // Running iptables-legacy would load its modules.
  const legacy = await readFile(`/proc/net/${family}_tables_names`, 'utf8').catch(() => '');
  for (const variant of ['legacy', 'nft'] as const) {
    if (variant === 'legacy' ? !legacy.includes('filter') : isTracing) continue;
    const program = await findProgram(PROGRAMS[family], variant);
    const rules = (await listRules(program, 'filter'))?.split('\n') ?? [];
    if (!rules.some((rule) => / (?:DROP|REJECT)\b/.test(rule) && !/shoal/i.test(rule))) continue;
    const place = { family, table: 'filter', chain: 'INPUT', isPolicy: false };
    return { ...place, program, manager: await findManager(program), isGuess: true };
  }
  return undefined;
}

/** @param address The node's own. */
export async function examineDockerUser(
  address: string,
  ports: readonly ExposedPort[],
): Promise<DetectedProblem[]> {
  const problems: DetectedProblem[] = [];
  for (const program of ports.length === 0 ? [] : Object.values(PROGRAMS)) {
    const own = (await listRules(program, 'filter', DOCKER_USER))?.split('\n') ?? [];
    if (!own.some((rule) => rule.startsWith('-A') && !rule.endsWith('-j RETURN'))) continue;
    const rules = await listRules(program, 'filter');
    if (rules === undefined) throw new Error(`'${program} -S' fails or prints too much`);
    const link = (await defaultRoute())?.dev ?? findInterface(address)?.name ?? '';
    problems.push(
      ...dockerUserProblems({ program, table: parseIptables(rules), link, address, ports }),
    );
  }
  return problems;
}
