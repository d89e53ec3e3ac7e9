import type { HostPort } from '../../base/host-port.js';
import type { UplinkRouting } from '../../dataplane/io/index.js';
import type { UplinkStatus } from '../../model/uplinks.js';
import { checkTcp, resolveAll } from './tcp-check.js';
import { TcpChoice } from './tcp-choice.js';

const PAUSE_MS = {
  /** While the choice rests on these connections. It doubles while no uplink works. */
  urgent: 5000,
  failedMax: 300_000,
  metered: 300_000,
  /** Otherwise they only show a firewall that admits UDP, but not TCP. */
  routine: 3_600_000,
  routineAfterFailure: 900_000,
};
const TARGETS_MAX = 3;

export interface TcpWatchOptions {
  /** In order of preference. */
  readonly names: readonly string[];
  readonly isMetered: boolean;
  readonly routing: UplinkRouting;
  managers(): readonly HostPort[];
  active(): string;
  isUrgent(): boolean;
  /** @param uplinks `undefined` if no uplink works. */
  onResult(uplinks: readonly UplinkStatus[] | undefined): void;
}

/** Runs a `TcpChoice` against the managers until it is closed. */
export class TcpWatch {
  readonly #options: TcpWatchOptions;
  readonly #choice: TcpChoice;
  #targets: readonly HostPort[] = [];
  #failures = 0;
  #timer: NodeJS.Timeout | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: TcpWatchOptions) {
    this.#options = options;
    this.#choice = new TcpChoice(options.names, (uplink) => this.#connect(uplink));
    this.runSoon();
  }

  runSoon(): void {
    this.#schedule(PAUSE_MS.urgent);
  }

  /** Tries all uplinks. Never rejects. */
  async runNow(): Promise<void> {
    await this.#running;
    this.#choice.includeStandbys();
    await this.#start();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #schedule(afterMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#start(), afterMs).unref();
  }

  #start(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    const { managers, routing, active, isMetered, isUrgent, onResult } = this.#options;
    const all = await resolveAll(managers());
    if (this.#isClosed) return;
    this.#targets = all.filter(({ address }) => routing.isRemote(address)).slice(0, TARGETS_MAX);
    const uplinks = await this.#choice.run(active(), performance.now());
    if (this.#isClosed) return;
    onResult(uplinks);
    const { urgent, failedMax, metered, routine, routineAfterFailure } = PAUSE_MS;
    const backoffMs = Math.min(urgent * 2 ** this.#failures, failedMax);
    this.#failures = uplinks === undefined ? this.#failures + 1 : 0;
    const hasFailure = uplinks?.some(({ state }) => state === 'failed');
    if (!isUrgent()) this.#schedule(hasFailure ? routineAfterFailure : routine);
    else this.#schedule(uplinks === undefined ? backoffMs : isMetered ? metered : urgent);
  }

  async #connect(uplink: string): Promise<boolean> {
    if (this.#isClosed) return false;
    const attempts = this.#targets.flatMap((target) => {
      const via = this.#options.routing.bindingTo(uplink, target.address);
      return via === undefined ? [] : checkTcp(target, via).then(() => true);
    });
    return Promise.any(attempts).catch(() => false);
  }
}
