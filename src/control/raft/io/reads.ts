import { nowMs } from '../../../base/io/driver.ts';
import { RaftError } from '../core/errors.ts';
import type { LogIndex } from '../core/types.ts';

/** Pending reads. */
const READS_MAX = 65_536;

export interface ReadsConfig {
  /** Requests a read index from the core. Request numbers are unique. */
  readonly request: (request: number) => void;
  /** Random, so that numbers are not reused after a restart. */
  readonly firstRequest: number;
  /** Time after which a round without a reply is repeated. */
  readonly roundMs: number;
  /** Delay between rounds while there is no leader. */
  readonly retryMs: number;
  /** Time after which a read is rejected. */
  readonly timeoutMs: number;
}

interface Reader {
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: RaftError) => void;
}

/**
 * Linearizable reads, in rounds: one read index serves all reads that were pending when the round started. Later
 * reads wait for the next round, because the index may be older than they are.
 */
export class Reads {
  readonly #config: ReadsConfig;
  #nextRequest: number;
  #waiting: Reader[] = [];
  #round: { readonly request: number; readonly readers: Reader[] } | undefined;
  /** End of the current round, or start of the next one. */
  #timer: NodeJS.Timeout | undefined;
  #paused = false;
  /** Reads with a read index that is not applied yet. */
  #confirmed: { readonly index: LogIndex; readonly readers: readonly Reader[] }[] = [];
  #count = 0;

  constructor(config: ReadsConfig) {
    this.#config = config;
    this.#nextRequest = config.firstRequest;
  }

  get count(): number {
    return this.#count;
  }

  /** @throws RaftError RAFT_NO_LEADER, RAFT_OVERLOADED (as a rejection). */
  add(): Promise<void> {
    if (this.#count >= READS_MAX)
      return Promise.reject(
        new RaftError({ code: 'RAFT_OVERLOADED' }, 'too many pending reads; try again shortly'),
      );
    this.#count++;
    return new Promise((resolve, reject) => {
      this.#waiting.push({ deadlineMs: nowMs() + this.#config.timeoutMs, resolve, reject });
    });
  }

  /** Starts a round if reads are pending. To be called once per turn. */
  poll(): void {
    if (this.#waiting.length > 0 && this.#round === undefined && !this.#paused) this.#startRound();
  }

  /** The leader has changed: repeats the current round. */
  onLeader(): void {
    this.#cancelRound();
    this.#paused = false;
    clearTimeout(this.#timer);
  }

  onAnswer(request: number, index: LogIndex | undefined, appliedIndex: LogIndex): void {
    const round = this.#round;
    if (round?.request !== request) return;
    if (index === undefined) {
      this.#retryLater();
      return;
    }
    clearTimeout(this.#timer);
    this.#round = undefined;
    if (index <= appliedIndex) this.#resolve(round.readers);
    else this.#confirmed.push({ index, readers: round.readers });
  }

  onApplied(appliedIndex: LogIndex): void {
    if (this.#confirmed.length === 0) return;
    const due = this.#confirmed.filter(({ index }) => index <= appliedIndex);
    if (due.length === 0) return;
    this.#confirmed = this.#confirmed.filter(({ index }) => index > appliedIndex);
    for (const { readers } of due) this.#resolve(readers);
  }

  close(error: RaftError): void {
    clearTimeout(this.#timer);
    this.#cancelRound();
    for (const { reject } of this.#waiting) reject(error);
    for (const { readers } of this.#confirmed) for (const { reject } of readers) reject(error);
    this.#waiting = [];
    this.#confirmed = [];
    this.#count = 0;
  }

  #startRound(): void {
    const request = this.#nextRequest++;
    this.#round = { request, readers: this.#waiting };
    this.#waiting = [];
    this.#timer = setTimeout(() => this.#retryLater(), this.#config.roundMs);
    this.#config.request(request);
  }

  #retryLater(): void {
    clearTimeout(this.#timer);
    this.#cancelRound();
    this.#expire();
    this.#paused = true;
    this.#timer = setTimeout(() => {
      this.#paused = false;
      this.#expire();
      this.poll();
    }, this.#config.retryMs);
  }

  #cancelRound(): void {
    if (this.#round === undefined) return;
    this.#waiting = [...this.#round.readers, ...this.#waiting];
    this.#round = undefined;
  }

  #expire(): void {
    const now = nowMs();
    const remaining = this.#waiting.filter(({ deadlineMs }) => deadlineMs > now);
    if (remaining.length === this.#waiting.length) return;
    const error = new RaftError(
      { code: 'RAFT_NO_LEADER' },
      'the managers have no leader; more than half of them must be online',
    );
    for (const reader of this.#waiting) if (reader.deadlineMs <= now) reader.reject(error);
    this.#count -= this.#waiting.length - remaining.length;
    this.#waiting = remaining;
  }

  #resolve(readers: readonly Reader[]): void {
    this.#count -= readers.length;
    for (const { resolve } of readers) resolve();
  }
}
