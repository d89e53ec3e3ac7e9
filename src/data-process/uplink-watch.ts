import { setTimeout as delay } from 'node:timers/promises';
import type { Logger } from '../base/logger.ts';
import { acceptUplinkReplies, type HostState } from '../dataplane/host/index.ts';
import { watchNetwork } from '../dataplane/io/index.ts';
import { activeUplink, type UplinkReport } from '../model/uplinks.ts';
import type { Dataplane } from './dataplane.ts';

/** A DHCP client removes and adds an address and its routes within this time. */
const SETTLE_MS = 100;
const CHECK_MS = { poll: 500, max: 8000 };

/** Prepares the host for the node's uplinks, tells the packet thread when routes change, and keeps its last report. */
export class UplinkWatch {
  report: UplinkReport | undefined;
  readonly #dataplane: Pick<Dataplane, 'commandPaths' | 'ask'>;
  readonly #host: HostState;
  readonly #log: Logger;
  #unwatch: (() => void) | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(dataplane: Pick<Dataplane, 'commandPaths' | 'ask'>, host: HostState, log: Logger) {
    this.#dataplane = dataplane;
    this.#host = host;
    this.#log = log;
  }

  set(uplinks: readonly string[] = []): void {
    void acceptUplinkReplies(this.#host, uplinks);
    if (uplinks.length === 0) this.close();
    else
      this.#unwatch ??= watchNetwork(({ kind }) => {
        if (kind !== 'filters') this.#timer ??= setTimeout(() => this.#onChange(), SETTLE_MS);
      });
  }

  onReport(report: UplinkReport | undefined): void {
    const [from, to] = [activeUplink(this.report), activeUplink(report)];
    this.report = report;
    if (from === undefined || to === undefined || from === to) return;
    const cause = report?.uplinks.find(({ name }) => name === from)?.cause;
    this.#log[cause === undefined ? 'info' : 'warn']({ from, to, cause }, 'uplink changed');
  }

  async check(): Promise<void> {
    this.#dataplane.commandPaths({ kind: 'check-uplinks' });
    for (let waitedMs = 0; waitedMs < CHECK_MS.max; waitedMs += CHECK_MS.poll) {
      await delay(CHECK_MS.poll);
      if (this.#unwatch === undefined || !(await this.#dataplane.ask('isCheckingUplinks'))) return;
    }
  }

  close(): void {
    this.#unwatch?.();
    this.#unwatch = undefined;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #onChange(): void {
    this.#timer = undefined;
    this.#dataplane.commandPaths({ kind: 'host-changed' });
  }
}
