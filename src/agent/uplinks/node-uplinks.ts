import { isDeepStrictEqual } from 'node:util';
import { Emitter } from '../../base/emitter.js';
import type { HostPort } from '../../base/host-port.js';
import { recheck, setSourceChooser } from '../../base/io/peer-sockets.js';
import type { Logger } from '../../base/logger.js';
import { acceptUplinkReplies, HostState } from '../../dataplane/host/index.js';
import { UplinkRouting, watchNetwork } from '../../dataplane/io/index.js';
import { EnvelopeSockets } from '../../dataplane/paths/index.js';
import type { DatagramSender } from '../../gossip/index.js';
import { activeUplink, type UplinkReport, type UplinkStatus } from '../../model/uplinks.js';
import { checkTcp, resolveAll } from './tcp-check.js';
import { TcpChoice } from './tcp-choice.js';

/** Pauses between the runs of `TcpChoice`. They double up to `failedMax` while no uplink works. */
const TCP_PAUSE_MS = { usual: 5000, failedMax: 60_000, metered: 300_000 };
const TCP_TARGETS_MAX = 3;

export interface NodeUplinksOptions {
  /** At least one, in order of preference. */
  readonly names: readonly string[];
  readonly isMetered: boolean;
  readonly gossipPort: number;
  readonly dataDir: string;
  readonly log: Logger;
  /** Empty while the node is in no swarm. */
  managers(): readonly HostPort[];
}

/** Sends the agent's own connections and gossip through the uplink that the data process has chosen (ADR 99). */
export class NodeUplinks implements DatagramSender {
  readonly #options: NodeUplinksOptions;
  readonly #routing: UplinkRouting;
  readonly #datagrams: EnvelopeSockets;
  readonly #unwatch: () => void;
  readonly #changed = new Emitter<[hasSwitched: boolean]>();
  readonly onChange = this.#changed.on;
  readonly #routesChanged = new Emitter();
  readonly onRoutesChange = this.#routesChanged.on;
  #report: UplinkReport;
  /** Set while no check of the data process gets a reply. */
  #fallback: { readonly choice: TcpChoice; isInCharge: boolean; failures: number } | undefined;
  #targets: readonly HostPort[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(options: NodeUplinksOptions) {
    const { names } = options;
    this.#options = options;
    this.#routing = new UplinkRouting(names);
    this.#datagrams = new EnvelopeSockets(options.gossipPort);
    const first = names.find((name) => !this.#routing.obstacleOf(name, undefined)) ?? names[0];
    const uplinks = names.map(
      (name): UplinkStatus => ({ name, isActive: name === first, state: 'unknown' }),
    );
    this.#report = { uplinks, switches: 0 };
    this.#unwatch = watchNetwork(() => {
      this.#routing.refresh();
      this.#datagrams.close();
      this.#routesChanged.emit();
    });
    setSourceChooser((address) => this.#routing.bindingTo(this.active, address));
  }

  get report(): UplinkReport {
    return this.#report;
  }

  get active(): string {
    return activeUplink(this.#report) ?? '';
  }

  /** Returns whether packets to the address go through the active uplink. */
  isRemote(address: string): boolean {
    return this.#routing.isRemote(address);
  }

  handles(address: string): boolean {
    return this.#routing.overrideTo(this.active, address) !== undefined;
  }

  send(datagram: Uint8Array, to: HostPort): void {
    const via = this.#routing.bindingTo(this.active, to.address);
    this.#datagrams.send(Buffer.from(datagram), to, true, via);
  }

  /** Finds an uplink that reaches the managers. Call it before connecting to them without a data process. */
  search(): void {
    this.#startFallback(0);
  }

  /** Prepares the host in place of the data process, which starts only after the join and then inherits the items. */
  async beforeJoin(): Promise<void> {
    await this.#acceptReplies(this.#options.names);
    this.search();
  }

  async afterFailedJoin(): Promise<void> {
    this.#stopFallback();
    await this.#acceptReplies([]);
  }

  /** Takes a report of the data process. One that an earlier agent has configured with other uplinks is ignored. */
  follow(report: UplinkReport | undefined): void {
    const names = report?.uplinks.map(({ name }) => name);
    if (report === undefined || !isDeepStrictEqual(names, this.#options.names)) return;
    if (report.uplinks.some(({ isActive, state }) => isActive && state === 'working'))
      this.#stopFallback();
    else if (this.#fallback === undefined) this.#startFallback(TCP_PAUSE_MS.usual);
    if (!this.#fallback?.isInCharge) this.#set(report);
  }

  close(): void {
    this.#stopFallback();
    setSourceChooser(undefined);
    this.#unwatch();
    this.#datagrams.close();
    this.#routing.close();
  }

  async #acceptReplies(names: readonly string[]): Promise<void> {
    const host = new HostState(this.#options.dataDir, this.#options.log);
    await acceptUplinkReplies(host, names);
    await host.close(false);
  }

  #set(report: UplinkReport): void {
    if (isDeepStrictEqual(report, this.#report)) return;
    const before = this.active;
    this.#report = report;
    if (before !== this.active) {
      this.#routing.refresh();
      recheck();
    }
    this.#changed.emit(before !== this.active);
  }

  #startFallback(afterMs: number): void {
    const choice = new TcpChoice(this.#options.names, (uplink) => this.#connect(uplink));
    this.#fallback = { choice, isInCharge: false, failures: 0 };
    this.#scheduleFallback(afterMs);
  }

  #stopFallback(): void {
    this.#fallback = undefined;
    clearTimeout(this.#timer);
  }

  #scheduleFallback(afterMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#runFallback(), afterMs).unref();
  }

  async #runFallback(): Promise<void> {
    const { managers, isMetered, log } = this.#options;
    const fallback = this.#fallback;
    const all = await resolveAll(managers());
    if (fallback === undefined || fallback !== this.#fallback) return;
    this.#targets = all.filter(({ address }) => this.isRemote(address)).slice(0, TCP_TARGETS_MAX);
    const from = this.active;
    const uplinks = await fallback.choice.run(from, performance.now());
    if (fallback !== this.#fallback) return;
    const { usual, failedMax, metered } = TCP_PAUSE_MS;
    if (uplinks === undefined) {
      if (fallback.isInCharge) this.#set(withoutResults(this.#report));
      this.#scheduleFallback(Math.min(usual * 2 ** fallback.failures++, failedMax));
      return;
    }
    Object.assign(fallback, { isInCharge: true, failures: 0 });
    this.#set({ ...this.#report, uplinks });
    if (from !== this.active) log.warn({ from, to: this.active }, 'uplink changed');
    this.#scheduleFallback(isMetered ? metered : usual);
  }

  async #connect(uplink: string): Promise<boolean> {
    if (this.#fallback === undefined) return false;
    const attempts = this.#targets.flatMap((target) => {
      const via = this.#routing.bindingTo(uplink, target.address);
      return via === undefined ? [] : checkTcp(target, via).then(() => true);
    });
    return Promise.any(attempts).catch(() => false);
  }
}

const withoutResults = ({ uplinks, switches }: UplinkReport): UplinkReport => ({
  uplinks: uplinks.map(({ name, isActive }) => ({ name, isActive, state: 'unknown' })),
  switches,
});
