/**
 * The load balancer for one published port or virtual IP on this node. The proxy, the userspace packet path and the
 * eBPF path all use this class, so that they choose backends by the same rules (ADR 19).
 *
 * A new flow gets the first available of: the client's previous backend (with affinity), a local backend (if
 * preferred), any healthy backend, a reserve (an old task kept during an update), and finally an ejected backend. The
 * configured algorithm picks among the local, healthy or ejected ones. While no backend is ready, a member of the
 * service's cluster gets a starting one.
 *
 * Choices run on the packet path and must not allocate. Per-backend state is therefore in typed arrays, indexed by a
 * "slot". Callers hold a "ticket": a numeric handle that becomes invalid when its backend is removed.
 *
 * Invariants:
 * - Each ticket from `choose` or `resume` is returned exactly once, through `ended` or `withdraw`.
 * - A backend keeps its flow count and health history when other backends change.
 * - Hash algorithms use a cluster-wide seed, so nodes with the same available backends make the same choice.
 *
 * Maglev hashing: https://research.google/pubs/pub44824/
 */
import { Prng } from '../../../base/prng.ts';
import { finishHash, hashAddress, mixHash } from '../../core/hash.ts';
import { AffinityTable } from './affinity.ts';
import {
  type BackendEntry,
  BackendSet,
  type BackendState,
  grown,
  NO_BACKEND,
  type Ticket,
  trialOf,
  withTrial,
} from './backend-set.ts';
import {
  type BalanceConfig,
  needsChoicePerFlow,
  RESPONSE_TIMEOUT_MS,
  sameBalance,
} from './config.ts';
import { maglevTable } from './maglev.ts';
import { Outliers } from './outliers.ts';
import { ResponseTimes } from './response-times.ts';

/** Smallest share of its weight that a backend gets during slow start. */
const SLOW_START_SHARE_MIN = 0.1;
/**
 * A backend that was ejected for being slow is retried early if the others have slowed down too: when the response time
 * that got it ejected is at most this multiple of the current median.
 */
const RELIEF_FACTOR = 2;
/** Time over which a backend's traffic ramps back up after an ejection (slow start). */
const READMISSION_MS = 3000;
/** Weight of the latest value in the moving average of connect times. */
const LATENCY_WEIGHT = 0.3;
/** Connect time assumed for a new backend; low, so that it is tried soon. */
const LATENCY_UNKNOWN_MS = 0.1;
/** Random picks that power-of-two-choices tries for an available backend before it falls back to a full scan. */
const DRAWS = 4;

const NONE_TRIED: readonly Ticket[] = [];

/**
 * Chooses a backend for each new flow of one service. For each handle (ticket) that `choose` returns, the caller
 * reports the flow's outcome and then calls `ended` exactly once.
 */
export class Balancer {
  /** Whether a client belongs to the service's cluster. Unset if the service can have none. */
  isMember: ((client: Int32Array) => boolean) | undefined;
  readonly #set: BackendSet;
  readonly #outliers: Outliers;
  readonly #responseTimes: ResponseTimes;
  readonly #prng: Prng;
  readonly #sharedSeed: number;
  /** Moving average of connect times; 0: unknown. */
  #latencyMs = new Float64Array(0);
  /**
   * Credit that each backend accumulates while waiting to be picked. Weighted round robin picks the backend with the
   * most. In plain round robin, a backend that is still ramping up (slow start) is skipped until its credit reaches 1.
   */
  #credit = new Float64Array(0);
  /** When each backend was last readmitted after an ejection, which starts its traffic ramp-up. */
  #readmittedMs = new Float64Array(0);
  #config: BalanceConfig;
  #needsChoicePerFlow: boolean;
  readonly #failing = new Set<string>();
  #affinity: AffinityTable | undefined;
  #maglev: Int16Array = new Int16Array(0);
  /** Round-robin position: the index of the next backend in the ready list. */
  #cursor = 0;
  #lastKey: string | undefined;
  /** When the last backend finishes its slow start. From then on, all backends have their full weight. */
  #slowUntilMs = Number.NEGATIVE_INFINITY;

  // Parameters of the `choose` call in progress, kept in fields so that it allocates nothing.
  #nowMs = 0;
  #tried: readonly Ticket[] = NONE_TRIED;
  #localOnly = false;
  #ignoreEjection = false;

  /**
   * @param nodeSeed Seeds random choices. Must be unpredictable, and differ between nodes.
   * @param sharedSeed Seeds consistent hashing. The same on all nodes, and different for each service.
   * @param onEjected Called during a backend's ejection. Must not call back into the balancer.
   */
  constructor(config: BalanceConfig, nodeSeed: number, sharedSeed: number, onEjected?: () => void) {
    this.#config = config;
    this.#needsChoicePerFlow = needsChoicePerFlow(config);
    this.#sharedSeed = sharedSeed;
    this.#set = new BackendSet(nodeSeed, sharedSeed);
    this.#outliers = new Outliers(config.outlier);
    this.#outliers.onEjected = onEjected;
    this.#responseTimes = new ResponseTimes(this.#set, this.#outliers);
    this.#prng = new Prng(nodeSeed);
    this.#affinity = config.affinityMs > 0 ? new AffinityTable(nodeSeed) : undefined;
  }

  /**
   * Backend counts. `ejected` includes those failing health checks; `refused` are those over the `BACKENDS_MAX` limit.
   */
  get counts() {
    const { size, ready, refusedCount } = this.#set;
    const ejected = this.#outliers.ejectedCount + this.#outliers.failingCount;
    return { known: size, ready: ready.length, ejected, refused: refusedCount };
  }

  get ejectionsTotal(): number {
    return this.#outliers.ejectionsTotal;
  }

  configure(config: BalanceConfig): void {
    if (sameBalance(config, this.#config)) return;
    const hadAffinity = this.#config.affinityMs > 0;
    this.#config = config;
    this.#needsChoicePerFlow = needsChoicePerFlow(config);
    this.#outliers.config = config.outlier;
    this.#setFailing();
    this.#credit.fill(0);
    if (config.affinityMs === 0) this.#affinity = undefined;
    else if (!hadAffinity) this.#affinity = new AffinityTable(this.#sharedSeed);
    this.#rebuild();
  }

  /** Replaces the backends. Round robin continues after the last chosen one. */
  replace(entries: readonly BackendEntry[], nowMs: number): void {
    const wanted = new Set(entries.map(({ key }) => key));
    this.#failing.clear();
    this.change(
      [...this.#set.keys()].filter((key) => !wanted.has(key)),
      entries,
      nowMs,
    );
  }

  /** Removes and sets some backends. Unlike with `replace`, the others stay. */
  change(removed: readonly string[], entries: readonly BackendEntry[], nowMs: number): void {
    const capacity = this.#set.reserve(entries.length);
    this.#outliers.reserve(capacity);
    this.#responseTimes.reserve(capacity);
    this.#latencyMs = grown(this.#latencyMs, capacity);
    this.#credit = grown(this.#credit, capacity);
    this.#readmittedMs = grown(this.#readmittedMs, capacity);
    this.#set.change(removed, entries, nowMs, (slot) => {
      this.#outliers.forget(slot);
      this.#responseTimes.forget(slot);
      this.#latencyMs[slot] = 0;
      this.#credit[slot] = 0;
      this.#readmittedMs[slot] = Number.NEGATIVE_INFINITY;
    });
    for (const key of removed) this.#failing.delete(key);
    for (const { key, isFailing } of entries)
      if (isFailing === true) this.#failing.add(key);
      else this.#failing.delete(key);
    this.#setFailing();
    this.#rebuild();
  }

  /**
   * The number of backends that a connection attempt can try: the ready ones, plus old tasks kept as fallbacks in an
   * update.
   */
  get usableCount(): number {
    return this.#set.ready.length + this.#set.reserves.size;
  }

  get hasReady(): boolean {
    return this.#set.ready.length > 0;
  }

  /** Whether members of the service's cluster would get a starting backend, while other clients get none. */
  get servesOnlyMembers(): boolean {
    return this.isMember !== undefined && this.usableCount === 0 && this.#set.starting.size > 0;
  }

  /** Whether at least one ready backend is neither ejected nor failing its health check. */
  get hasHealthy(): boolean {
    return this.#set.ready.length > this.#outliers.ejectedCount + this.#outliers.failingCount;
  }

  /** Returns whether the backend is excluded from load balancing because its periodic health check is failing. */
  isFailing(ticket: Ticket): boolean {
    return this.#failing.size > 0 && this.#outliers.isFailing(this.#set.slotOf(ticket));
  }

  /** Returns a backend's handle without counting a flow to it, or `NO_BACKEND` if the key is unknown. */
  findTicket(key: string): Ticket {
    return this.#set.ticketOfKey(key);
  }

  keyOf(ticket: Ticket): string | undefined {
    return this.#set.keyOf(ticket);
  }

  /** The backend's lifecycle state, such as ready or draining, or `undefined` if it was removed. */
  stateOf(ticket: Ticket): BackendState | undefined {
    return this.#set.stateOf(ticket);
  }

  isEjected(key: string): boolean {
    const slot = this.#set.slotOf(this.#set.ticketOfKey(key));
    return slot !== -1 && this.#outliers.isEjected(slot);
  }

  activeOf(key: string): number {
    const slot = this.#set.slotOf(this.#set.ticketOfKey(key));
    return slot === -1 ? 0 : (this.#set.active[slot] as number);
  }

  /**
   * Chooses the backend of a new flow.
   *
   * @param client The client's address as four words.
   * @param ports Client and service port; with `maglev`, flows of one client are spread by them.
   * @param tried Backends that have failed for this flow.
   * @returns `NO_BACKEND` if none is left.
   */
  choose(
    client: Int32Array,
    ports: number,
    nowMs: number,
    tried: readonly Ticket[] = NONE_TRIED,
  ): Ticket {
    this.#nowMs = nowMs;
    this.#tried = tried;
    let slot = this.#byAffinity(client);
    if (slot === -1) slot = this.#byPreference(client, ports);
    this.#tried = NONE_TRIED;
    if (slot === -1) return NO_BACKEND;
    const ticket = this.#count(slot);
    this.#affinity?.set(client, ticket, nowMs, this.#config.affinityMs);
    return ticket;
  }

  /**
   * Registers a flow whose backend was chosen elsewhere, for example by the process before an upgrade. Adds it to the
   * backend's open flows, even if the backend is draining, and returns the backend's handle.
   */
  resume(key: string): Ticket {
    const slot = this.#set.slotOf(this.#set.ticketOfKey(key));
    return slot === -1 ? NO_BACKEND : this.#count(slot);
  }

  /**
   * Keys of the backends eligible for new flows: healthy local ones if preferred, else healthy ones, else all ready
   * ones.
   */
  candidates(): string[] {
    const { ready, isLocal } = this.#set;
    const healthy = ready.filter((slot) => !this.#outliers.isEjected(slot));
    const local = healthy.filter((slot) => this.#config.preferLocal && isLocal[slot] === 1);
    const slots = [local, healthy].find(({ length }) => length > 0) ?? ready;
    return Array.from(slots, (slot) => this.keyOf(this.#set.ticketOf(slot)) as string);
  }

  /** Whether every ready backend is eligible for new flows: none is ejected, and local ones are not preferred. */
  get usesAllReady(): boolean {
    return !this.#config.preferLocal && this.counts.ejected === 0;
  }

  isReady(key: string): boolean {
    return this.stateOf(this.#set.ticketOfKey(key)) === 'ready';
  }

  /** Whether selection is currently plain round robin, which the eBPF programs can do without this balancer. */
  isRoundRobin(nowMs: number): boolean {
    return this.#config.method === 'rr' && this.isPredictable(nowMs);
  }

  /**
   * Whether backends can be chosen in advance for future flows, because the choice depends on neither the client, the
   * time nor the outcome of other flows. The caller must undo unused choices with `withdraw`.
   */
  isPredictable(nowMs: number): boolean {
    return (
      !this.#needsChoicePerFlow &&
      this.#outliers.ejectedCount === 0 &&
      this.#outliers.failingCount < Math.max(1, this.#set.ready.length) &&
      nowMs >= this.#slowUntilMs
    );
  }

  /** Undoes a choice that was made in advance and not used, and rewinds the round robin. Undo the newest first. */
  withdraw(ticket: Ticket): void {
    this.ended(ticket);
    const slot = this.#set.slotOf(ticket);
    const { ready, weight, isLocal } = this.#set;
    const at = ready.indexOf(slot);
    if (at === -1) return;
    if (this.#config.method === 'rr') {
      this.#advanceAfter((at + ready.length - 1) % ready.length);
      return;
    }
    const wasLocalOnly = this.#config.preferLocal && isLocal[slot] === 1;
    let total = 0;
    for (const other of ready) {
      // A weighted round-robin pick adds each eligible backend's weight to its credit, and this loop reverses that.
      // Skip the backends that were not eligible, since they gained nothing.
      if (this.#outliers.isFailing(other) || (wasLocalOnly && isLocal[other] !== 1)) continue;
      const own = weight[other] as number;
      total += own;
      this.#credit[other] = (this.#credit[other] as number) - own;
    }
    this.#credit[slot] = (this.#credit[slot] as number) + total;
  }

  /**
   * Reports that the backend responded, or closed the flow normally.
   *
   * @param waitedMs Time since the client's request; absent if there was none.
   * @param port Port of the service, if it has several.
   */
  succeeded(ticket: Ticket, nowMs: number, waitedMs?: number, port = 0): void {
    const slot = this.#set.slotOf(ticket);
    if (slot === -1) return;
    if (waitedMs !== undefined && this.#handleResponseTime(slot, waitedMs, nowMs)) return;
    if (this.#outliers.succeeded(slot, trialOf(ticket), nowMs - (waitedMs ?? 0), port))
      this.#readmit(slot, nowMs);
  }

  /** Reports a response timeout (`RESPONSE_TIMEOUT_MS`). Only counts against the backend if others respond. */
  timedOut(ticket: Ticket, nowMs: number, port = 0): void {
    const slot = this.#set.slotOf(ticket);
    if (slot === -1 || this.#handleResponseTime(slot, RESPONSE_TIMEOUT_MS, nowMs)) return;
    if (this.#outliers.timedOutLikeOthers(slot, trialOf(ticket), port)) this.#readmit(slot, nowMs);
    else if (!this.#areTimeoutsUsual(nowMs))
      this.#outliers.timedOut(slot, this.#set.ready.length, nowMs, port);
  }

  /** Reports that the backend accepted the flow. */
  connected(ticket: Ticket, latencyMs: number): void {
    const slot = this.#set.slotOf(ticket);
    if (slot === -1) return;
    const average = this.#latencyMs[slot] as number;
    this.#latencyMs[slot] =
      average === 0 ? latencyMs : average + (latencyMs - average) * LATENCY_WEIGHT;
  }

  /** Reports that the backend refused the flow, did not accept it in time, or reset it. */
  failed(ticket: Ticket, nowMs: number): void {
    const slot = this.#set.slotOf(ticket);
    if (slot !== -1) this.#outliers.failed(slot, this.#set.ready.length, nowMs);
  }

  /** Reports the end of the flow. */
  ended(ticket: Ticket): void {
    const slot = this.#set.slotOf(ticket);
    if (slot === -1) return;
    this.#outliers.ended(slot, trialOf(ticket));
    this.#set.active[slot] = Math.max(0, (this.#set.active[slot] as number) - 1);
  }

  /**
   * Call when a fault injection test ends, so that backends are not penalized for it. Clears their ejections, failure
   * counts and response times, except for backends that were already ejected when the test began at `sinceMs`.
   */
  forgetFault(sinceMs: number): void {
    for (const key of this.#set.keys()) {
      const slot = this.#set.slotOf(this.#set.ticketOfKey(key));
      if (slot === -1 || this.#outliers.isEjectedSince(slot, sinceMs)) continue;
      this.#outliers.forget(slot);
      this.#responseTimes.forget(slot);
      this.#latencyMs[slot] = 0;
    }
  }

  #count(slot: number): Ticket {
    this.#set.active[slot] = (this.#set.active[slot] as number) + 1;
    return withTrial(this.#set.ticketOf(slot), this.#outliers.chosen(slot));
  }

  #areTimeoutsUsual(nowMs: number): boolean {
    const { slowFactor } = this.#config.outlier;
    if (slowFactor === 0) return false;
    const times = this.#responseTimes;
    // Refresh the cached statistics before blaming this backend: the others may have just timed out too.
    if (!times.areTimeoutsUsual) times.update(slowFactor, nowMs, 0);
    return times.areTimeoutsUsual;
  }

  /**
   * Records a backend's response time, and ejects the backend if it is far slower than the others, unless too many are
   * ejected already.
   * @returns Whether the backend is far slower than the others, even if it was not ejected.
   */
  #handleResponseTime(slot: number, waitedMs: number, nowMs: number): boolean {
    const { slowFactor } = this.#config.outlier;
    if (slowFactor === 0) return false;
    const { ready } = this.#set;
    const times = this.#responseTimes;
    const isEjected = this.#outliers.isEjected(slot);
    if (!isEjected) times.add(slot, waitedMs, nowMs);
    if (!times.mayBeSlow(waitedMs)) return false;
    if (times.update(slowFactor, nowMs))
      this.#outliers.relieve(ready, RELIEF_FACTOR * times.usualMs, nowMs);
    const isSlow = isEjected
      ? waitedMs >= times.slowFromMs
      : this.#isSlow(slot, waitedMs, slowFactor, nowMs);
    if (!isSlow) return false;
    const slowMs = waitedMs < RESPONSE_TIMEOUT_MS ? waitedMs : Number.POSITIVE_INFINITY;
    if (this.#outliers.slow(slot, slowMs, ready.length, nowMs)) times.forget(slot);
    return true;
  }

  /**
   * Whether the backend is far slower than the others. Compares it with cached medians first, and only if it looks
   * slow, recomputes the medians and checks again.
   */
  #isSlow(slot: number, waitedMs: number, slowFactor: number, nowMs: number): boolean {
    const times = this.#responseTimes;
    if (!times.isSlow(slot, waitedMs, nowMs)) return false;
    times.update(slowFactor, nowMs, 0);
    return times.isSlow(slot, waitedMs, nowMs);
  }

  /** Ramps traffic up gradually for a backend whose ejection has ended, since full load may have caused its failure. */
  #readmit(slot: number, nowMs: number): void {
    this.#readmittedMs[slot] = nowMs;
    this.#credit[slot] = 0;
    this.#slowUntilMs = Math.max(this.#slowUntilMs, nowMs + READMISSION_MS);
  }

  /**
   * Excludes backends that fail health checks from load balancing. Only a limited share may be excluded, so they are
   * passed in a stable order: if too many fail, each call excludes the same ones.
   */
  #setFailing(): void {
    const { ready } = this.#set;
    const failing = (this.#failing.size === 0 ? [] : [...ready]).filter((slot) =>
      this.#failing.has(this.#set.keyOf(this.#set.ticketOf(slot)) ?? ''),
    );
    this.#outliers.setFailing(failing, ready.length);
  }

  #rebuild(): void {
    const { ready, readyAtMs, keyHash, weight } = this.#set;
    const after = this.#lastKey === undefined ? 0 : this.#set.positionAfter(this.#lastKey);
    this.#cursor = after < ready.length ? after : 0;
    this.#slowUntilMs = Number.NEGATIVE_INFINITY;
    for (const slot of ready)
      this.#slowUntilMs = Math.max(
        this.#slowUntilMs,
        (readyAtMs[slot] as number) + this.#config.slowStartMs,
        (this.#readmittedMs[slot] as number) + READMISSION_MS,
      );
    if (this.#config.method === 'maglev') this.#maglev = maglevTable(ready, keyHash, weight);
  }

  /** The client's previous backend, if it is available; else -1. */
  #byAffinity(client: Int32Array): number {
    if (this.#affinity === undefined) return -1;
    const slot = this.#set.slotOf(this.#affinity.get(client, this.#nowMs));
    if (slot === -1 || this.#set.stateOf(this.#set.ticketOf(slot)) !== 'ready') return -1;
    this.#localOnly = false;
    this.#ignoreEjection = false;
    return this.#isOpen(slot) ? slot : -1;
  }

  /**
   * Tries local backends (if preferred), then all healthy ones, then old tasks kept as fallbacks, then ejected ones.
   */
  #byPreference(client: Int32Array, ports: number): number {
    this.#ignoreEjection = false;
    if (this.#config.preferLocal) {
      this.#localOnly = true;
      const slot = this.#byMethod(client, ports);
      if (slot !== -1) return slot;
    }
    this.#localOnly = false;
    const slot = this.#byMethod(client, ports);
    if (slot !== -1) return slot;
    for (const reserve of this.#set.reserves) if (this.#isOpen(reserve)) return reserve;
    this.#ignoreEjection = true;
    if (this.servesOnlyMembers && this.isMember?.(client))
      for (const starting of this.#set.starting) if (this.#isOpen(starting)) return starting;
    return this.#byMethod(client, ports);
  }

  #byMethod(client: Int32Array, ports: number): number {
    if (this.#set.ready.length === 0) return -1;
    // With session affinity, hash the client's address, so that all nodes agree without sharing their affinity tables.
    if (this.#affinity !== undefined) return this.#byRendezvous(client);
    switch (this.#config.method) {
      case 'rr':
        return this.#roundRobin();
      case 'wrr':
        return this.#weightedRoundRobin();
      case 'lc':
        return this.#leastLoaded(false);
      case 'p2c':
        return this.#powerOfTwo(false);
      case 'latency':
        return this.#powerOfTwo(true);
      case 'sh':
        return this.#byRendezvous(client);
      case 'maglev':
        return this.#byMaglev(client, ports);
    }
  }

  #isOpen(slot: number): boolean {
    if (!this.#ignoreEjection && !this.#outliers.isOpen(slot, this.#nowMs)) return false;
    if (this.#localOnly) {
      const { overflowAt } = this.#config;
      if (this.#set.isLocal[slot] !== 1) return false;
      if (overflowAt > 0 && (this.#set.active[slot] as number) >= overflowAt) return false;
    }
    for (let at = 0; at < this.#tried.length; at++)
      if (this.#set.slotOf(this.#tried[at] as Ticket) === slot) return false;
    return true;
  }

  /**
   * Picks the next available backend in rotation. A backend that is still ramping up (slow start) skips some of its
   * turns.
   */
  #roundRobin(): number {
    const { ready } = this.#set;
    const isSlow = this.#nowMs < this.#slowUntilMs;
    const full = isSlow ? this.#shareMax() : 1;
    const steps = isSlow ? ready.length * Math.ceil(1 / SLOW_START_SHARE_MIN + 1) : ready.length;
    for (let step = 0; step < steps; step++) {
      const at = (this.#cursor + step) % ready.length;
      const slot = ready[at] as number;
      if (!this.#isOpen(slot)) continue;
      if (isSlow && !this.#addCredit(slot, this.#share(slot) / full)) continue;
      this.#advanceAfter(at);
      return slot;
    }
    return -1;
  }

  /**
   * Throttles a backend that is ramping up: each round-robin turn earns it `share` (at most 1) of credit, and a pick
   * costs 1.
   * @returns Whether the backend had enough credit to be picked now.
   */
  #addCredit(slot: number, share: number): boolean {
    const credit = (this.#credit[slot] as number) + share;
    const isEnough = credit >= 1 - 1e-9;
    this.#credit[slot] = isEnough ? credit - 1 : credit;
    return isEnough;
  }

  /**
   * Smooth weighted round robin, as in nginx: a heavy backend's picks are interleaved with the others, not consecutive.
   */
  #weightedRoundRobin(): number {
    const { ready, weight } = this.#set;
    let total = 0;
    let best = -1;
    for (let at = 0; at < ready.length; at++) {
      const slot = ready[at] as number;
      if (!this.#isOpen(slot)) continue;
      const own = (weight[slot] as number) * this.#share(slot);
      total += own;
      this.#credit[slot] = (this.#credit[slot] as number) + own;
      if (best === -1 || (this.#credit[slot] as number) > (this.#credit[best] as number))
        best = slot;
    }
    if (best !== -1) this.#credit[best] = (this.#credit[best] as number) - total;
    return best;
  }

  /** Picks the backend with the lowest weighted load, and breaks ties by round robin. */
  #leastLoaded(byLatency: boolean): number {
    const { ready } = this.#set;
    let best = -1;
    let bestAt = -1;
    let bestLoad = Number.POSITIVE_INFINITY;
    for (let step = 0; step < ready.length; step++) {
      const at = (this.#cursor + step) % ready.length;
      const slot = ready[at] as number;
      if (!this.#isOpen(slot)) continue;
      const load = this.#load(slot, byLatency);
      if (load >= bestLoad) continue;
      best = slot;
      bestAt = at;
      bestLoad = load;
    }
    if (best !== -1) this.#advanceAfter(bestAt);
    return best;
  }

  /**
   * Picks the less loaded of two random backends (power of two choices). Always picking the least loaded of all would
   * make every node send its new flows to the same backend.
   */
  #powerOfTwo(byLatency: boolean): number {
    const first = this.#draw(-1);
    const second = first === -1 ? -1 : this.#draw(first);
    if (first === -1 || second === -1) return this.#leastLoaded(byLatency);
    return this.#load(second, byLatency) < this.#load(first, byLatency) ? second : first;
  }

  #draw(other: number): number {
    const { ready } = this.#set;
    for (let draw = 0; draw < DRAWS; draw++) {
      const slot = ready[this.#prng.nextBelow(ready.length)] as number;
      if (slot !== other && this.#isOpen(slot)) return slot;
    }
    return -1;
  }

  /**
   * Weighted rendezvous hashing of the client address: adding or removing a backend moves only that backend's clients.
   */
  #byRendezvous(client: Int32Array): number {
    const { ready, weight, keyHash } = this.#set;
    const hash = hashAddress(client, this.#sharedSeed);
    let best = -1;
    let bestScore = Number.POSITIVE_INFINITY;
    for (let at = 0; at < ready.length; at++) {
      const slot = ready[at] as number;
      if (!this.#isOpen(slot)) continue;
      const drawn = (finishHash(mixHash(hash, keyHash[slot] as number)) >>> 0) + 1;
      const score = -Math.log(drawn / 0x1_0000_0001) / (weight[slot] as number);
      if (score >= bestScore) continue;
      best = slot;
      bestScore = score;
    }
    return best;
  }

  #byMaglev(client: Int32Array, ports: number): number {
    const table = this.#maglev;
    const hash = mixHash(hashAddress(client, this.#sharedSeed), ports);
    const home = (finishHash(hash) >>> 0) % table.length;
    for (let step = 0; step < table.length; step++) {
      const slot = table[(home + step) % table.length] as number;
      if (this.#isOpen(slot)) return slot;
    }
    return -1;
  }

  #load(slot: number, byLatency: boolean): number {
    const flows = (this.#set.active[slot] as number) + 1;
    const load = flows / ((this.#set.weight[slot] as number) * this.#share(slot));
    return byLatency ? load * ((this.#latencyMs[slot] as number) || LATENCY_UNKNOWN_MS) : load;
  }

  /** Fraction of its weight that a backend gets: below 1 during slow start. */
  #share(slot: number): number {
    if (this.#nowMs >= this.#slowUntilMs) return 1;
    const { slowStartMs } = this.#config;
    const readyForMs = this.#nowMs - (this.#set.readyAtMs[slot] as number);
    const readmittedForMs = this.#nowMs - (this.#readmittedMs[slot] as number);
    const share = readyForMs < slowStartMs ? readyForMs / slowStartMs : 1;
    return Math.max(SLOW_START_SHARE_MIN, Math.min(share, readmittedForMs / READMISSION_MS));
  }

  #shareMax(): number {
    const { ready } = this.#set;
    let largest = SLOW_START_SHARE_MIN;
    for (let at = 0; at < ready.length; at++)
      if (this.#isOpen(ready[at] as number))
        largest = Math.max(largest, this.#share(ready[at] as number));
    return largest;
  }

  #advanceAfter(at: number): void {
    const { ready } = this.#set;
    this.#cursor = (at + 1) % ready.length;
    this.#lastKey = this.#set.keyOf(this.#set.ticketOf(ready[at] as number));
  }
}
