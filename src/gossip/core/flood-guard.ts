/** All rates are per second. */
export const FLOOD_LIMITS = {
  /** Total failures up to which no source is throttled. */
  failuresFree: 500,
  /** During a flood, failures after which a source is throttled. */
  failuresPerSourceMax: 10,
  /** Sources with failures of their own; further sources share one limit. */
  sourcesMax: 1_024,
};

const WINDOW_MS = 1_000;
/** Windows for which a source of valid packets is trusted, up to twice that. */
const TRUSTED_WINDOWS = 60;
const TRUSTED_SOURCES_MAX = 20_000;

/**
 * Limits the CPU time that an attacker can consume with datagrams that fail authentication.
 *
 * Up to `failuresFree` failures per second, all datagrams are decrypted. Above, sources that caused
 * failures are throttled until the window ends; sources that recently sent valid packets are not. An
 * attacker that spoofs the address and port of a member can block that path during the flood:
 * indirect probes and gossip then use others.
 */
export class FloodGuard {
  #windowStartMs = 0;
  #failures = 0;
  #failuresBefore = 0;
  #windows = 0;
  readonly #bySource = new Map<string, number>();
  #otherFailures = 0;
  #trusted = new Set<string>();
  #trustedBefore = new Set<string>();

  allows(source: string, nowMs: number): boolean {
    this.#advance(nowMs);
    const { failuresFree, failuresPerSourceMax, sourcesMax } = FLOOD_LIMITS;
    if (Math.max(this.#failures, this.#failuresBefore) < failuresFree) return true;
    const failures = this.#bySource.get(source);
    if (failures !== undefined) return failures < failuresPerSourceMax;
    if (this.#trusted.has(source) || this.#trustedBefore.has(source)) return true;
    return this.#bySource.size < sourcesMax || this.#otherFailures < failuresPerSourceMax;
  }

  succeeded(source: string): void {
    if (this.#trusted.size < TRUSTED_SOURCES_MAX) this.#trusted.add(source);
  }

  failed(source: string, nowMs: number): void {
    this.#advance(nowMs);
    this.#failures += 1;
    const failures = this.#bySource.get(source);
    if (failures !== undefined || this.#bySource.size < FLOOD_LIMITS.sourcesMax) {
      this.#bySource.set(source, (failures ?? 0) + 1);
    } else {
      this.#otherFailures += 1;
    }
  }

  #advance(nowMs: number): void {
    if (nowMs - this.#windowStartMs < WINDOW_MS) return;
    const isNext = nowMs - this.#windowStartMs < 2 * WINDOW_MS;
    this.#failuresBefore = isNext ? this.#failures : 0;
    this.#failures = 0;
    this.#otherFailures = 0;
    this.#bySource.clear();
    this.#windowStartMs = nowMs;
    this.#windows += 1;
    if (this.#windows % TRUSTED_WINDOWS !== 0) return;
    this.#trustedBefore = this.#trusted;
    this.#trusted = new Set();
  }
}
