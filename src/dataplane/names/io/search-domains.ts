/**
 * Applies search domains on behalf of clients.
 *
 * Tasks get `ndots:0`, so that service names take precedence and resolve without upstream servers. glibc and Go then try
 * the search domains last, but musl never tries them for a name with at least `ndots` dots. The resolver therefore
 * searches in glibc's order, and replies with a CNAME, so that clients still learn the canonical name.
 */
import { canonicalName } from '../core/name-table.ts';
import type { DnsTransport } from '../core/resolver.ts';
import {
  type DnsRecord,
  decodeAddresses,
  encodeAddressQuery,
  isEncodableName,
  isNoError,
  isTruncated,
} from '../wire/dns.ts';

/** The traditional limit of the C library (`MAXDNSRCH`). */
const SEARCH_DOMAINS_MAX = 6;

interface Search {
  readonly name: string;
  readonly type: 'A' | 'AAAA';
  /** The upstream response for the unqualified name, which has no address. */
  readonly response: Buffer;
  readonly domains: readonly string[];
}

/** Resolves to `undefined` if no upstream server responds in time. */
type Ask = (query: Buffer, transport: DnsTransport) => Promise<Buffer | undefined>;

export function qualifyName(name: string, domains: readonly string[]): string[] {
  return domains
    .slice(0, SEARCH_DOMAINS_MAX)
    .map((domain) => canonicalName(`${name}.${domain}`))
    .filter(isEncodableName);
}

/**
 * The first name with an address of either family wins, so a client's A and AAAA queries never lead to different hosts.
 *
 * @returns The records of the reply; `undefined` if the original response stands.
 */
export async function searchAddresses(search: Search, ask: Ask): Promise<DnsRecord[] | undefined> {
  const { name, type, response, domains } = search;
  const otherType = type === 'A' ? 'AAAA' : 'A';
  const candidates = qualifyName(name, domains);
  if (candidates.length === 0 || isTruncated(response)) return undefined;
  if (isNoError(response) && (await lookUp(name, otherType, ask))?.addresses.length !== 0)
    return undefined;
  for (const candidate of candidates) {
    const own = await lookUp(candidate, type, ask);
    const either =
      own?.exists && own.addresses.length === 0 ? await lookUp(candidate, otherType, ask) : own;
    // After a timeout, a later domain could yield the wrong host.
    if (own === undefined || either === undefined) return undefined;
    const [first] = either.addresses;
    if (first !== undefined) return [{ type: 'CNAME', target: first.name }, ...own.addresses];
  }
  return undefined;
}

async function lookUp(name: string, type: Search['type'], ask: Ask) {
  const query = encodeAddressQuery(name, type);
  let response = await ask(query, 'udp');
  if (response && isTruncated(response)) response = await ask(query, 'tcp');
  return response && { exists: isNoError(response), addresses: decodeAddresses(response, type) };
}
