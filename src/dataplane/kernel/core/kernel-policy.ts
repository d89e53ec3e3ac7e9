import { dropOldest, setOrDelete } from '../../../base/collections.ts';
import {
  ANY_SOURCE,
  type CountedFlow,
  type FlowVerdict,
  type IdentityPolicy,
  nameFlowProtocol,
  type PolicyRule,
  type PolicyUpdate,
  UNKNOWN_IDENTITY,
} from '../../core/policy.ts';
import { parseAddress } from '../../wire/address.ts';
import { PROTOCOL_ICMP, PROTOCOL_TCP, PROTOCOL_UDP } from '../../wire/ipv4.ts';
import {
  CONSTANTS,
  decode,
  encode,
  indexKey,
  PRESENT,
  readU64,
  readWords,
} from '../wire/layout.ts';
import { type ByteMap, Mirror } from './mirror.ts';

const { RULE_BITS, VERDICT_AUDITED, VERDICT_DENIED } = CONSTANTS;
const PORT_BITS = 16;
const PROTOCOL_BITS = 16;
const PROTOCOLS = { tcp: PROTOCOL_TCP, udp: PROTOCOL_UDP, icmp: PROTOCOL_ICMP } as const;
/** The index is the programs' number. */
const VERDICTS: readonly FlowVerdict[] = ['allowed', 'audited', 'denied'];
/** The names of this many removed identities are kept for counts that nobody has taken yet. */
const FORMER_NAMES_MAX = 16_384;

const TABLES = ['rules', 'policies', 'vip_owners', 'identities'] as const;
type TableName = (typeof TABLES)[number];
type Entry = readonly [table: TableName, key: Buffer, value: Buffer];

export type PolicyMaps = Readonly<Record<TableName, ByteMap>> & {
  readonly policy: Pick<ByteMap, 'set'> & { get(key: Buffer): Buffer | undefined };
};

/**
 * Writes identities and policies to the maps.
 *
 * The programs read while this class writes, and a wrong denial resets a connection. So an update adds before it
 * deletes, and raises the generation last. Unlike in `KernelTables`, a missing entry is not safe, and a write that
 * fails is repeated with each update. Until then a missing rule denies what it would allow, and a missing identity or
 * policy denies everything.
 */
export class KernelPolicy {
  readonly #setup: PolicyMaps['policy'];
  readonly #maps: Readonly<Record<TableName, Mirror>>;
  readonly #hash: (name: string) => number;
  /** Holds the entries of each policy, by `VNI IDENTITY`. */
  readonly #policies = new Map<string, readonly Entry[]>();
  /** Holds the identity of each endpoint, by `VNI MAC`. */
  readonly #identities = new Map<string, string>();
  readonly #names = new Map<number, { readonly name: string; users: number }>();
  readonly #formerNames = new Map<number, string>();
  readonly #unwritten = new Map<string, Entry>();
  #generation: number;
  /** Number of failed map writes. */
  refusals = 0;

  /** @param hash Gives each name a number above 0, and the same one in every process. */
  constructor(maps: PolicyMaps, hash: (name: string) => number) {
    this.#setup = maps.policy;
    this.#maps = {
      rules: new Mirror(maps.rules),
      policies: new Mirror(maps.policies),
      vip_owners: new Mirror(maps.vip_owners),
      identities: new Mirror(maps.identities),
    };
    this.#hash = hash;
    this.#generation = decode('policy_setup', maps.policy.get(indexKey(0)) as Buffer).generation;
  }

  apply(update: PolicyUpdate): void {
    const [added, removed]: [Entry[][], (readonly Entry[])[]] = [[], []];
    const replace = ({ vni, identity }: PolicyUpdate['policiesRemoved'][number], now?: Entry[]) => {
      const before = this.#policies.get(`${vni} ${identity}`);
      setOrDelete(this.#policies, `${vni} ${identity}`, now);
      this.#rename(before && identity, now && identity);
      removed.push(before ?? []);
      added.push(now ?? []);
    };
    for (const policy of update.policiesRemoved) replace(policy);
    for (const policy of update.policiesSet) replace(policy, this.#compile(policy));
    for (const endpoint of update.identitiesRemoved) {
      this.#setIdentity(endpoint, undefined);
      removed.push([['identities', encode('endpoint_key', endpoint), PRESENT]]);
    }
    for (const endpoint of update.identitiesSet) {
      const { identity, group } = endpoint;
      this.#setIdentity(endpoint, identity);
      const numbers = { number: this.#hash(identity), group: group ? this.#hash(group) : 0 };
      added.push([['identities', encode('endpoint_key', endpoint), encode('identity', numbers)]]);
    }
    this.#change(added.flat(), removed.flat());
    this.#deleteAdoptedRules(update.policiesSet);
    this.#finish();
  }

  /** Retries the map writes that failed. */
  retry(): void {
    if (this.#unwritten.size > 0) this.#finish();
  }

  /** Deletes the entries of an earlier process that the rows have not confirmed. */
  settle(): void {
    for (const table of [...TABLES].reverse()) this.#maps[table].settle();
    this.#finish();
  }

  decodeCounts(entries: Iterable<readonly [Buffer, Buffer]>): CountedFlow[] {
    const nameOf = (number: number) =>
      this.#names.get(number)?.name ?? this.#formerNames.get(number) ?? UNKNOWN_IDENTITY;
    return Array.from(entries, ([key, value]) => {
      const { vni, source, destination, protocol, port, verdict } = decode('count_key', key);
      return {
        vni,
        source: nameOf(source),
        destination: nameOf(destination),
        protocol: nameFlowProtocol(protocol),
        port,
        verdict: VERDICTS[verdict] ?? 'denied',
        count: readU64(value, 0),
      };
    });
  }

  #compile({ vni, identity, mode, rules, vips }: IdentityPolicy): Entry[] {
    const destination = this.#hash(identity);
    const entries = rules.flatMap(({ source, ports }) => {
      const head = { vni, destination, source: source === ANY_SOURCE ? 0 : this.#hash(source) };
      return findPrefixes(ports).map(
        (prefix): Entry => ['rules', encode('rule', { ...head, ...prefix }), PRESENT],
      );
    });
    const defaultVerdict = indexKey(mode === 'audit' ? VERDICT_AUDITED : VERDICT_DENIED);
    const key = encode('policy_key', { identity: destination, vni });
    entries.push(['policies', key, defaultVerdict]);
    const owner = Buffer.from(BigUint64Array.of(BigInt(destination)).buffer);
    for (const bytes of vips.flatMap((vip) => parseAddress(vip) ?? [])) {
      const address = readWords(Buffer.from(bytes), 0);
      entries.push(['vip_owners', encode('neighbor_key', { vni, address }), owner]);
    }
    return entries;
  }

  /** A policy's rules are written before it and deleted after it. */
  #change(added: readonly Entry[], removed: Entry[]): void {
    const kept = new Set(added.map(idOf));
    for (const entry of added) this.refusals += this.#write(entry) ? 0 : 1;
    for (const entry of removed.reverse()) {
      if (kept.has(idOf(entry))) continue;
      this.#unwritten.delete(idOf(entry));
      this.#maps[entry[0]].delete(entry[1]);
    }
  }

  /** An earlier process may have written permissions that these policies have lost since. */
  #deleteAdoptedRules(policies: readonly IdentityPolicy[]): void {
    if (policies.length === 0 || !this.#maps.rules.hasAdopted) return;
    const known = new Set(policies.map(({ vni, identity }) => `${vni} ${this.#hash(identity)}`));
    this.#maps.rules.settle((key) => {
      const { vni, destination } = decode('rule', key);
      return known.has(`${vni} ${destination}`);
    });
  }

  #write(entry: Entry): boolean {
    const [table, key, value] = entry;
    try {
      this.#maps[table].write(key, value);
      this.#unwritten.delete(idOf(entry));
      return true;
    } catch {
      this.#unwritten.set(idOf(entry), entry);
      return false;
    }
  }

  #finish(): void {
    const full = new Set<TableName>();
    for (const entry of [...this.#unwritten.values()])
      if (!full.has(entry[0]) && !this.#write(entry)) full.add(entry[0]);
    const isIncomplete =
      this.#policies.size > 0 && (full.has('identities') || full.has('policies'));
    this.#generation = (this.#generation + 1) >>> 0;
    const setup = { generation: this.#generation, is_incomplete: Number(isIncomplete) };
    this.#setup.set(indexKey(0), encode('policy_setup', setup));
  }

  #setIdentity({ vni, mac }: { vni: number; mac: number }, identity: string | undefined): void {
    this.#rename(this.#identities.get(`${vni} ${mac}`), identity);
    setOrDelete(this.#identities, `${vni} ${mac}`, identity);
  }

  /** Notes that a row has had one name and now has another. */
  #rename(before: string | undefined, now: string | undefined): void {
    if (before === now) return;
    if (now !== undefined) {
      const number = this.#hash(now);
      this.#names.set(number, { name: now, users: (this.#names.get(number)?.users ?? 0) + 1 });
      this.#formerNames.delete(number);
    }
    const number = before === undefined ? 0 : this.#hash(before);
    const old = this.#names.get(number);
    if (old === undefined || --old.users > 0) return;
    this.#names.delete(number);
    this.#formerNames.set(number, old.name);
    dropOldest(this.#formerNames, FORMER_NAMES_MAX);
  }
}

const idOf = ([table, key]: Entry) => `${table} ${key.toString('latin1')}`;

/** Splits a range of ports into aligned blocks, of which there are at most 30. */
function findPrefixes(ports: PolicyRule['ports']) {
  if (ports === undefined) return [{ prefix_bits: RULE_BITS - PORT_BITS - PROTOCOL_BITS }];
  const prefixes = [];
  for (let port = ports.from; port <= ports.to;) {
    let bits = 0;
    while (port % (2 << bits) === 0 && port + (2 << bits) - 1 <= ports.to) bits += 1;
    prefixes.push({ prefix_bits: RULE_BITS - bits, protocol: PROTOCOLS[ports.protocol], port });
    port += 1 << bits;
  }
  return prefixes;
}
