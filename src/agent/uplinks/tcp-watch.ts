import { backoffMs } from '../../base/backoff.ts';
import { Emitter } from '../../base/emitter.ts';
import { newPrng } from '../../base/io/ids.ts';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import { UplinkChoice, type UplinkPace } from '../../dataplane/paths/index.ts';
import type { UplinkObstacle, UplinkStatus } from '../../model/uplinks.ts';

/** A check may take seconds, and repeats its own lost packets. The active uplink is left after about 6 s of silence. */
const TCP_PACE: UplinkPace = {
  intervalMs: {
    active: 5000,
    doubtful: 2000,
    rival: 2000,
    retry: 5000,
    lastResort: 15_000,
    needed: 300_000,
    standby: 3_600_000,
    meteredIdle: 300_000,
  },
  doubtfulMisses: 1,
  failure: { active: { silenceMs: 3500, misses: 2 }, standby: { silenceMs: 3500, misses: 1 } },
  confirmingMisses: 2,
  freshMs: 3000,
};
const PAUSE_MS = {
  /** It doubles while no uplink works. */
  first: 5000,
  failedMax: 300_000,
  /** While the choice does not rest on these checks, they only show a firewall that admits UDP, but not TCP. */
  routine: 6 * 3_600_000,
  routineAfterFailure: 900_000,
};
const RUN_MS_MAX = 8000;
/** A check tries several managers itself, so together they are one witness. */
const WITNESS = 'managers';

export interface TcpWatchOptions {
  /** In order of preference. */
  readonly names: readonly string[];
  readonly active: string;
  isMetered(uplink: string): boolean;
  obstacleOf(uplink: string): UplinkObstacle | undefined;
  /** Resolves to whether a manager has responded. */
  check(uplink: string): Promise<boolean>;
  /** Whether the agent's choice of an uplink rests on these checks. */
  isUrgent(): boolean;
  /** @param uplinks `undefined` if no uplink works. */
  onResult(uplinks: readonly UplinkStatus[] | undefined): void;
  nowMs?(): number;
}

/**
 * Runs `UplinkChoice` with connections to the managers as its checks, until it is closed.
 *
 * It stands in for the data process's probes where those get no reply at all: before the node has joined, and where
 * UDP is blocked. It also finds an uplink that carries only UDP.
 */
export class TcpWatch {
  readonly #options: TcpWatchOptions;
  readonly #choice: UplinkChoice;
  readonly #nowMs: () => number;
  readonly #pending = new Set<Promise<void>>();
  readonly #settled = new Emitter();
  #reported: string;
  #failedPauses = 0;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: TcpWatchOptions) {
    this.#options = options;
    this.#nowMs = options.nowMs ?? (() => performance.now());
    this.#reported = options.active;
    this.#choice = new UplinkChoice(
      options.names,
      {
        isMetered: options.isMetered,
        obstacleOf: (uplink) => options.obstacleOf(uplink),
        witnesses: () => [WITNESS],
        isWitness: () => true,
        sendCheck: (uplink, _, id) => this.#check(uplink, id),
      },
      newPrng(),
      TCP_PACE,
    );
    this.#choice.restore({ name: options.active, epoch: 0, switches: 0 }, this.#nowMs());
    this.#choice.active.reset();
    this.runSoon();
  }

  runSoon(): void {
    this.#schedule(PAUSE_MS.first, () => this.#checkAll());
  }

  /** Checks all uplinks, and waits for the results. Never rejects. */
  async runNow(): Promise<void> {
    if (this.#isClosed) return;
    this.#checkAll();
    let unsubscribe = () => {};
    const results = Promise.all(this.#pending).then(async () => {
      if (this.#isSettled) return;
      await new Promise<void>((resolve) => {
        unsubscribe = this.#settled.on(resolve);
      });
    });
    await waitAtMost(RUN_MS_MAX, results);
    unsubscribe();
  }

  reorder(names: readonly string[]): void {
    this.#choice.reorder(names);
    this.#step();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  /** Whether the checks so far agree: the active uplink has replied, or all have failed. */
  get #isSettled(): boolean {
    const choice = this.#choice;
    const hasReplied = choice.active.state === 'working' && choice.active.misses === 0;
    const hasFailed = choice.report().uplinks.every(({ state }) => state === 'failed');
    return hasFailed || (hasReplied && !choice.isCheckingStandby);
  }

  #checkAll(): void {
    this.#choice.checkNow();
    this.#step();
  }

  #check(uplink: string, id: number): void {
    const check = this.#options.check(uplink).then((hasReplied) => {
      this.#pending.delete(check);
      if (hasReplied) this.#choice.onReply(WITNESS, { id, observed: undefined }, this.#nowMs());
      this.#step();
    });
    this.#pending.add(check);
  }

  #step(): void {
    if (this.#isClosed) return;
    const { onResult, isUrgent } = this.#options;
    const choice = this.#choice;
    choice.tick(this.#nowMs());
    const { uplinks } = choice.report();
    const failures = uplinks.filter(({ state }) => state === 'failed').length;
    const hasFailed = failures === uplinks.length;
    // An uplink that is silent before the others is not at fault yet: the managers may be down.
    const isSettled = this.#isSettled;
    if (isSettled || choice.active.name !== this.#reported) {
      this.#reported = choice.active.name;
      onResult(hasFailed ? undefined : uplinks);
    }
    if (this.#isClosed) return;
    if (isSettled) this.#settled.emit();
    if (!hasFailed) this.#failedPauses = 0;
    const { first, failedMax, routine, routineAfterFailure } = PAUSE_MS;
    if (isSettled && !isUrgent())
      this.#schedule(failures > 0 ? routineAfterFailure : routine, () => this.#checkAll());
    else if (hasFailed)
      this.#schedule(backoffMs(first, this.#failedPauses, failedMax), () => {
        this.#failedPauses += 1;
        this.#checkAll();
      });
    else this.#schedule(choice.nextDeadlineMs() - this.#nowMs(), () => this.#step());
  }

  #schedule(afterMs: number, run: () => void): void {
    clearTimeout(this.#timer);
    if (!this.#isClosed) this.#timer = setTimeout(run, Math.max(1, afterMs)).unref();
  }
}
