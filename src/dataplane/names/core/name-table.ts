import { canonicalAddress } from '../../../base/ip-address.ts';
import { isEncodableName } from '../wire/dns.ts';

export interface NameEntry {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly addresses: readonly string[];
  /** SRV queries are answered from this. */
  readonly srv?: SrvTargets;
  readonly stack?: string;
  /** Set for a slot: it also has the names `ALIAS.SLOT`, unless another entry has them. */
  readonly slot?: {
    readonly number: number;
    readonly serviceAliases: readonly string[];
    readonly stack: string | undefined;
  };
}

export interface NamedPort {
  readonly name?: string | undefined;
  readonly protocol: string;
  readonly port: number;
}

/** SRV records: each port at each target, which is a name of the same network. */
export interface SrvTargets {
  readonly targets: readonly string[];
  readonly ports: readonly NamedPort[];
}

export interface NetworkNames {
  /** The NETWORK of a query for `NAME.NETWORK`. */
  readonly network: string;
  readonly entries: readonly NameEntry[];
}

/** The names visible in one network namespace: those of the networks it is attached to. */
export type NameTable = readonly NetworkNames[];

/** Addresses per name and family; further ones are omitted and counted. */
export const ADDRESSES_MAX = 1024;

/** `_http._tcp.web`: a port of a service by name or number (RFC 2782). */
const SERVICE_PREFIX = /^_([^.]+)\._(tcp|udp|sctp)\.(.+)$/;

/** `web.9`, `web.9.mesh`: a slot of a service. */
const SLOT_NAME = /^(.+?)\.\d+(?:\.(.+))?$/s;

/** `tasks.NAME`: the addresses of the tasks, never the VIP. */
const TASKS_PREFIX = 'tasks.';

/** Normalizes a name for comparison: DNS ignores ASCII case (RFC 4343) and the trailing dot. */
export function canonicalName(name: string): string {
  const lower = name.replace(/[A-Z]/g, (c) => c.toLowerCase());
  return lower.endsWith('.') ? lower.slice(0, -1) : lower;
}

/** `web.mesh` for `web.9.mesh`; empty if the name has no slot. */
export function serviceOfSlot(name: string): string {
  const [, service = '', network] = SLOT_NAME.exec(canonicalName(name)) ?? [];
  return network === undefined ? service : `${service}.${network}`;
}

interface Addresses {
  readonly v4: Set<string>;
  readonly v6: Set<string>;
}

export interface NameHit {
  readonly v4: readonly string[];
  readonly v6: readonly string[];
}

export interface HostnameHit extends NameHit {
  /** The hostname belongs to a task of the client's own service. */
  readonly isPeer: boolean;
}

export interface Names extends Pick<NameIndex, keyof NameIndex> {
  /** Looks up the hostname of a task. Any name that `lookup` knows takes precedence. */
  lookupHostname?(name: string): HostnameHit | undefined;
}

/** Indexes a name table. A name that exists on several networks has the addresses of all of them. */
export class NameIndex {
  readonly #names = new Map<string, Addresses>();
  readonly #slotAliases = new Map<string, Addresses>();
  readonly #srv = new Map<string, SrvTargets[]>();
  readonly #pointers = new Map<string, string>();
  readonly #stack: string | undefined;
  readonly #namesOfStack = new Set<string>();
  /** Omitted names and addresses: invalid in DNS, or too many. */
  omittedCount = 0;

  /** @param stack The stack of the namespace that asks: names of its services hide equal names outside of it. */
  constructor(table: NameTable, stack?: string) {
    this.#stack = stack;
    for (const { network, entries } of stack === undefined ? [] : table)
      for (const entry of entries)
        if (entry.stack === stack)
          for (const name of namesOf(network, entry)) this.#namesOfStack.add(name);
    for (const { network, entries } of table) {
      for (const entry of entries) this.#add(network, entry);
    }
  }

  get nameCount(): number {
    return this.#names.size;
  }

  /** @returns `undefined` if the name is unknown; no addresses of a family if it has none. */
  lookup(name: string): NameHit | undefined {
    const key = canonicalName(name);
    const bare = key.startsWith(TASKS_PREFIX) ? key.slice(TASKS_PREFIX.length) : key;
    const addresses = this.#names.get(key) ?? this.#names.get(bare) ?? this.#slotAliases.get(key);
    if (addresses === undefined) return undefined;
    return { v4: [...addresses.v4], v6: [...addresses.v6] };
  }

  isServiceName(name: string): boolean {
    return this.#srv.has(canonicalName(name));
  }

  /**
   * Looks up SRV records: all ports of `web`, or the port of `_http._tcp.web`.
   *
   * @returns `undefined` if the name is not a known service.
   */
  lookupSrv(
    name: string,
  ): readonly { readonly target: string; readonly port: number }[] | undefined {
    const key = canonicalName(name);
    const [, wanted, protocol, bare = key] = SERVICE_PREFIX.exec(key) ?? [];
    const srv = this.#srv.get(bare);
    const found = srv?.flatMap(({ targets, ports }) =>
      ports
        .filter(
          (port) =>
            wanted === undefined ||
            (port.protocol === protocol &&
              (String(port.port) === wanted || canonicalName(port.name ?? '') === wanted)),
        )
        .flatMap(({ port }) => targets.map((target) => ({ target, port }))),
    );
    return found?.slice(0, ADDRESSES_MAX);
  }

  /** @param name The name in a PTR query, such as `2.0.0.10.in-addr.arpa`. */
  lookupPointer(name: string): string | undefined {
    const address = addressOfPointer(canonicalName(name));
    return address === undefined ? undefined : this.#pointers.get(address);
  }

  #add(network: string, entry: NameEntry): void {
    const addresses = entry.addresses.map(canonicalAddress).filter((a) => a !== undefined);
    this.omittedCount += entry.addresses.length - addresses.length;
    const names = namesOf(network, entry).filter(
      (name) => entry.stack === this.#stack || !this.#namesOfStack.has(name),
    );
    for (const name of names) this.#addName(this.#names, name, addresses);
    if (entry.slot !== undefined) this.#addSlotAliases(network, entry.slot, addresses);
    if (entry.srv !== undefined) this.#addSrv(network, names, entry.srv);
    const pointer = `${entry.name}.${network}`;
    if (!isEncodableName(pointer)) return;
    for (const address of addresses) {
      // Attachments precede the services that share their addresses, so an attachment's own name wins.
      if (!this.#pointers.has(address)) this.#pointers.set(address, pointer);
    }
  }

  #addSrv(network: string, names: readonly string[], { targets, ports }: SrvTargets): void {
    const whole = targets.map((target) => `${target}.${network}`);
    const srv = { targets: whole.filter(isEncodableName), ports };
    for (const key of names) this.#srv.getOrInsertComputed(key, (): SrvTargets[] => []).push(srv);
  }

  /** If `db` is a service of the client's stack, `db.2` is never a replica of another stack's `db`. */
  #addSlotAliases(
    network: string,
    { number, serviceAliases, stack }: NonNullable<NameEntry['slot']>,
    addresses: readonly string[],
  ): void {
    for (const alias of serviceAliases.map(canonicalName))
      for (const suffix of ['', `.${canonicalName(network)}`])
        if (stack === this.#stack || !this.#namesOfStack.has(alias + suffix))
          this.#addName(this.#slotAliases, `${alias}.${number}${suffix}`, addresses);
  }

  #addName(names: Map<string, Addresses>, name: string, addresses: readonly string[]): void {
    if (!isEncodableName(name)) {
      this.omittedCount += 1;
      return;
    }
    const entry = names.getOrInsertComputed(
      name,
      (): Addresses => ({ v4: new Set(), v6: new Set() }),
    );
    for (const address of addresses) {
      const family = address.includes(':') ? entry.v6 : entry.v4;
      if (family.size < ADDRESSES_MAX) family.add(address);
      else this.omittedCount += 1;
    }
  }
}

/** Name and aliases, each also as `NAME.NETWORK`. */
function namesOf(network: string, { name, aliases }: NameEntry): readonly string[] {
  const names = [...new Set([name, ...aliases].map(canonicalName))];
  const suffix = `.${canonicalName(network)}`;
  return [...names, ...names.map((each) => each + suffix)];
}

const V4_SUFFIX = '.in-addr.arpa';
const V6_SUFFIX = '.ip6.arpa';

/** The address in the name of a PTR query (RFC 1035 §3.5, RFC 3596 §2.5). */
export function addressOfPointer(name: string): string | undefined {
  if (name.endsWith(V4_SUFFIX)) {
    const labels = name.slice(0, -V4_SUFFIX.length).split('.');
    if (labels.length !== 4 || !labels.every((label) => /^\d{1,3}$/.test(label))) return undefined;
    return canonicalAddress(labels.reverse().join('.'));
  }
  if (name.endsWith(V6_SUFFIX)) {
    const nibbles = name.slice(0, -V6_SUFFIX.length).split('.');
    if (nibbles.length !== 32 || !nibbles.every((n) => /^[0-9a-f]$/.test(n))) return undefined;
    return canonicalAddress(nibbles.reverse().join('').match(/.{4}/g)?.join(':') ?? '');
  }
  return undefined;
}
