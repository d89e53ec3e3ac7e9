import { dropOldest } from '../../../../base/collections.ts';

/** IPv4-only backends that a driver remembers; beyond that, the oldest is forgotten. */
export const IPV4_ONLY_MAX = 4096;

/** Time until one flow tries IPv6 again, and time for it to get a result before another flow tries. */
const RETRY_MS = 10_000;
const ATTEMPT_MS = 1000;

/**
 * Remembers backends that listen on IPv4 only, so that IPv6 clients need not wait for a refusal each. After ten seconds
 * one flow tries IPv6 again; the others continue with IPv4 until it has a result. The native driver does the same
 * (native/proxy/sockets.h).
 */
export class Ipv4Only {
  /** The key is address and port. */
  readonly #untilMs = new Map<string, number>();
  readonly #countMax: number;

  constructor(countMax = IPV4_ONLY_MAX) {
    this.#countMax = countMax;
  }

  /** Returns whether this flow should try IPv6. */
  shouldTry(backend: string, nowMs: number): boolean {
    const untilMs = this.#untilMs.get(backend);
    if (untilMs === undefined) return true;
    if (nowMs < untilMs) return false;
    this.#untilMs.set(backend, nowMs + ATTEMPT_MS);
    return true;
  }

  /** IPv6 was refused or timed out. */
  refused(backend: string, nowMs: number): void {
    this.#untilMs.delete(backend);
    this.#untilMs.set(backend, nowMs + RETRY_MS);
    dropOldest(this.#untilMs, this.#countMax);
  }

  accepted(backend: string): void {
    this.#untilMs.delete(backend);
  }
}
