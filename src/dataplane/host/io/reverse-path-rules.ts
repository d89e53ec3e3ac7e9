/**
 * Finds firewall rules that check the reverse path of IPv4 packets. They look up the source in the host's ordinary
 * routing, and so would drop the replies of `ingressPolicyItems`. The numbers are those of linux/netfilter/nf_tables.h.
 */
import {
  decodeAttributeList,
  decodeAttributes,
  NLM_F_DUMP,
  queryNft,
  readNetlinkText,
} from '../../io/index.js';
import { programsWithChain } from './iptables.js';
import type { HostReader } from './kernel-items.js';

const GET = { CHAIN: 0x0a04, RULE: 0x0a07 };
const CHAIN = { TABLE: 1, HOOK: 4, TYPE: 7 };
const HOOK_NUMBER = 1;
const PREROUTING = 0;
const RULE_EXPRESSIONS = 4;
const EXPRESSION = { NAME: 1, DATA: 2 };
const FIB = { RESULT: 2, FLAGS: 3, RESULT_ADDRTYPE: 3, F_SADDR: 1 };
const META = { KEY: 2, NFPROTO: 15 };
const CMP = { OP: 2, DATA: 3, VALUE: 1, EQ: 0 };
const NFPROTO_IPV6 = 10;

export async function checksReversePath(kernel: HostReader): Promise<boolean> {
  return hasFibRule('ip') || hasFibRule('inet') || hasRpfilterMatch(kernel);
}

async function hasRpfilterMatch(kernel: HostReader): Promise<boolean> {
  const parent = 'PREROUTING';
  // The match is valid only in these tables, iptables-extensions(8).
  for (const table of ['raw', 'mangle'])
    for (const program of await programsWithChain(false, table, parent)) {
      const listing = await kernel.listing({ program, table, parent });
      if (listing?.some((line) => line.includes(' -m rpfilter'))) return true;
    }
  return false;
}

/** Reads only the tables that filter in prerouting, which leaves out the large ones of Docker and kube-proxy. */
function hasFibRule(family: 'ip' | 'inet'): boolean {
  const tables = (queryNft(GET.CHAIN, NLM_F_DUMP, family, undefined) ?? [])
    .filter(
      (chain) =>
        readNetlinkText(chain.get(CHAIN.TYPE)) === 'filter' &&
        decodeAttributes(chain.get(CHAIN.HOOK)).get(HOOK_NUMBER)?.readUInt32BE() === PREROUTING,
    )
    .map((chain) => readNetlinkText(chain.get(CHAIN.TABLE)))
    .filter((name) => !name.startsWith('shoal_'));
  return [...new Set(tables)].some((table) =>
    queryNft(GET.RULE, NLM_F_DUMP, family, table)?.some((rule) =>
      looksUpSource(rule.get(RULE_EXPRESSIONS)),
    ),
  );
}

/** Matches `fib saddr … oif`, unless it follows `meta nfproto ipv6`, as firewalld's rule does. */
function looksUpSource(expressions: Buffer | undefined): boolean {
  let hasLoadedFamily = false;
  for (const [, bytes] of decodeAttributeList(expressions)) {
    const expression = decodeAttributes(bytes);
    const name = readNetlinkText(expression.get(EXPRESSION.NAME));
    const data = decodeAttributes(expression.get(EXPRESSION.DATA));
    const number = (type: number): number => data.get(type)?.readUInt32BE() ?? 0;
    if (
      name === 'fib' &&
      number(FIB.FLAGS) & FIB.F_SADDR &&
      number(FIB.RESULT) !== FIB.RESULT_ADDRTYPE
    )
      return true;
    const isFamilyTest = hasLoadedFamily && name === 'cmp' && number(CMP.OP) === CMP.EQ;
    if (isFamilyTest && decodeAttributes(data.get(CMP.DATA)).get(CMP.VALUE)?.[0] === NFPROTO_IPV6)
      return false;
    hasLoadedFamily = name === 'meta' && number(META.KEY) === META.NFPROTO;
  }
  return false;
}
