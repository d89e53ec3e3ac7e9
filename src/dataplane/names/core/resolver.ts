/**
 * Decides how a task's embedded DNS server responds to a query. It performs no I/O.
 *
 * Service discovery must work without managers or upstream servers, and must not hide public names by accident. A query
 * is therefore resolved in this order:
 * 1. Service and task names on the task's networks are answered from the local table.
 * 2. A task's hostname is usually only a fallback, for when upstream servers do not know the name.
 * 3. A missing replica of a known service, such as `web.7`, gets NXDOMAIN.
 * 4. Anything else is forwarded upstream.
 *
 * Invariants: malformed input never throws, and a reply fits the client's size limit. A known name without records of
 * the requested type gets an empty NOERROR (NODATA), because NXDOMAIN would deny all types:
 * https://www.rfc-editor.org/rfc/rfc2308#section-2.2
 */
import type { Prng } from '../../../base/prng.ts';
import type { LookupResult } from '../../../model/outcomes.ts';
import {
  type DnsDrop,
  type DnsQuery,
  type DnsRecord,
  decodeRequest,
  encodeDnsError,
  encodeReply,
  type Rcode,
  UDP_PAYLOAD_BYTES_MAX,
  UDP_PAYLOAD_BYTES_MIN,
} from '../wire/dns.ts';
import { canonicalName, type NameHit, NameIndex, type Names, serviceOfSlot } from './name-table.ts';

/**
 * TTL of all local DNS records. It is short so that clients forget a removed task's address within seconds. The extra
 * queries cost little, because they stay on the loopback interface.
 */
export const NAME_TTL_SECONDS = 2;

/** Largest DNS message over TCP, whose length prefix has 16 bits (RFC 1035 §4.2.2). */
const TCP_MESSAGE_BYTES_MAX = 65_535;

export type DnsTransport = 'udp' | 'tcp';

export type QueryOutcome =
  | { readonly kind: 'reply'; readonly message: Buffer; readonly rcode: Rcode }
  /** Ask the upstream servers; if they fail, reply with `failure`. */
  | {
      readonly kind: 'forward';
      readonly failure: Buffer;
      /** The reply if no server may be asked. Unlike SERVFAIL, it makes a cache try its other servers immediately. */
      readonly refuse: () => Buffer;
      readonly name: string;
      /** Set if the name is a task's hostname: the reply to send if the upstream servers do not know the name. */
      readonly fallback?: Buffer;
      /** Set for an A or AAAA query whose name has no dot, so that search domains can be applied. */
      readonly search?: {
        readonly type: 'A' | 'AAAA';
        encode(records: readonly DnsRecord[]): Buffer;
      };
    }
  | { readonly kind: 'drop'; readonly reason: DnsDrop };

/**
 * The result of a query for a dotless name, which may be a service name. Counted to detect failing service discovery.
 */
export type Lookup = { readonly name: string; readonly result: LookupResult };

/**
 * Handles the queries of one network namespace. Names of its networks are answered from the name table, without
 * managers or upstream servers; everything else is forwarded to the host's upstream servers.
 */
export class Resolver {
  readonly #prng: Prng;
  #index: Names = new NameIndex([]);
  #hasUpstreams: boolean;

  constructor(prng: Prng, hasUpstreams: boolean) {
    this.#prng = prng;
    this.#hasUpstreams = hasUpstreams;
  }

  setNames(index: Names): void {
    this.#index = index;
  }

  setHasUpstreams(hasUpstreams: boolean): void {
    this.#hasUpstreams = hasUpstreams;
  }

  get names(): Names {
    return this.#index;
  }

  get nameCount(): number {
    return this.#index.nameCount;
  }

  /** Decides whether to reply to a raw DNS message, forward it or drop it. Never throws, even on malformed input. */
  resolve(message: Buffer, transport: DnsTransport): QueryOutcome & { lookup?: Lookup } {
    const request = decodeRequest(message);
    if (request.kind === 'drop') return request;
    if (request.kind !== 'query')
      return { kind: 'reply', message: encodeDnsError(request.error), rcode: request.error.rcode };
    const lookup = this.#lookupOf(request.query);
    return { ...this.#resolveQuery(request.query, transport), ...(lookup && { lookup }) };
  }

  /**
   * Classifies a query for the statistics on service name lookups. Only A queries count, because clients send A and
   * AAAA together and would be counted twice. Names of individual tasks are skipped, because they are short-lived.
   */
  #lookupOf({ name, type }: DnsQuery): Lookup | undefined {
    if (type !== 'A' || name.includes('.')) return undefined;
    const hit = this.#index.lookup(name) ?? this.#index.lookupHostname?.(name);
    if (hit && !this.#index.isServiceName(name)) return undefined;
    const result = hit && (hit.v4.length + hit.v6.length > 0 ? 'connected' : 'no_task');
    return { name: canonicalName(name), result: result ?? 'unknown' };
  }

  #resolveQuery(query: DnsQuery, transport: DnsTransport): QueryOutcome {
    if (query.edns !== undefined && query.edns.version !== 0) {
      return reply(query, transport, 'BADVERS', []);
    }
    if (!query.isInternet) return reply(query, transport, 'NOTIMP', []);
    const records = this.#recordsOf(query);
    // NOERROR without records: the name exists, but not with this type (RFC 2308 §2.2).
    if (records !== undefined) return reply(query, transport, 'NOERROR', records);
    const byHostname = this.#resolveHostname(query, transport);
    if (byHostname !== undefined) return byHostname;
    // A missing replica such as `web.7` gets NXDOMAIN without forwarding: no public name ends in a number.
    if (this.#index.isServiceName(serviceOfSlot(query.name)))
      return reply(query, transport, 'NXDOMAIN', []);
    if (this.#hasUpstreams) return forward(query, transport);
    // With no upstream server, a dotless name certainly does not exist (NXDOMAIN). For others we cannot tell
    // (SERVFAIL).
    const rcode = query.name.includes('.') ? 'SERVFAIL' : 'NXDOMAIN';
    return reply(query, transport, rcode, []);
  }

  /**
   * Resolves a name that matches a task's hostname. Users often set that to the name of a real host or website, which
   * must stay reachable, so the task's address is only used if upstream DNS does not know the name. The exception is a
   * dotless hostname in the client's own service, which is answered locally so that replicas find each other.
   */
  #resolveHostname(query: DnsQuery, transport: DnsTransport): QueryOutcome | undefined {
    const hit = this.#index.lookupHostname?.(query.name);
    if (hit === undefined) return undefined;
    const local = reply(
      query,
      transport,
      'NOERROR',
      this.#prng.shuffle(recordsOfType(hit, query.type)),
    );
    const isDotted = query.name.includes('.');
    if (!this.#hasUpstreams || (hit.isPeer && !isDotted)) return local;
    // This task's hostname may also be a public domain. Leave queries for other record types, such as MX or TXT,
    // entirely to the upstream servers, since we only know the task's addresses.
    if (isDotted && query.type !== 'A' && query.type !== 'AAAA') return undefined;
    return { ...forward(query, transport), fallback: local.message };
  }

  /**
   * Looks up local records, shuffled to spread load. Returns `undefined` for an unknown name, and an empty list for a
   * known name that has no records of the requested type.
   */
  #recordsOf(query: DnsQuery): readonly DnsRecord[] | undefined {
    if (query.type === 'PTR') {
      const target = this.#index.lookupPointer(query.name);
      if (target !== undefined) return [{ type: 'PTR', target }];
    }
    const srv = query.type === 'SRV' ? this.#index.lookupSrv(query.name) : undefined;
    if (srv !== undefined)
      return this.#prng.shuffle(srv.map((target) => ({ type: 'SRV' as const, ...target })));
    const hit = this.#index.lookup(query.name);
    if (hit === undefined) return undefined;
    return this.#prng.shuffle(recordsOfType(hit, query.type));
  }
}

function forward(query: DnsQuery, transport: DnsTransport): QueryOutcome & { kind: 'forward' } {
  const failure = reply(query, transport, 'SERVFAIL', []).message;
  const { name, type } = query;
  const refuse = () => reply(query, transport, 'REFUSED', []).message;
  const outcome = { kind: 'forward', failure, refuse, name: canonicalName(name) } as const;
  if (name.includes('.') || (type !== 'A' && type !== 'AAAA')) return outcome;
  const encode = (records: readonly DnsRecord[]) =>
    reply(query, transport, 'NOERROR', records).message;
  return { ...outcome, search: { type, encode } };
}

function recordsOfType(hit: NameHit, type: string): DnsRecord[] {
  const wants = (family: 'A' | 'AAAA') => type === family || type === 'ANY';
  return [
    ...(wants('A') ? hit.v4.map((address) => ({ type: 'A' as const, address })) : []),
    ...(wants('AAAA') ? hit.v6.map((address) => ({ type: 'AAAA' as const, address })) : []),
  ];
}

function bytesMaxOf(query: DnsQuery, transport: DnsTransport): number {
  if (transport === 'tcp') return TCP_MESSAGE_BYTES_MAX;
  const offered = query.edns?.payloadBytes ?? UDP_PAYLOAD_BYTES_MIN;
  return Math.min(UDP_PAYLOAD_BYTES_MAX, Math.max(UDP_PAYLOAD_BYTES_MIN, offered));
}

function reply(
  query: DnsQuery,
  transport: DnsTransport,
  rcode: Rcode,
  records: readonly DnsRecord[],
): { readonly kind: 'reply'; readonly message: Buffer; readonly rcode: Rcode } {
  const bytesMax = bytesMaxOf(query, transport);
  const message = encodeReply(query, rcode, records, NAME_TTL_SECONDS, bytesMax);
  return { kind: 'reply', message, rcode };
}
