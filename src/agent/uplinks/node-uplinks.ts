import { isDeepStrictEqual } from 'node:util';
import { Emitter } from '../../base/emitter.ts';
import type { HostPort } from '../../base/host-port.ts';
import { recheck, setSourceChooser } from '../../base/io/peer-sockets.ts';
import type { Logger } from '../../base/logger.ts';
import { acceptUplinkReplies, HostState } from '../../dataplane/host/index.ts';
import { UplinkRouting, watchNetwork } from '../../dataplane/io/index.ts';
import { EnvelopeSockets } from '../../dataplane/paths/index.ts';
import type { DatagramSender } from '../../gossip/index.ts';
import { activeUplink, type UplinkReport, type UplinkStatus } from '../../model/uplinks.ts';
import { combineResults, hasReplies } from './combine-results.ts';
import { FilteredReplies } from './filtered-replies.ts';
import { type PeerExit, PeerExits } from './peer-exits.ts';
import { type Managers, reachesManager } from './tcp-check.ts';
import { TcpWatch } from './tcp-watch.ts';

export interface NodeUplinksOptions {
  /** At least one, in order of preference. */
  readonly names: readonly string[];
  isMetered(uplink: string): boolean;
  readonly gossipPort: number;
  readonly dataDir: string;
  readonly log: Logger;
  readonly managers: Managers;
}

/** Sends the agent's own connections and gossip through the uplink that the data process has chosen (ADR 99). */
export class NodeUplinks implements DatagramSender {
  readonly #options: NodeUplinksOptions;
  readonly #routing: UplinkRouting;
  readonly #exits: PeerExits;
  #exitsChanged: NodeJS.Immediate | undefined;
  readonly #datagrams: EnvelopeSockets;
  readonly #unwatch: () => void;
  readonly #filtered: FilteredReplies;
  readonly #changed = new Emitter<[hasSwitched: boolean]>();
  readonly onChange = this.#changed.on;
  readonly #routesChanged = new Emitter();
  readonly onRoutesChange = this.#routesChanged.on;
  #report: UplinkReport;
  /** The last report of the data process. */
  #udp: UplinkReport;
  #tcp: TcpWatch | undefined;
  #tcpResult: readonly UplinkStatus[] | undefined;

  constructor(options: NodeUplinksOptions) {
    const { names } = options;
    this.#options = options;
    this.#routing = new UplinkRouting(names);
    this.#exits = new PeerExits(this.#routing, () => this.#report);
    this.#datagrams = new EnvelopeSockets(options.gossipPort);
    this.#filtered = new FilteredReplies(
      this.#routing,
      () => options.managers.addresses().map(({ address }) => address),
      () => this.#combine(),
    );
    const first = names.find((name) => !this.#routing.obstacleOf(name, undefined)) ?? names[0];
    const uplinks = names.map(
      (name): UplinkStatus => ({ name, isActive: name === first, state: 'unknown' }),
    );
    this.#report = { uplinks, switches: 0 };
    this.#udp = this.#report;
    this.#unwatch = watchNetwork(() => {
      this.#routing.refresh();
      this.#datagrams.close();
      this.#routesChanged.emit();
    });
    setSourceChooser((address) => this.#exits.sourceTo(address));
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
    return this.#exits.isSteered(address);
  }

  send(datagram: Uint8Array, to: HostPort): void {
    for (const via of this.#exits.bindingsTo(to.address))
      this.#datagrams.send(Buffer.from(datagram), to, true, via);
  }

  setExit(peer: string, exit: PeerExit | undefined): void {
    if (!this.#exits.set(peer, exit)) return;
    this.#exitsChanged ??= setImmediate(() => {
      this.#exitsChanged = undefined;
      recheck();
      this.#routesChanged.emit();
    });
  }

  /** Finds an uplink that reaches the managers. Call it before connecting to them without a data process. */
  search(): void {
    this.#udp = withoutResults(this.#report);
    this.#watchTcp();
    void this.checkTcp();
  }

  /** Connects to the managers through each uplink now. */
  async checkTcp(): Promise<void> {
    await this.#tcp?.runNow();
    if (this.#report.uplinks.some(({ state }) => state === 'failed'))
      await this.#filtered.refresh();
  }

  onSessionLost(): void {
    this.#tcp?.runSoon();
  }

  /** Prepares the host in place of the data process, which starts only after the join and then inherits the items. */
  async beforeJoin(): Promise<void> {
    await this.#acceptReplies(this.#options.names);
    this.search();
  }

  async afterFailedJoin(): Promise<void> {
    this.#tcp?.close();
    await this.#acceptReplies([]);
  }

  /** Takes a report of the data process. One that an earlier agent has configured with other uplinks is ignored. */
  follow(report: UplinkReport | undefined): void {
    const names = report?.uplinks.map(({ name }) => name) ?? [];
    if (!report || !isDeepStrictEqual(names.toSorted(), this.#options.names.toSorted())) return;
    const before = this.#udp;
    this.#udp = report;
    // Earlier connections say nothing about an uplink that has just failed or recovered.
    if (this.#tcp === undefined || [before, report].some(({ uplinks }) => hasReplies(uplinks)))
      this.#watchTcp();
    else this.#tcp.reorder(names);
    this.#combine();
  }

  close(): void {
    this.#tcp?.close();
    clearImmediate(this.#exitsChanged);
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

  #combine(): void {
    const tcp = this.#tcpResult;
    const uplinks = tcp ? combineResults(this.#udp.uplinks, tcp) : this.#udp.uplinks;
    this.#set({ ...this.#udp, uplinks: this.#filtered.explain(uplinks) });
  }

  #watchTcp(): void {
    const { managers, isMetered, log } = this.#options;
    const names = this.#udp.uplinks.map(({ name }) => name);
    const chosen = hasReplies(this.#udp.uplinks) ? activeUplink(this.#udp) : undefined;
    this.#tcp?.close();
    this.#tcpResult = undefined;
    this.#tcp = new TcpWatch({
      // The agent leaves a choice of the data process only while that uplink carries no TCP.
      names: chosen === undefined ? names : [...new Set([chosen, ...names])],
      active: activeUplink(this.#udp) ?? this.active,
      isMetered,
      obstacleOf: (uplink) => this.#routing.obstacleOf(uplink, undefined),
      check: async (uplink) => {
        const isActive = uplink === this.active;
        // On a congested line a new connection can time out, although probes and the session get through.
        if (isActive && uplink === chosen && managers.sessionAddress() !== undefined) return true;
        return reachesManager(managers, this.#routing, uplink, isActive);
      },
      isUrgent: () => chosen !== this.active || managers.sessionAddress() === undefined,
      onResult: (uplinks) => {
        const from = this.active;
        this.#tcpResult = uplinks ?? (this.#tcpResult && withoutResults(this.#report).uplinks);
        this.#combine();
        if (from !== this.active) log.warn({ from, to: this.active }, 'uplink changed');
      },
    });
  }
}

const withoutResults = ({ uplinks, switches }: UplinkReport): UplinkReport => ({
  uplinks: uplinks.map(({ name, isActive }) => ({ name, isActive, state: 'unknown' })),
  switches,
});
