/**
 * Finds firewall rules that check the reverse path of packets. They look up the source in the host's ordinary
 * routing, and so would drop the replies of `ingressPolicyItems`, and those on a backup uplink.
 * The numbers are those of linux/netfilter/nf_tables.h.
 */
import {
  decodeAttributeList,
  decodeAttributes,
  NLM_F_DUMP,
  queryNft,
  readNetlinkText,
} from '../../io/index.ts';
import { listChains, programsWithChain } from './iptables.ts';
import type { HostReader } from './kernel-items.ts';

const GET = { CHAIN: 0x0a04, RULE: 0x0a07 };
const CHAIN = { TABLE: 1, HOOK: 4, TYPE: 7 };
const HOOK_NUMBER = 1;
const PREROUTING = 0;
const RULE = { CHAIN: 2, EXPRESSIONS: 4 };
const EXPRESSION = { NAME: 1, DATA: 2 };
const FIB = { RESULT: 2, FLAGS: 3, RESULT_ADDRTYPE: 3, F_SADDR: 1, F_IIF: 8 };
const CT = { KEY: 2, STATE: 0 };
const VERDICT = { IMMEDIATE_DATA: 2, DATA: 2, CODE: 1, DROP: 0 };
const META = { KEY: 2, NFPROTO: 15 };
const CMP = { OP: 2, DATA: 3, VALUE: 1, EQ: 0 };
const NFPROTO = { IPV4: 2, IPV6: 10 };

/** What one rule does, as far as it matters here. */
interface RuleSummary {
  /** Unique across tables. */
  readonly chain: string;
  /** A strict check accepts only the interface by which the host would reply. */
  readonly check: 'strict' | 'loose' | undefined;
  readonly testsState: boolean;
  readonly drops: boolean;
}

/** Considers only IPv4. */
export async function checksReversePath(kernel: HostReader): Promise<boolean> {
  const checks = ({ check }: RuleSummary) => check !== undefined;
  return readNftRules(false).some(checks) || (await readIptablesRules(kernel)).some(checks);
}

/**
 * Returns whether a strict check also applies to replies. It does not if the rule tests the connection's state, or if
 * an earlier one in its chain does so without dropping.
 */
export async function checksPathOfReplies(isV6: boolean): Promise<boolean> {
  // ip6tables' match accepts any route through the arrival interface, so an uplink's default route satisfies it.
  const ofIptables = isV6 ? [] : await readIptablesRules({ listing: listChains });
  const rules = [...readNftRules(isV6), ...ofIptables];
  const exempt = new Set<string>();
  for (const { chain, check, testsState, drops } of rules) {
    if (check === 'strict' && !testsState && !exempt.has(chain)) return true;
    if (testsState && !drops) exempt.add(chain);
  }
  return false;
}

async function readIptablesRules(kernel: Pick<HostReader, 'listing'>): Promise<RuleSummary[]> {
  const parent = 'PREROUTING';
  const rules: RuleSummary[] = [];
  // The match is valid only in these tables, iptables-extensions(8).
  for (const table of ['raw', 'mangle'])
    for (const program of await programsWithChain(false, table, parent))
      for (const line of (await kernel.listing({ program, table, parent })) ?? []) {
        const strictness = line.includes(' --loose') ? 'loose' : 'strict';
        rules.push({
          chain: `${program} ${table} ${line.split(' ')[1]}`,
          check: line.includes(' -m rpfilter') ? strictness : undefined,
          testsState: / --(ct)?state /.test(line),
          drops: line.includes(' -j DROP'),
        });
      }
  return rules;
}

/** Reads only the tables that filter in prerouting, which leaves out the large ones of Docker and kube-proxy. */
function readNftRules(isV6: boolean): RuleSummary[] {
  return ([isV6 ? 'ip6' : 'ip', 'inet'] as const).flatMap((family) => {
    const tables = (queryNft(GET.CHAIN, NLM_F_DUMP, family, undefined) ?? [])
      .filter(
        (chain) =>
          readNetlinkText(chain.get(CHAIN.TYPE)) === 'filter' &&
          decodeAttributes(chain.get(CHAIN.HOOK)).get(HOOK_NUMBER)?.readUInt32BE() === PREROUTING,
      )
      .map((chain) => readNetlinkText(chain.get(CHAIN.TABLE)))
      .filter((name) => !name.startsWith('shoal_'));
    return [...new Set(tables)].flatMap((table) =>
      (queryNft(GET.RULE, NLM_F_DUMP, family, table) ?? []).flatMap((rule) => {
        const chain = `${family} ${table} ${readNetlinkText(rule.get(RULE.CHAIN))}`;
        return summarizeRule(isV6, chain, rule.get(RULE.EXPRESSIONS)) ?? [];
      }),
    );
  });
}

/** The check is `fib saddr … oif`. @returns `undefined` for a rule whose `meta nfproto` is the other family. */
function summarizeRule(
  isV6: boolean,
  chain: string,
  expressions: Buffer | undefined,
): RuleSummary | undefined {
  let check: RuleSummary['check'];
  let [hasLoadedFamily, testsState, drops] = [false, false, false];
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
      check = number(FIB.FLAGS) & FIB.F_IIF ? 'strict' : 'loose';
    testsState ||= name === 'ct' && number(CT.KEY) === CT.STATE;
    if (name === 'immediate') {
      const verdict = decodeAttributes(data.get(VERDICT.IMMEDIATE_DATA)).get(VERDICT.DATA);
      drops = decodeAttributes(verdict).get(VERDICT.CODE)?.readUInt32BE() === VERDICT.DROP;
    }
    const isFamilyTest = hasLoadedFamily && name === 'cmp' && number(CMP.OP) === CMP.EQ;
    if (
      isFamilyTest &&
      decodeAttributes(data.get(CMP.DATA)).get(CMP.VALUE)?.[0] ===
        (isV6 ? NFPROTO.IPV4 : NFPROTO.IPV6)
    )
      return undefined;
    hasLoadedFamily = name === 'meta' && number(META.KEY) === META.NFPROTO;
  }
  return { chain, check, testsState, drops };
}
