/**
 * Finds backends whose time to first byte is far above that of the service's other backends.
 *
 * A fixed threshold cannot work, because services differ and some requests, such as long polls, are slow by design. So
 * a response is "slow" if it takes a multiple of the median backend's average. A likelihood-ratio test then compares
 * two hypotheses for a backend: 90 % of its responses are slow, or the same share p as at the median backend.
 *
 * evidence = slow × ln(0.9 / p) + fast × ln(0.1 / (1 − p))
 *
 * The backend is an outlier above ln(10^8). That takes 19 slow responses in a row if p is 1/3, and 5 if p is 1 %.
 *
 * Invariants: no backend is an outlier while it is warming up, or while most backends are slow or unmeasured. Recording
 * a response is O(1); the medians are cached, and recomputed only after slow responses. See ADR 19.
 */
import { type BackendSet, grown } from './backend-set.ts';
import { RESPONSE_TIMEOUT_MS } from './config.ts';
import type { Outliers } from './outliers.ts';

/** Upper bounds of the histogram's buckets, a factor of √2 apart; the last one is the response timeout. */
const BOUNDS_MS = [100, 141, 200, 283, 400, 566, 800, RESPONSE_TIMEOUT_MS] as const;
/** Responses faster than this are never slow, however fast the other backends are. */
const SLOW_MS_MIN = BOUNDS_MS[0];
/** Number of buckets in a response time histogram: one for each upper bound in `BOUNDS_MS`, and one for timeouts. */
const BUCKETS = BOUNDS_MS.length + 1;
const TIMEOUT_BUCKET = BUCKETS - 1;

/**
 * Statistics cover the current and the previous time window. A window ends after this many responses per ready backend,
 * but lasts between `WINDOW_MS_MIN` and `WINDOW_MS_MAX`.
 */
const WINDOW_RESPONSES = 16;
const WINDOW_MS_MIN = 500;
const WINDOW_MS_MAX = 8000;
/** Minimum number of responses for a backend's measurements to be used in the medians. */
const RESPONSES_MIN = 5;
const UPDATE_MS = 20;
/**
 * A backend is ejected only if its slow requests span at least this long, so that one short pause, such as for garbage
 * collection, is tolerated.
 */
const SLOW_FOR_MS_MIN = 400;
/** New backends warm up for this long before they are evaluated. */
const WARM_UP_MS = 10_000;

/** The statistical test's model of a degraded backend: this fraction of its responses is slow. */
const SLOW_SHARE = 0.9;
/** If more than this fraction of the median backend's responses is slow, slowness is normal and nothing is ejected. */
const USUAL_SHARE_MAX = 0.6;
/**
 * If this fraction of the median backend's responses exceeds `SLOW_MS_MIN`, assume general overload and eject nothing.
 */
const DELAYED_SHARE_MAX = 0.5;
/**
 * Log-likelihood threshold: the responses must be 10^8 times likelier from a degraded backend than from a typical one.
 */
const EVIDENCE_MIN = Math.log(1e8);

type Measure = (slot: number, responses: number) => number;

/** Keeps a response time histogram per backend, and tests whether one backend is much slower than the median. */
export class ResponseTimes {
  readonly #backends: BackendSet;
  readonly #outliers: Outliers;
  // Response time histograms. Each backend has two, which alternate as the current and the previous time window.
  #buckets = new Int32Array(0);
  #sumMs = new Float64Array(0);
  /** Per backend and time window, the start time of the earliest request whose response took at least `SLOW_MS_MIN`. */
  #slowSinceMs = new Float64Array(0);
  /** Per backend, the start time of the latest request that got a fast response. */
  #lastQuickMs = new Float64Array(0);
  /** Per backend, the time window in which its histograms were last rotated. Older counts are cleared lazily. */
  #windowOf = new Int32Array(0);

  #window = 2;
  #windowStartMs = Number.NEGATIVE_INFINITY;
  #responses = 0;

  // When the cached medians over all backends (the `usual…` fields below) were last computed.
  #updatedMs = Number.NEGATIVE_INFINITY;
  #values = new Float64Array(0);
  /** Average response time of the median backend; infinite if most backends have too few responses. */
  usualMs = Number.POSITIVE_INFINITY;
  /** Response time from which a response counts as slow; infinite if most backends have too few samples. */
  slowFromMs = Number.POSITIVE_INFINITY;
  #usualSlowShare = 1;
  #usualDelayedShare = 1;
  #usualTimeoutShare = Number.POSITIVE_INFINITY;
  #usualLastQuickMs = Number.NEGATIVE_INFINITY;

  constructor(backends: BackendSet, outliers: Outliers) {
    this.#backends = backends;
    this.#outliers = outliers;
  }

  reserve(capacity: number): void {
    this.#buckets = grown(this.#buckets, capacity * 2 * BUCKETS);
    this.#sumMs = grown(this.#sumMs, capacity * 2);
    this.#slowSinceMs = grown(this.#slowSinceMs, capacity * 2);
    this.#lastQuickMs = grown(this.#lastQuickMs, capacity);
    this.#windowOf = grown(this.#windowOf, capacity);
    this.#values = grown(this.#values, capacity);
  }

  forget(slot: number): void {
    this.#windowOf[slot] = 0;
    this.#lastQuickMs[slot] = Number.NEGATIVE_INFINITY;
    this.#updatedMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns whether timeouts also occur at the median backend, as with long polls. */
  get areTimeoutsUsual(): boolean {
    return this.#usualTimeoutShare > 0 && this.#usualTimeoutShare !== Number.POSITIVE_INFINITY;
  }

  /** Records one response. @param waitedMs Time to first byte; `RESPONSE_TIMEOUT_MS` for a timeout. */
  add(slot: number, waitedMs: number, nowMs: number): void {
    this.#advanceWindow(nowMs);
    this.#advanceSlot(slot);
    const half = slot * 2 + (this.#window & 1);
    const bucket = countUpTo(waitedMs);
    const at = half * BUCKETS + bucket;
    this.#buckets[at] = (this.#buckets[at] as number) + 1;
    this.#sumMs[half] = (this.#sumMs[half] as number) + waitedMs;
    if (bucket > 0)
      this.#slowSinceMs[half] = Math.min(this.#slowSinceMs[half] as number, nowMs - waitedMs);
    if (waitedMs < this.slowFromMs)
      this.#lastQuickMs[slot] = Math.max(this.#lastQuickMs[slot] as number, nowMs - waitedMs);
    this.#responses += 1;
  }

  mayBeSlow(waitedMs: number): boolean {
    return waitedMs >= SLOW_MS_MIN;
  }

  /**
   * Recomputes the cached medians over all backends, against which each backend is compared.
   *
   * @param factor A response counts as slow from this multiple of the median backend's average response time.
   * @param ageMs Does nothing if the cache is younger than this.
   * @returns Whether the medians were recomputed, and most backends had enough samples for them.
   */
  update(factor: number, nowMs: number, ageMs = UPDATE_MS): boolean {
    if (nowMs - this.#updatedMs < ageMs) return false;
    this.#updatedMs = nowMs;
    this.#advanceWindow(nowMs);
    const median = (measure: Measure) => this.#median(nowMs, measure);
    const shareFrom = (bucket: number) =>
      median((slot, all) => this.#countFrom(bucket, slot) / all);
    const sums = this.#sumMs;
    this.usualMs = median((slot, all) => (sums[slot * 2]! + sums[slot * 2 + 1]!) / all);
    this.slowFromMs = Math.max(SLOW_MS_MIN, factor * this.usualMs);
    const slow = this.#slowBucket;
    // Estimate the median backend's share of slow responses. Adding 1 and 2 (Laplace smoothing) keeps it strictly
    // between 0 and 1, because `isSlow` divides by both the share and its complement.
    this.#usualSlowShare = median((slot, all) => (this.#countFrom(slow, slot) + 1) / (all + 2));
    this.#usualDelayedShare = shareFrom(1);
    this.#usualTimeoutShare = shareFrom(TIMEOUT_BUCKET);
    this.#usualLastQuickMs = -median((slot) => -(this.#lastQuickMs[slot] as number));
    return this.slowFromMs !== Number.POSITIVE_INFINITY;
  }

  /**
   * Whether a backend is a slow outlier, according to the medians cached by `update`.
   * @param waitedMs Its latest response time.
   */
  isSlow(slot: number, waitedMs: number, nowMs: number): boolean {
    const usual = this.#usualSlowShare;
    if (waitedMs < this.slowFromMs || usual > USUAL_SHARE_MAX) return false;
    if (this.#usualDelayedShare >= DELAYED_SHARE_MAX) return false;
    if (nowMs - (this.#backends.readyAtMs[slot] as number) < WARM_UP_MS) return false;
    const slowSinceMs = Math.min(
      this.#slowSinceMs[slot * 2] as number,
      this.#slowSinceMs[slot * 2 + 1] as number,
    );
    // Require the backend to have been slow for a minimum time while the others were responding quickly. Slowness after
    // their last quick response proves nothing: a pause of this node would delay all backends.
    const provenMs = Math.min(nowMs - waitedMs, this.#usualLastQuickMs);
    if (provenMs - slowSinceMs < SLOW_FOR_MS_MIN) return false;
    const slow = this.#countFrom(this.#slowBucket, slot);
    const quick = this.#countFrom(0, slot) - slow;
    const evidence =
      slow * Math.log(SLOW_SHARE / usual) + quick * Math.log((1 - SLOW_SHARE) / (1 - usual));
    return evidence > EVIDENCE_MIN;
  }

  /** The first bucket that contains only slow responses; `BUCKETS` if there is none. */
  get #slowBucket(): number {
    return countBelow(this.slowFromMs) + 1;
  }

  /**
   * The lower median of `measure` over the backends. Ejected, new and undersampled backends count as infinitely high.
   * Otherwise each ejection would lower the median, and make the next slowest backend an outlier.
   */
  #median(nowMs: number, measure: Measure): number {
    let known = 0;
    let unknown = 0;
    for (let at = 0; at < this.#backends.ready.length; at++) {
      const slot = this.#backends.ready[at] as number;
      const count = this.#countFrom(0, slot);
      const isNew = nowMs - (this.#backends.readyAtMs[slot] as number) < WARM_UP_MS;
      if (this.#outliers.isEjected(slot) || isNew) unknown += 1;
      else if (count >= RESPONSES_MIN) {
        this.#values[known] = measure(slot, count);
        known += 1;
      } else if (count > 0 || (this.#backends.active[slot] as number) > 0) unknown += 1;
    }
    const middle = (known + unknown - 1) >> 1;
    if (middle < 0 || middle >= known) return Number.POSITIVE_INFINITY;
    return this.#values.subarray(0, known).sort()[middle] as number;
  }

  /** Counts a backend's responses in this histogram bucket and all slower ones, over both time windows. */
  #countFrom(bucket: number, slot: number): number {
    this.#advanceSlot(slot);
    let count = 0;
    for (let at = bucket; at < BUCKETS; at++) {
      count += this.#buckets[slot * 2 * BUCKETS + at] as number;
      count += this.#buckets[(slot * 2 + 1) * BUCKETS + at] as number;
    }
    return count;
  }

  #advanceWindow(nowMs: number): void {
    const readyCount = this.#backends.ready.length;
    const ageMs = nowMs - this.#windowStartMs;
    const isComplete = this.#responses >= readyCount * WINDOW_RESPONSES && ageMs >= WINDOW_MS_MIN;
    if (!isComplete && ageMs < WINDOW_MS_MAX) return;
    // After a long idle period, advance by two windows so that the previous window's samples expire too.
    this.#window += ageMs < 2 * WINDOW_MS_MAX ? 1 : 2;
    this.#windowStartMs = nowMs;
    this.#responses = 0;
  }

  #advanceSlot(slot: number): void {
    const window = this.#windowOf[slot] as number;
    if (window === this.#window) return;
    this.#clear(slot * 2 + (this.#window & 1));
    if (window !== this.#window - 1) this.#clear(slot * 2 + ((this.#window + 1) & 1));
    this.#windowOf[slot] = this.#window;
  }

  #clear(half: number): void {
    this.#buckets.fill(0, half * BUCKETS, (half + 1) * BUCKETS);
    this.#sumMs[half] = 0;
    this.#slowSinceMs[half] = Number.POSITIVE_INFINITY;
  }
}

/** Number of histogram bounds that are at most `ms`, which is the index of the bucket for `ms`. */
function countUpTo(ms: number): number {
  let count = 0;
  while (count < BOUNDS_MS.length && (BOUNDS_MS[count] as number) <= ms) count += 1;
  return count;
}

/** Number of histogram bounds that are strictly below `ms`. */
function countBelow(ms: number): number {
  let count = 0;
  while (count < BOUNDS_MS.length && (BOUNDS_MS[count] as number) < ms) count += 1;
  return count;
}
