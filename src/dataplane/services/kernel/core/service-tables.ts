import { entryOf, setOrDelete } from '../../../../base/collections.js';
import { Mirror } from '../../../kernel/core/mirror.js';
import { decode, encode, indexKey, MAPS } from '../../../kernel/wire/layout.js';
import type { FlowBackend, FlowService, FrontendId } from '../../offload.js';
import { keepsBackend } from '../../policy.js';
import type { FlowMaps } from './flow-store.js';

/** Published ports beyond this share of the frontends stay with the proxy, so that all VIPs fit. */
const PUBLISHED_SHARE = 0.75;

/** One service on the kernel path, with a record of what has been written to the BPF maps for it. */
export class ServiceRow {
  service: FlowService;
  /** The key is the backend's number, by which the programs know it. */
  readonly backends = new Map<number, { readonly key: string; readonly backend: FlowBackend }>();
  /** Maps the balancer's key of a backend to its number. */
  readonly numbers = new Map<string, number>();
  /** UDP flows must leave the backends with these numbers: see `parkedKey`. */
  readonly parked = new Set<number>();
  frontends: Buffer[] = [];
  slots: number[] = [];
  /** These four fields record the balancer's state when `slots` was written, so that `refresh` can detect a change. */
  needsUpcall = false;
  hasAllReady = false;
  ejected = 0;
  ejections = 0;
  /** The service uses this many of the entries for published ports. */
  entries = 0;

  constructor(service: FlowService) {
    this.service = service;
  }
}

export const textOfId = ({ vni, number }: FrontendId) => `${vni} ${number}`;

const itemKey = ({ vni, number }: FrontendId, item: number) =>
  encode('service_item', { vni, number, item });

/** A VNI has 24 bits, so this bit is free to mark a parked backend. */
const PARKED = 1 << 24;

/**
 * The programs look up the backend of each datagram, and choose again if it is missing. So a backend that UDP flows
 * must leave is parked under a key that they never use. The entry tells the next data process that the connections to
 * it may stay.
 */
const parkedKey = ({ vni, number }: FrontendId, item: number) =>
  itemKey({ vni: vni | PARKED, number }, item);

/**
 * Writes services and their backends to four maps, which the programs follow for each new flow:
 *
 *   frontends ──► services ──► backend_slots ──► backends
 *   address       cursor and    number of the     its addresses
 *   or port       slot count    backend
 *
 * The programs read while this class writes. So an entry is written before any that leads to it, and deleted after
 * those. The slots have the backends that the balancer would choose from. The programs go through them for plain round
 * robin, and for all services while no data process runs; otherwise they ask for each flow (`Upcalls`).
 *
 * Entries of an earlier process stay in use until they are written again or a `settle…` method deletes them.
 */
export class ServiceTables {
  readonly #live: FlowMaps['services'];
  readonly #maps: Readonly<Record<'frontends' | 'services' | 'backend_slots' | 'backends', Mirror>>;
  readonly #rows = new Map<string, ServiceRow>();
  readonly #withoutIpv6 = new Set<ServiceRow>();
  readonly #publishedEntriesMax: number;
  #publishedEntries = 0;

  constructor(maps: FlowMaps, frontendsMax = MAPS.frontends.entriesMax) {
    this.#publishedEntriesMax = frontendsMax * PUBLISHED_SHARE;
    this.#live = maps.services;
    this.#maps = {
      frontends: new Mirror(maps.frontends),
      services: new Mirror(maps.services),
      backend_slots: new Mirror(maps.backend_slots),
      backends: new Mirror(maps.backends),
    };
  }

  get hasPublishedPorts(): boolean {
    return this.#publishedEntries > 0;
  }

  get(id: FrontendId): ServiceRow | undefined {
    return this.#rows.get(textOfId(id));
  }

  /** Returns whether the backend exists, in this process's tables or in those of an earlier one. */
  hasBackend(id: FrontendId, number: number): boolean {
    return this.isInUse(id, number) || this.#maps.backends.has(parkedKey(id, number));
  }

  /** Returns whether the programs find the backend, for new flows and for datagrams. */
  isInUse(id: FrontendId, number: number): boolean {
    return this.#maps.backends.has(itemKey(id, number));
  }

  /** Adds or updates a service: see `FlowOffload.set`. @returns The numbers of the removed backends. */
  set(wanted: FlowService, nowMs: number, changed?: readonly string[]): number[] {
    const known = this.get(wanted);
    const row = entryOf(this.#rows, textOfId(wanted), () => new ServiceRow(wanted));
    const service = this.#fitting(row, wanted);
    const only =
      known?.service === service && changed && areApart(row, changed) ? changed : undefined;
    row.service = service;
    const numbers = new Set<number>();
    const updated = new Set<number>();
    for (const key of only ?? new Set([...service.backends.keys(), ...row.numbers.keys()])) {
      const backend = service.backends.get(key);
      for (const number of [row.numbers.get(key), backend?.number]) if (number) numbers.add(number);
      setOrDelete(row.numbers, key, backend?.number);
      if (backend === undefined || row.backends.get(backend.number)?.backend === backend) continue;
      row.backends.set(backend.number, { key, backend });
      updated.add(backend.number);
    }
    const removed = [...numbers].filter((number) => {
      const entry = row.backends.get(number);
      return entry && service.backends.get(entry.key) !== entry.backend;
    });
    for (const number of removed) row.backends.delete(number);
    this.#writeRow(row, nowMs, updated, only && numbers);
    for (const number of removed) this.#deleteBackend(row, number);
    if (only) return removed;
    this.#writeFrontends(row, service.addresses);
    // Delete the frontends that an earlier process had for this port: a label may have closed them since.
    const id = encode('service_id', service);
    if (!known && service.published) this.#maps.frontends.settle((_, value) => value.equals(id));
    return removed;
  }

  /** @returns The numbers of the removed backends. */
  remove(id: FrontendId): number[] {
    const row = this.get(id);
    if (row === undefined) return [];
    this.#rows.delete(textOfId(id));
    this.#withoutIpv6.delete(row);
    this.#publishedEntries -= row.entries;
    this.#writeFrontends(row, []);
    this.#maps.services.write(encode('service_id', id), undefined);
    for (const at of row.slots.keys()) this.#maps.backend_slots.write(itemKey(id, at), undefined);
    for (const number of row.backends.keys()) this.#deleteBackend(row, number);
    this.#settleServices(({ vni, number }) => vni === id.vni && number === id.number);
    return [...row.backends.keys()];
  }

  /** Follows ejections and the end of slow starts. */
  refresh(id: FrontendId, nowMs: number): void {
    const row = this.get(id);
    if (row === undefined) return;
    const { balancer } = row.service;
    if (
      row.needsUpcall === balancer.isRoundRobin(nowMs) ||
      row.ejected !== balancer.counts.ejected ||
      row.ejections !== balancer.ejectionsTotal
    )
      this.#writeRow(row, nowMs, new Set());
  }

  /** Leaves a backend's IPv6 clients to the proxy, until `retryIpv6`. */
  suspendIpv6(row: ServiceRow, number: number): void {
    const backend = row.backends.get(number)?.backend;
    if (backend === undefined) return;
    this.#withoutIpv6.add(row);
    this.#writeBackend(row, { ...backend, words6: undefined });
  }

  retryIpv6(): void {
    for (const row of this.#withoutIpv6)
      for (const { backend } of row.backends.values()) this.#writeBackend(row, backend);
    this.#withoutIpv6.clear();
  }

  /** Deletes the entries of an earlier process that this one has not written again. */
  settle(): void {
    for (const map of Object.values(this.#maps)) map.settle();
  }

  /** Deletes an earlier process's backends that have one of these addresses. */
  settleBackends(addresses: readonly (readonly number[])[]): void {
    if (addresses.length === 0) return;
    const stale = new Set(addresses.map(String));
    this.#maps.backends.settle((_, value) => {
      const { address4, address6 } = decode('backend', value);
      return stale.has(String(address4)) || stale.has(String(address6));
    });
  }

  /**
   * Deletes the services that an earlier process had on these networks, except for those that this one has or expects.
   *
   * @param vnis 0 stands for the published ports.
   */
  settleNetworks(vnis: ReadonlySet<number>, expected: readonly FrontendId[] = []): void {
    const kept = new Set(expected.map(textOfId));
    this.#settleServices((id) => vnis.has(id.vni) && !this.get(id) && !kept.has(textOfId(id)));
  }

  #settleServices(isStale: (id: FrontendId) => boolean): void {
    // The values of `frontends`, and the keys of the other maps, begin with a `service_id`.
    const isOfStale = (bytes: Buffer) => {
      const { vni, number } = decode('service_id', bytes);
      return isStale({ vni: vni & ~PARKED, number });
    };
    const { frontends, ...others } = this.#maps;
    frontends.settle((_, value) => isOfStale(value));
    for (const map of Object.values(others)) map.settle(isOfStale);
  }

  /** Returns the service, or a copy without addresses and backends if the maps have no room for this published port. */
  #fitting(row: ServiceRow, service: FlowService): FlowService {
    if (service.published === undefined) return service;
    const others = this.#publishedEntries - row.entries;
    const entries = service.backends.size + service.addresses.length;
    const fits = others + entries <= this.#publishedEntriesMax;
    row.entries = fits ? entries : 0;
    this.#publishedEntries = others + row.entries;
    return fits ? service : { ...service, addresses: [], backends: new Map() };
  }

  /**
   * Writes a backend before its slot and parks it after, so the programs never read a dangling slot.
   *
   * @param updated Backends that must be written even if they stay where they are.
   * @param changed If given, no other backends have changed.
   */
  #writeRow(
    row: ServiceRow,
    nowMs: number,
    updated: ReadonlySet<number>,
    changed?: ReadonlySet<number>,
  ): void {
    const { balancer } = row.service;
    // Whether flows must leave one backend depends on the others only if some are excluded, or none is ready.
    const areIndependent =
      row.hasAllReady && balancer.usesAllReady && row.slots.length > 0 && balancer.hasReady;
    const leaving: FlowBackend[] = [];
    for (const number of changed && areIndependent ? changed : row.backends.keys()) {
      const entry = row.backends.get(number);
      if (entry === undefined) continue;
      const isKept = keepsBackend(balancer, balancer.findTicket(entry.key), false);
      if (!updated.has(number) && isKept !== row.parked.has(number)) continue;
      if (isKept) this.#writeBackend(row, entry.backend, false);
      else leaving.push(entry.backend);
    }
    /** Writes the slots before the count that covers them, and deletes surplus slots after it. */
    this.#writeSlots(row, nowMs, changed);
    for (const backend of leaving) this.#writeBackend(row, backend, true);
  }

  #writeBackend(
    { service, parked }: ServiceRow,
    { number, words4 = [], words6 = [] }: FlowBackend,
    isParked = parked.has(number),
  ): void {
    const [key, otherKey] = isParked ? [parkedKey, itemKey] : [itemKey, parkedKey];
    const value = encode('backend', { address4: words4, address6: words6 });
    this.#maps.backends.write(key(service, number), value);
    this.#maps.backends.delete(otherKey(service, number));
    if (isParked) parked.add(number);
    else parked.delete(number);
  }

  #deleteBackend({ service, parked }: ServiceRow, number: number): void {
    const key = parked.delete(number) ? parkedKey : itemKey;
    this.#maps.backends.delete(key(service, number));
  }

  #writeFrontends(row: ServiceRow, addresses: FlowService['addresses']): void {
    const { vni, published } = row.service;
    const keys = addresses.map((address) => encode('frontend', { vni, address, ...published }));
    for (const key of keys) this.#maps.frontends.write(key, encode('service_id', row.service));
    for (const old of row.frontends)
      if (!keys.some((key) => key.equals(old))) this.#maps.frontends.write(old, undefined);
    row.frontends = keys;
  }

  #writeSlots(row: ServiceRow, nowMs: number, changed?: ReadonlySet<number>): void {
    const { service, slots: before } = row;
    const { balancer } = service;
    const key = encode('service_id', service);
    const slots =
      changed && row.hasAllReady && balancer.usesAllReady ? adjusted(row, changed) : arranged(row);
    row.hasAllReady = balancer.usesAllReady;
    row.slots = slots;
    row.needsUpcall = !balancer.isRoundRobin(nowMs);
    row.ejected = balancer.counts.ejected;
    for (; row.ejections < balancer.ejectionsTotal; row.ejections++) service.counters.ejected?.();
    row.ejections = balancer.ejectionsTotal;
    for (let at = 0; at < slots.length; at++)
      if (before[at] !== slots[at])
        this.#maps.backend_slots.write(itemKey(service, at), indexKey(slots[at] as number));
    // This leaves an earlier process's entry in place until this one knows a backend.
    if (slots.length === 0) this.#maps.services.write(key, undefined);
    else this.#writeService(row, key, before.length === 0);
    for (let at = slots.length; at < before.length; at++)
      this.#maps.backend_slots.write(itemKey(service, at), undefined);
  }

  /** Keeps the cursor, so that the next flow continues at the same position. */
  #writeService({ service, slots, needsUpcall }: ServiceRow, key: Buffer, isNew: boolean): void {
    const fields = {
      slot_count: slots.length,
      target_port: service.published?.targetPort ?? 0,
      needs_upcall: Number(needsUpcall),
    };
    const bytes = this.#live.get(key);
    const { rr_cursor = 0, slot_count = 1 } = bytes ? decode('service', bytes) : {};
    if (isNew || !bytes?.equals(encode('service', { ...fields, rr_cursor })))
      this.#maps.services.write(
        key,
        encode('service', { ...fields, rr_cursor: rr_cursor % slot_count }),
      );
  }
}

/** Returns the new slots. Backends keep their positions as far as possible, so that a change costs few writes. */
function arranged({ service: { balancer, backends }, slots: before }: ServiceRow): number[] {
  const wanted = new Set(balancer.candidates().flatMap((key) => backends.get(key)?.number ?? []));
  const kept = Array.from({ length: wanted.size }, (_, at) =>
    wanted.delete(before[at] ?? 0) ? before[at] : undefined,
  );
  const rest = wanted.values();
  return kept.map((number) => number ?? (rest.next().value as number));
}

/** Does the work of `arranged` faster, if all ready backends have a slot and only those in `changed` may differ. */
function adjusted(
  { service, backends, slots: before }: ServiceRow,
  changed: ReadonlySet<number>,
): number[] {
  const slots = before.slice();
  for (const number of changed) {
    const at = slots.indexOf(number);
    const isReady = service.balancer.isReady(backends.get(number)?.key ?? '');
    if (isReady && at === -1) slots.push(number);
    if (!isReady && at !== -1) slots.copyWithin(at, -1).pop();
  }
  return slots;
}

/**
 * Returns false if two backends have one number, before or after a change. That happens to a task of a lost node and
 * the next task with its address.
 */
function areApart({ service, backends, numbers }: ServiceRow, changed: readonly string[]): boolean {
  const claims = new Map<number, string>();
  return (
    numbers.size === backends.size &&
    changed.every((key) => {
      const number = service.backends.get(key)?.number;
      if (number === undefined) return true;
      const holder = claims.get(number) ?? backends.get(number)?.key ?? key;
      claims.set(number, key);
      return holder === key;
    })
  );
}
