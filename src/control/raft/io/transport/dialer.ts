import type { Duplex } from 'node:stream';
import { Backoff } from '../../../../base/backoff.ts';
import type { Prng } from '../../../../base/prng.ts';
import { discardStream } from '../../../transport/channel.ts';

const RETRY_MS_FIRST = 50;
const RETRY_MS_MAX = 1_000;
/** Restart a slow attempt: the kernel repeats a lost SYN only after one second, then two. */
const DIAL_MS_MAX = 2_000;
/** A connection that is lost sooner counts as a failed attempt, and is retried with backoff. */
const UPTIME_MS_MIN = 500;

export interface DialerConfig {
  readonly prng: Prng;
  readonly dial: (signal: AbortSignal) => Promise<Duplex>;
  readonly onStream: (stream: Duplex) => void;
  /** @param refused True if the peer's host is up but no process listens on the port. */
  readonly onFailed: (refused: boolean) => void;
}

/** Dials a peer until it succeeds, with backoff. */
export class RaftDialer {
  readonly #config: DialerConfig;
  readonly #backoff: Backoff;
  #attempt: AbortController | undefined;
  #retry: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(config: DialerConfig) {
    this.#config = config;
    this.#backoff = new Backoff(RETRY_MS_FIRST, RETRY_MS_MAX, config.prng);
  }

  get dialling(): boolean {
    return this.#attempt !== undefined;
  }

  /** Dials now instead of after the backoff, unless an attempt is in progress. */
  dial(): void {
    clearTimeout(this.#retry);
    this.#retry = undefined;
    if (this.#stopped || this.#attempt !== undefined) return;
    const attempt = new AbortController();
    this.#attempt = attempt;
    const timer = setTimeout(() => attempt.abort(), DIAL_MS_MAX);
    const settle = (settled: () => void) => {
      clearTimeout(timer);
      attempt.signal.removeEventListener('abort', onAbort);
      if (this.#attempt !== attempt) return;
      this.#attempt = undefined;
      settled();
    };
    // Does not wait for `config.dial` to react to the signal.
    const onAbort = () => settle(() => this.#onFailed(undefined));
    attempt.signal.addEventListener('abort', onAbort);
    void this.#config.dial(attempt.signal).then(
      (stream) => {
        if (this.#attempt === attempt) settle(() => this.#config.onStream(stream));
        else discardStream(stream);
      },
      (error: unknown) => settle(() => this.#onFailed(error)),
    );
  }

  /** Aborts an attempt in progress, whose address may be outdated, and dials again. */
  restart(): void {
    const attempt = this.#attempt;
    this.#attempt = undefined;
    attempt?.abort();
    this.#backoff.reset();
    this.dial();
  }

  /** Dials again after a connection was lost. */
  onLost(uptimeMs: number): void {
    if (uptimeMs < UPTIME_MS_MIN) {
      this.#retryLater();
      return;
    }
    this.#backoff.reset();
    this.dial();
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#retry);
    const attempt = this.#attempt;
    this.#attempt = undefined;
    attempt?.abort();
  }

  #onFailed(error: unknown): void {
    this.#retryLater();
    this.#config.onFailed(isRefusal(error));
  }

  #retryLater(): void {
    if (this.#stopped) return;
    clearTimeout(this.#retry);
    this.#retry = setTimeout(() => this.dial(), this.#backoff.take());
  }
}

/** Returns whether all attempts failed with ECONNREFUSED, which proves that no process listens. */
function isRefusal(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false;
  if (error instanceof AggregateError)
    return error.errors.length > 0 && error.errors.every(isRefusal);
  if ('code' in error && error.code === 'ECONNREFUSED') return true;
  return 'cause' in error && isRefusal(error.cause);
}
