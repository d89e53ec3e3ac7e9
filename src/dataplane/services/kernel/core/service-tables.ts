/**
 * Writes services and their backends to the BPF maps that the eBPF load balancer follows for each new flow:
 *
 * 1. `frontends`: virtual IP or published port → service id; `allowed_ranges` instead, if only some clients may use it
 * 2. `services`: service id → round-robin cursor and slot count
 * 3. `backend_slots`: service id and slot (list index) → backend number
 * 4. `backends`: service id and backend number → IP addresses
 *
 * The programs walk the slots themselves for plain round robin, and whenever the data process is down. Otherwise they
 * pass each first packet to userspace (an upcall). See ADR 32.
 *
 * The programs read while this code writes. The kernel replaces one hash map element atomically, but has no
 * transactions across elements: https://docs.kernel.org/bpf/map_hash.html
 *
 * Invariants:
 * - An entry is written before anything that refers to it, and deleted afterwards.
 * - The maps outlive the process. Inherited entries keep serving until they are overwritten, or a `settle…` method
 *   deletes them.
 */
import { setOrDelete } from '../../../../base/collections.ts';
import { Mirror } from '../../../kernel/core/mirror.ts';
import { decode, encode, indexKey, MAPS } from '../../../kernel/wire/layout.ts';
import { BACKENDS_MAX } from '../../balance/backend-set.ts';
import type { FlowBackend, FlowService, FrontendId } from '../../offload.ts';
import { keepsBackend } from '../../policy.ts';
import { encodeRange } from '../wire/allowed-range.ts';
import type { FlowMaps } from './flow-store.ts';

/**
 * Share of the BPF maps' capacity that published ports may use. The rest is reserved for services' virtual IPs. Ports
 * that do not fit are served by the userspace proxy instead.
 */
const PUBLISHED_SHARE = 0.75;

const FRONTEND_MAPS = ['frontends', 'allowed_ranges'] as const;
type FrontendMap = (typeof FRONTEND_MAPS)[number];

/** One service on the kernel path, with a record of what has been written to the BPF maps for it. */
export class ServiceRow {
  service: FlowService;
  /** The service's backends, by the numeric id that identifies them in the BPF maps. */
  readonly backends = new Map<number, { readonly key: string; readonly backend: FlowBackend }>();
  /** Maps each backend's key in the balancer to its numeric id in the BPF maps. */
  readonly numbers = new Map<string, number>();
  /**
   * Ids of backends, such as draining ones, whose TCP connections may finish but whose UDP flows must move to another
   * backend.
   */
  readonly parked = new Set<number>();
  /**
   * The latest task with each backend id, oldest first, including removed ones. Ids derive from addresses, which a pinned
   * replica keeps. Flows that were opened before `takenOverMs` therefore belong to a task that is gone.
   */
  readonly holders = new Map<number, { readonly key: string; readonly takenOverMs?: number }>();
  /** Its keys in these two maps. */
  readonly keys: Record<FrontendMap, Buffer[]> = { frontends: [], allowed_ranges: [] };
  slots: number[] = [];
  /**
   * Whether eBPF must ask userspace to pick each backend. This and the next three fields record the balancer's state at
   * the last write of the BPF maps, so that `refresh` can tell when to rewrite them.
   */
  needsUpcall = false;
  hasAllReady = false;
  ejected = 0;
  ejections = 0;
  /** How many map entries this service counts against the quota for published ports. */
  entries = 0;

  constructor(service: FlowService) {
    this.service = service;
  }
}

export const textOfId = ({ vni, number }: FrontendId) => `${vni} ${number}`;

const itemKey = ({ vni, number }: FrontendId, item: number) =>
  encode('service_item', { vni, number, item });

/**
 * Setting this bit in the VXLAN id of a backend's map key hides ("parks") the entry, because eBPF only looks up real
 * ids, which have 24 bits.
 */
const PARKED = 1 << 24;

/**
 * Returns the map key under which a draining or unhealthy backend is hidden from eBPF, so that its UDP flows find it
 * missing and pick another backend. The entry is hidden instead of deleted so that a restarted process still knows the
 * backend, and does not reset its TCP connections.
 */
const parkedKey = ({ vni, number }: FrontendId, item: number) =>
  itemKey({ vni: vni | PARKED, number }, item);

/** Keeps the eBPF load balancer's maps in sync with the services and their balancers. */
export class ServiceTables {
  readonly #live: FlowMaps['services'];
  readonly #maps: Readonly<Record<FrontendMap | 'services' | 'backend_slots' | 'backends', Mirror>>;
  readonly #rows = new Map<string, ServiceRow>();
  readonly #withoutIpv6 = new Set<ServiceRow>();
  readonly #publishedEntriesMax: number;
  #publishedEntries = 0;

  constructor(maps: FlowMaps, frontendsMax = MAPS.frontends.entriesMax) {
    this.#publishedEntriesMax = frontendsMax * PUBLISHED_SHARE;
    this.#live = maps.services;
    this.#maps = {
      frontends: new Mirror(maps.frontends),
      allowed_ranges: new Mirror(maps.allowed_ranges),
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

  /** Whether the BPF map has the backend, even if its entry is hidden from new flows or left by a previous process. */
  hasBackend(id: FrontendId, number: number): boolean {
    return this.isInUse(id, number) || this.#maps.backends.has(parkedKey(id, number));
  }

  /** Whether the backend is visible to the eBPF programs, which look it up for new flows and for each UDP datagram. */
  isInUse(id: FrontendId, number: number): boolean {
    return this.#maps.backends.has(itemKey(id, number));
  }

  /**
   * Adds or updates a service in the BPF maps.
   * @param changed If given, only the backends with these keys have changed.
   * @returns The ids of the removed backends, including those that a new task has taken over.
   */
  set(wanted: FlowService, nowMs: number, changed?: readonly string[]): number[] {
    const known = this.get(wanted);
    const row = this.#rows.getOrInsertComputed(textOfId(wanted), () => new ServiceRow(wanted));
    const service = this.#fitting(row, wanted);
    const only =
      known?.service === service && changed && areApart(row, changed) ? changed : undefined;
    row.service = service;
    const numbers = new Set<number>();
    const updated = new Set<number>();
    const takenOver: number[] = [];
    for (const key of only ?? new Set([...service.backends.keys(), ...row.numbers.keys()])) {
      const backend = service.backends.get(key);
      for (const number of [row.numbers.get(key), backend?.number]) if (number) numbers.add(number);
      if (backend && !row.numbers.has(key) && takesOver(row, key, backend.number, nowMs))
        takenOver.push(backend.number);
      setOrDelete(row.numbers, key, backend?.number);
      if (backend === undefined || row.backends.get(backend.number)?.backend === backend) continue;
      row.backends.set(backend.number, { key, backend });
      updated.add(backend.number);
    }
    const removed = numbers
      .values()
      .filter((number) => {
        const entry = row.backends.get(number);
        return entry && service.backends.get(entry.key) !== entry.backend;
      })
      .toArray();
    for (const number of removed) row.backends.delete(number);
    this.#writeRow(row, nowMs, updated, only && numbers);
    for (const number of removed) this.#deleteBackend(row, number);
    removed.push(...takenOver);
    if (only) return removed;
    this.#writeFrontends(row, service.addresses);
    // Delete listen addresses that a previous process left for this port: the service may no longer bind to them.
    const id = encode('service_id', service);
    if (!known && service.published)
      for (const name of FRONTEND_MAPS) this.#maps[name].settle((_, value) => value.equals(id));
    return removed;
  }

  /** Deletes a service from the BPF maps. @returns The ids of its backends. */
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

  /** Rewrites a service's map entries if a backend was ejected or readmitted, or a slow start has ended. */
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

  /** Clears a backend's IPv6 address in the map, so that its IPv6 clients fall back to the proxy until `retryIpv6`. */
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

  /** Garbage-collects map entries that were inherited from a previous process and have not been rewritten since. */
  settle(): void {
    for (const map of Object.values(this.#maps)) map.settle();
  }

  /**
   * BPF maps outlive the process. Deletes the backends that a previous process left at these IP addresses, so that a
   * new task that reuses an address does not receive the old service's traffic.
   */
  settleBackends(addresses: readonly (readonly number[])[]): void {
    if (addresses.length === 0) return;
    const stale = new Set(addresses.map(String));
    this.#maps.backends.settle((_, value) => {
      const { address4, address6 } = decode('backend', value);
      return stale.has(String(address4)) || stale.has(String(address6));
    });
  }

  /**
   * Deletes the services that a previous process left in the BPF maps for these networks, unless this process has
   * written them too or they are listed in `expected`.
   * @param vnis VXLAN network ids; 0 selects the published ports.
   */
  settleNetworks(vnis: ReadonlySet<number>, expected: readonly FrontendId[] = []): void {
    const kept = new Set(expected.map(textOfId));
    this.#settleServices((id) => vnis.has(id.vni) && !this.get(id) && !kept.has(textOfId(id)));
  }

  #settleServices(isStale: (id: FrontendId) => boolean): void {
    // Tests whether a map entry belongs to a stale service. One decoder serves all maps, because the values of
    // the frontends and the keys of the other maps all begin with a `service_id`.
    const isOfStale = (bytes: Buffer) => {
      const { vni, number } = decode('service_id', bytes);
      return isStale({ vni: vni & ~PARKED, number });
    };
    const { frontends, allowed_ranges, ...others } = this.#maps;
    for (const map of [frontends, allowed_ranges]) map.settle((_, value) => isOfStale(value));
    for (const map of Object.values(others)) map.settle(isOfStale);
  }

  /**
   * Charges a published port against its quota of BPF map entries, and returns the service to write. If it does not
   * fit, returns a copy without addresses and backends, which leaves its traffic to the userspace proxy.
   */
  #fitting(row: ServiceRow, service: FlowService): FlowService {
    if (service.published === undefined) return service;
    const others = this.#publishedEntries - row.entries;
    const entries =
      service.backends.size + service.addresses.length * (service.published.allowFrom?.length ?? 1);
    const fits = others + entries <= this.#publishedEntriesMax;
    row.entries = fits ? entries : 0;
    this.#publishedEntries = others + row.entries;
    return fits ? service : { ...service, addresses: [], backends: new Map() };
  }

  /**
   * Writes a service's backends and its round-robin list to the BPF maps. New backends are written before the list, and
   * departing ones are hidden from eBPF only after it, so that the list never refers to a missing backend.
   *
   * @param updated Backends whose data has changed, and must be rewritten in any case.
   * @param changed If given, no other backends have changed.
   */
  #writeRow(
    row: ServiceRow,
    nowMs: number,
    updated: ReadonlySet<number>,
    changed?: ReadonlySet<number>,
  ): void {
    const { balancer } = row.service;
    // A draining or unhealthy backend keeps its UDP flows only while there is no healthy one, so a change to one
    // backend can affect the others. That cannot happen if there are ready backends, all eligible for traffic, both
    // before and after the change. In that case only the changed backends need rechecking.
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
    const { port = 0, protocol = 0, allowFrom } = published ?? {};
    const wanted: ServiceRow['keys'] = {
      frontends: (allowFrom ? [] : addresses).map((address) =>
        encode('frontend', { vni, address, port, protocol }),
      ),
      allowed_ranges: addresses.flatMap((address) =>
        (allowFrom ?? []).map((range) => encodeRange(address, port, range)),
      ),
    };
    const id = encode('service_id', row.service);
    for (const name of FRONTEND_MAPS)
      for (const key of wanted[name]) this.#maps[name].write(key, id);
    for (const name of FRONTEND_MAPS) {
      const kept = new Set(wanted[name].map((key) => key.toString('latin1')));
      for (const old of row.keys[name])
        if (!kept.has(old.toString('latin1'))) this.#maps[name].write(old, undefined);
      row.keys[name] = wanted[name];
    }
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
    // eBPF reads concurrently: write new list entries before the length, and delete surplus ones after it.
    for (let at = 0; at < slots.length; at++)
      if (before[at] !== slots[at])
        this.#maps.backend_slots.write(itemKey(service, at), indexKey(slots[at] as number));
    // With no backends, delete the service's map entry if this process wrote it. An entry left by the process before a
    // restart is not deleted here, so it keeps serving traffic while we learn the backends.
    if (slots.length === 0 && !balancer.servesOnlyMembers)
      this.#maps.services.write(key, undefined);
    else this.#writeService(row, key, before.length === 0);
    for (let at = slots.length; at < before.length; at++)
      this.#maps.backend_slots.write(itemKey(service, at), undefined);
  }

  /** Writes the service's map entry, preserving the round-robin cursor that the eBPF programs advance. */
  #writeService({ service, slots, needsUpcall }: ServiceRow, key: Buffer, isNew: boolean): void {
    // A service that serves only its cluster's members has one empty slot. Userspace chooses a backend for members,
    // and the programs decline all other flows because they find none.
    const fields = {
      slot_count: Math.max(1, slots.length),
      target_port: service.published?.targetPort ?? 0,
      needs_upcall: Number(needsUpcall || slots.length === 0),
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

/** Records a VIP's new backend in `holders`. @returns Whether its id was that of a task that is gone. */
function takesOver(
  { service, holders }: ServiceRow,
  key: string,
  number: number,
  nowMs: number,
): boolean {
  const former = holders.get(number)?.key;
  if (service.published !== undefined || former === key) return false;
  const isSuccessor = former !== undefined && !service.backends.has(former);
  holders.delete(number);
  holders.set(number, { key, ...(isSuccessor && { takenOverMs: nowMs }) });
  if (holders.size > BACKENDS_MAX) holders.delete(holders.keys().next().value as number);
  return isSuccessor;
}

/** Builds the round-robin list of backend ids. Backends keep their positions where possible, to minimize map writes. */
function arranged({ service: { balancer, backends }, slots: before }: ServiceRow): number[] {
  const wanted = new Set(balancer.candidates().flatMap((key) => backends.get(key)?.number ?? []));
  const kept = Array.from({ length: wanted.size }, (_, at) =>
    wanted.delete(before[at] ?? 0) ? before[at] : undefined,
  );
  const rest = wanted.values();
  return kept.map((number) => number ?? (rest.next().value as number));
}

/**
 * Returns the round-robin list with each backend in `changed` added if it is ready, or removed if not. This shortcut
 * requires that the old list held all ready backends, and that no other backend has changed.
 */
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
 * Whether all backend ids are unique before and after a change, as an incremental update requires. Ids derive from IP
 * addresses, so they collide when a task on a failed node is still listed and its address is given to a new task.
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
