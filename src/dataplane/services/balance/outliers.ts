/**
 * Outlier detection (passive health checking): temporarily ejects backends whose real flows fail or are slow.
 *
 * A task can be running and still not serve. After enough consecutive failures it gets no new flows for a while. It
 * then goes on probation, with one trial flow at a time. Three successes readmit it, and a failure ejects it again for
 * twice as long.
 *
 * Ejection must not turn a partial failure into an outage, so:
 * - No backend is ejected once ejected and health-check-failing backends reach a share of all, the "ceiling".
 * - A response timeout counts only if another backend responds on the same port. Some protocols never respond.
 * - Slow backends are ejected one at a time, and get only half of the ceiling.
 *
 * Each node decides from its own flows (ADR 19). Envoy has a similar mechanism:
 * https://www.envoyproxy.io/docs/envoy/latest/intro/arch_overview/upstream/outlier
 */
import { backoffMs } from '../../../base/backoff.ts';
import { grown, TRIAL_MAX } from './backend-set.ts';
import { EJECTION_MS_MAX, type OutlierConfig, RESPONSE_TIMEOUT_MS } from './config.ts';

/**
 * Only a limited number of backends may be ejected at a time. Backends that are slow but still working may use this
 * fraction of that limit, or one place if the fraction rounds to zero.
 */
const SLOW_CEILING = 0.5;
/** Minimum interval between ejections of slow backends, in which the others take over the load. */
const SLOW_EJECTION_INTERVAL_MS = 1000;
/** Consecutive successful trial flows that an ejected backend needs to be readmitted. */
const PROBATION_FLOWS = 3;

/** Tracks failures and ejections for one service's backends. Each array has one element per backend. */
export class Outliers {
  config: OutlierConfig;
  /** Number of consecutive failed flows, per backend. */
  #failures = new Int32Array(0);
  /** Consecutive ejections per backend. Each doubles the duration of the next. */
  #ejections = new Int32Array(0);
  /**
   * When each backend's ejection expires; 0 if not ejected. Once expired, it gets trial flows until it is readmitted.
   */
  #ejectedUntilMs = new Float64Array(0);
  #ejectedAtMs = new Float64Array(0);
  /**
   * When each backend was first ejected. Unlike `#ejectedAtMs`, it is not updated when a failed retry ejects it again.
   */
  #firstEjectedAtMs = new Float64Array(0);
  /** Per backend, 1 while it is ejected and is serving a trial flow, which tests whether it has recovered. */
  #isOnTrial = new Uint8Array(0);
  /**
   * An ejected backend is tested with one real flow at a time, a trial. This numbers each backend's latest trial,
   * wrapping at `TRIAL_MAX`. Flows report their result with that number, so a late result cannot decide a newer trial.
   */
  #trial = new Uint8Array(0);
  /** Successful trial flows per backend since its last ejection. */
  #passed = new Uint8Array(0);
  /** Response time that the backend was ejected for; 0 if it was ejected for failures. */
  #slowMs = new Float64Array(0);
  /**
   * A slow backend may be retried before its ejection expires. This keeps the original expiry time, so that the
   * ejection can resume until then if the retry fails; otherwise 0.
   */
  #relievedMs = new Float64Array(0);
  /** 1 if excluded because its active health checks fail. */
  #isFailing = new Uint8Array(0);
  /** Number of backends that are excluded because their active health checks fail. */
  failingCount = 0;
  /**
   * Number of backends that were ejected for failed or slow flows, and are not yet readmitted. Backends excluded by
   * health checks are counted separately, in `failingCount`.
   */
  ejectedCount = 0;
  #slowEjectedMs = Number.NEGATIVE_INFINITY;
  readonly #responses = new LastResponses();
  ejectionsTotal = 0;
  onEjected: (() => void) | undefined;

  constructor(config: OutlierConfig) {
    this.config = config;
  }

  reserve(capacity: number): void {
    this.#failures = grown(this.#failures, capacity);
    this.#ejections = grown(this.#ejections, capacity);
    this.#ejectedUntilMs = grown(this.#ejectedUntilMs, capacity);
    this.#ejectedAtMs = grown(this.#ejectedAtMs, capacity);
    this.#firstEjectedAtMs = grown(this.#firstEjectedAtMs, capacity);
    this.#isOnTrial = grown(this.#isOnTrial, capacity);
    this.#trial = grown(this.#trial, capacity);
    this.#passed = grown(this.#passed, capacity);
    this.#slowMs = grown(this.#slowMs, capacity);
    this.#relievedMs = grown(this.#relievedMs, capacity);
    this.#isFailing = grown(this.#isFailing, capacity);
  }

  isEjected(slot: number): boolean {
    return this.#ejectedUntilMs[slot] !== 0 || this.isFailing(slot);
  }

  /** Whether the backend was ejected before `atMs`, and has not been readmitted since. */
  isEjectedSince(slot: number, atMs: number): boolean {
    return this.#ejectedUntilMs[slot] !== 0 && (this.#firstEjectedAtMs[slot] as number) < atMs;
  }

  isFailing(slot: number): boolean {
    return this.#isFailing[slot] === 1;
  }

  /**
   * Excludes the backends whose periodic health checks fail, up to the limit on excluded backends. This replaces any
   * ejection that they got for failed client flows.
   * @param slots Indexes of the failing backends. If they exceed the limit, those listed first are excluded.
   */
  setFailing(slots: readonly number[], readyCount: number): void {
    for (const slot of slots) if (this.#ejectedUntilMs[slot] !== 0) this.forget(slot);
    const countMax = Math.floor(readyCount * this.config.ceiling) - this.ejectedCount;
    this.#isFailing.fill(0);
    this.failingCount = Math.max(0, Math.min(slots.length, countMax));
    for (const slot of slots.slice(0, this.failingCount)) this.#isFailing[slot] = 1;
  }

  /** Whether the backend may get a new flow. Once its ejection has expired, it gets one trial flow at a time. */
  isOpen(slot: number, nowMs: number): boolean {
    if (this.isFailing(slot)) return false;
    const untilMs = this.#ejectedUntilMs[slot] as number;
    return untilMs === 0 || (untilMs <= nowMs && this.#isOnTrial[slot] === 0);
  }

  /**
   * Call when a backend is picked for a new flow. If the backend is ejected, the flow becomes a trial of whether it has
   * recovered, or joins the trial that is already running.
   * @returns The trial's number, to pass back with the flow's result; 0 if the backend is not ejected.
   */
  chosen(slot: number): number {
    if (this.#ejectedUntilMs[slot] === 0) return 0;
    if (this.#isOnTrial[slot] === 0)
      this.#trial[slot] = ((this.#trial[slot] as number) % TRIAL_MAX) + 1;
    this.#isOnTrial[slot] = 1;
    return this.#trial[slot] as number;
  }

  /**
   * Records a successful response, which resets the backend's failure count.
   * @param trial What `chosen` returned for the flow.
   * @param requestMs When the client sent its request.
   * @param port The service port that responded.
   * @returns Whether this readmits an ejected backend.
   */
  succeeded(slot: number, trial: number, requestMs: number, port: number): boolean {
    this.#responses.add(port, slot, requestMs);
    this.#failures[slot] = 0;
    return this.#pass(slot, trial);
  }

  #pass(slot: number, trial: number): boolean {
    // Only a trial flow counts towards readmission, not a late response to a flow from before the ejection.
    if (this.#isOnTrial[slot] === 0 || this.#trial[slot] !== trial) return false;
    this.#isOnTrial[slot] = 0;
    this.#passed[slot] = (this.#passed[slot] as number) + 1;
    if ((this.#passed[slot] as number) < PROBATION_FLOWS) return false;
    this.forget(slot);
    return true;
  }

  /**
   * Records that a backend did not respond in time. Some services never send responses, so this counts as a failure
   * only if another backend has responded to a request made within the last `RESPONSE_TIMEOUT_MS`.
   */
  timedOut(slot: number, readyCount: number, nowMs: number, port: number): void {
    if (nowMs - this.#responses.ofOthersMs(port, slot) <= RESPONSE_TIMEOUT_MS)
      this.failed(slot, readyCount, nowMs);
  }

  /**
   * Handles the timeout of a flow that tests whether an ejected backend has recovered. If no other backend has
   * responded since the ejection either, this one is no worse than the rest, so the test counts as passed.
   * @returns Whether the backend is now readmitted.
   */
  timedOutLikeOthers(slot: number, trial: number, port: number): boolean {
    if (this.#responses.ofOthersMs(port, slot) >= (this.#ejectedAtMs[slot] as number)) return false;
    return this.#pass(slot, trial);
  }

  /**
   * Call when a flow ends. An ejected backend gets one test flow (trial) at a time, so if this was it, allow the next.
   */
  ended(slot: number, trial: number): void {
    if (this.#trial[slot] === trial) this.#isOnTrial[slot] = 0;
  }

  /**
   * Records a failed flow, and ejects the backend at the failure threshold or after a failed trial.
   * @param readyCount Number of ready backends, including ejected ones.
   */
  failed(slot: number, readyCount: number, nowMs: number): void {
    if (this.isFailing(slot)) return;
    this.#failures[slot] = (this.#failures[slot] as number) + 1;
    const untilMs = this.#ejectedUntilMs[slot] as number;
    if (untilMs > nowMs) return;
    const { failures } = this.config;
    if (untilMs === 0 && (failures === 0 || (this.#failures[slot] as number) < failures)) return;
    this.#eject(slot, readyCount, nowMs);
  }

  /**
   * Called for a backend that responds far more slowly than others.
   *
   * @returns Whether it was ejected.
   */
  slow(slot: number, waitedMs: number, readyCount: number, nowMs: number): boolean {
    if (this.isFailing(slot) || (this.#ejectedUntilMs[slot] as number) > nowMs) return false;
    if (this.#ejectedUntilMs[slot] === 0) {
      const countMax = Math.max(1, Math.floor(readyCount * this.config.ceiling * SLOW_CEILING));
      if (this.ejectedCount + this.failingCount >= countMax) return false;
      if (nowMs - this.#slowEjectedMs < SLOW_EJECTION_INTERVAL_MS) return false;
    }
    if (!this.#eject(slot, readyCount, nowMs)) return false;
    this.#slowEjectedMs = nowMs;
    this.#slowMs[slot] = waitedMs;
    return true;
  }

  /**
   * Ends the ejection of slow backends early if the remaining backends have become about as slow, perhaps from taking
   * over their load. Happens at most once per ejection.
   * @param usualMs The highest response time that now counts as normal. Backends that were slower stay ejected.
   */
  relieve(slots: Int32Array, usualMs: number, nowMs: number): void {
    for (let at = 0; this.ejectedCount > 0 && at < slots.length; at++) {
      const slot = slots[at] as number;
      const slowMs = this.#slowMs[slot] as number;
      if (slowMs === 0 || slowMs > usualMs) continue;
      const untilMs = this.#ejectedUntilMs[slot] as number;
      if (untilMs <= nowMs) continue;
      this.#slowMs[slot] = 0;
      this.#relievedMs[slot] = untilMs;
      this.#ejectedUntilMs[slot] = nowMs;
    }
  }

  /**
   * Takes a backend out of load balancing, for twice as long with each consecutive ejection.
   * @returns False if no new ejection began: either too many backends are ejected already, or this one was retried
   * ahead of time and now serves the rest of its previous ejection.
   */
  #eject(slot: number, readyCount: number, nowMs: number): boolean {
    if (this.#ejectedUntilMs[slot] === 0) {
      const excluded = this.ejectedCount + this.failingCount;
      if (excluded + 1 > Math.floor(readyCount * this.config.ceiling)) return false;
      this.ejectedCount += 1;
      this.#firstEjectedAtMs[slot] = nowMs;
      this.onEjected?.();
    }
    this.#isOnTrial[slot] = 0;
    this.#passed[slot] = 0;
    this.#slowMs[slot] = 0;
    this.#failures[slot] = 0;
    this.#ejectedAtMs[slot] = nowMs;
    const relievedMs = this.#relievedMs[slot] as number;
    this.#relievedMs[slot] = 0;
    if (relievedMs > nowMs) {
      this.#ejectedUntilMs[slot] = relievedMs;
      return false;
    }
    const previous = this.#ejections[slot] as number;
    const durationMs = backoffMs(this.config.ejectionMs, previous, EJECTION_MS_MAX);
    this.#ejections[slot] = previous + 1;
    this.#ejectedUntilMs[slot] = nowMs + durationMs;
    this.ejectionsTotal += 1;
    return true;
  }

  forget(slot: number): void {
    if (this.#ejectedUntilMs[slot] !== 0) this.ejectedCount -= 1;
    this.#failures[slot] = 0;
    this.#ejections[slot] = 0;
    this.#ejectedUntilMs[slot] = 0;
    this.#isOnTrial[slot] = 0;
    this.#passed[slot] = 0;
    this.#slowMs[slot] = 0;
    this.#relievedMs[slot] = 0;
  }
}

/**
 * Maximum number of a service's ports for which the time of the last response is tracked. Beyond it, a new port evicts
 * the one that has gone longest without a response.
 */
const RESPONSE_PORTS_MAX = 16;

/**
 * Answers "when did any other backend last respond?" in constant space, by keeping the last two distinct responders.
 * Tracked per port, because some ports never respond, such as a log sink's.
 */
class LastResponses {
  readonly #ports = new Int32Array(RESPONSE_PORTS_MAX).fill(-1);
  readonly #slots = new Int32Array(RESPONSE_PORTS_MAX).fill(-1);
  readonly #requestMs = new Float64Array(RESPONSE_PORTS_MAX).fill(Number.NEGATIVE_INFINITY);
  readonly #otherRequestMs = new Float64Array(RESPONSE_PORTS_MAX).fill(Number.NEGATIVE_INFINITY);

  add(port: number, slot: number, requestMs: number): void {
    let at = this.#ports.indexOf(port);
    if (at === -1) at = this.#addPort(port);
    if (slot !== this.#slots[at]) {
      this.#otherRequestMs[at] = this.#requestMs[at] as number;
      this.#slots[at] = slot;
    }
    this.#requestMs[at] = requestMs;
  }

  /** Time of the latest request on the port that a backend other than `slot` has responded to. */
  ofOthersMs(port: number, slot: number): number {
    const at = this.#ports.indexOf(port);
    if (at === -1) return Number.NEGATIVE_INFINITY;
    return (slot === this.#slots[at] ? this.#otherRequestMs[at] : this.#requestMs[at]) as number;
  }

  #addPort(port: number): number {
    let oldest = 0;
    for (let at = 1; at < RESPONSE_PORTS_MAX; at++)
      if ((this.#requestMs[at] as number) < (this.#requestMs[oldest] as number)) oldest = at;
    this.#ports[oldest] = port;
    this.#slots[oldest] = -1;
    this.#requestMs[oldest] = Number.NEGATIVE_INFINITY;
    this.#otherRequestMs[oldest] = Number.NEGATIVE_INFINITY;
    return oldest;
  }
}
