import { once } from 'node:events';
import { closeSync } from 'node:fs';
import { connect } from 'node:net';
import { INGRESS_IFNAME } from '../dataplane/host/index.js';
import { createMemoryFile, type InheritedSockets } from '../dataplane/io/index.js';
import type { FlowItem } from '../dataplane/services/index.js';
import { ProcessChannel } from './channel.js';
import type { PacketState } from './dataplane-worker.js';
import { Journal } from './journal.js';
import { Listeners } from './listeners.js';
import { NodeNetwork, type ProcessContext } from './node-network.js';
import { NonceCounter, nonceFile } from './nonce-counter.js';
import { applyPriority } from './priority.js';
import { LEAVE_ADDRESSES_MS_MAX, type PacketFds } from './processes.js';
import type { OpenRequest, ProcessCalls, ProcessStats } from './protocol.js';
import { type AppliedChange, type DataRowChange, ROWS_FORMAT, Rows, type SetRow } from './rows.js';
import { STARTS_MAX, Standby } from './standby.js';

/** A node that has relayed for others stays for this long without an agent. */
const RELAY_LINGER_MS = 300_000;
/** Each copy of the packet thread's state has what changed during the last, so little is left for the pause. */
const EARLY_COPIES = 3;

export interface DataProcessOptions extends ProcessContext {
  readonly sockets: InheritedSockets;
  /** The process closes them. */
  readonly packetFds: PacketFds;
}

/** The life of a data process: it starts empty, after a crash, or from a predecessor, and applies rows until it retires. */
export class DataProcess {
  readonly rows = new Rows();
  readonly listeners: Listeners;
  readonly #options: DataProcessOptions;
  #packetFds: PacketFds;
  #nonces: NonceCounter | undefined;
  #network: NodeNetwork | undefined;
  #journal: Journal | undefined;
  #standby: Standby | undefined;
  /** The predecessor serves ports and names until this process has rows for them. */
  #predecessor: ProcessChannel<ProcessCalls> | undefined;
  #relayed = { bytes: 0, untilMs: 0 };
  #hasYielded = false;
  #isClosing = false;
  isRetired = false;

  constructor(options: DataProcessOptions) {
    const { settings, sockets, log } = options;
    this.#options = options;
    this.#packetFds = options.packetFds;
    this.listeners = new Listeners(settings, this.rows, sockets, log, options.notify);
  }

  get isOpen(): boolean {
    return this.#network !== undefined && !this.#hasYielded;
  }

  /** `hasAgentRows` is false until the first update, and again once the process is retired. */
  get hasAgentRows(): boolean {
    return this.rows.one('ports') !== undefined;
  }

  /** @throws If the process is not open. */
  get network(): NodeNetwork {
    if (this.#network === undefined || this.#hasYielded)
      throw new Error('the data process does not serve');
    return this.#network;
  }

  /** Whether anything depends on this process. */
  get isNeeded(): boolean {
    if (this.listeners.stats().ingress.flows > 0) return true;
    // A process that has yielded carries packets until its successor retires it.
    if (!this.isOpen) return this.#network !== undefined;
    const { links, dataplane } = this.network;
    const bytes = dataplane.pathCounters.read().bytesRelayed;
    if (bytes > this.#relayed.bytes)
      this.#relayed = { bytes, untilMs: performance.now() + RELAY_LINGER_MS };
    const ingress = links.findOnHost(INGRESS_IFNAME);
    return (
      this.rows.needSockets ||
      this.rows.of('reach').size > 0 ||
      links.ids.some((id) => id !== ingress) ||
      performance.now() < this.#relayed.untilMs
    );
  }

  async open({ seed, address, predecessor }: OpenRequest): Promise<void> {
    const given: DataRowChange[] = [
      { table: 'seed', key: '', row: seed },
      { table: 'address', key: '', row: address },
    ];
    if (predecessor === undefined) return this.#start(given);
    // With a full disk this fails while the predecessor still has everything.
    this.#reserveNonces();
    const socket = connect(predecessor.socketPath);
    await once(socket, 'connect');
    const channel = new ProcessChannel<ProcessCalls>(socket, {});
    if (predecessor.format === ROWS_FORMAT) return this.#takeOver(channel, given);
    this.#predecessor = channel;
    return this.#start(given);
  }

  /** Goes on with the rows of a process that has crashed. @param start Counts from 1 since a process served. */
  async restore(files: readonly [number, number], start: number): Promise<void> {
    if (start < STARTS_MAX) this.#replaceStandby(files, this.#packetFds, start + 1);
    const rows = new Journal(files).read();
    if (rows === undefined) throw new Error('the rows are of another version');
    await this.#start(rows.changesFrom());
    for (const fd of files) closeSync(fd);
  }

  async update(changes: readonly DataRowChange[]): Promise<void> {
    const { network } = this;
    // Until this process has the ports, connections and datagrams wait in the sockets.
    const flows = this.#predecessor && (await this.#retirePredecessor());
    const applied = this.#write(changes);
    // Balancers and resolvers choose by address. They must drop its last holder before the tables name the next one.
    const opened = this.listeners.apply(applied, flows);
    network.apply(applied);
    network.revocations.apply(applied);
    await Promise.all([opened, network.dataplane.applied(), network.routes.apply(applied)]);
    network.floating.apply(applied);
  }

  /** Lets go of namespaces that were deleted while no agent ran. */
  async sweep(): Promise<void> {
    if (!this.isOpen) return;
    const gone = this.listeners.findGone();
    this.network.links.sweep();
    if (gone.length > 0) await this.update(gone);
  }

  stats(): ProcessStats {
    return { ...this.listeners.stats(), network: this.isOpen ? this.network.stats() : undefined };
  }

  /** `ProcessCalls.yield` describes this call. */
  async yield(): Promise<void> {
    this.#hasYielded = true;
    await this.#network?.yield();
  }

  savePackets(): Promise<PacketState> | undefined {
    return this.#network?.dataplane.save();
  }

  /** `ProcessCalls.stopPackets` describes this call. The successor has the node from here on. */
  stopPackets(): Promise<PacketState> | undefined {
    this.#standby?.dismiss();
    return this.#network?.dataplane.stop();
  }

  /** `ProcessCalls.retire` describes this call. */
  async retire(): Promise<readonly FlowItem[]> {
    this.#standby?.dismiss();
    await this.yield();
    const network = this.#network;
    this.#network = undefined;
    this.isRetired = true;
    for (const change of new Rows().changesFrom(this.rows)) this.rows.apply(change);
    const [flows] = await Promise.all([this.listeners.retire(), network?.close()]);
    return flows;
  }

  /** Resets the proxy's connections. The links of tasks stay. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#standby?.dismiss();
    const network = this.#network;
    const isUnused = this.isOpen && !this.isNeeded;
    await network?.floating.leave(LEAVE_ADDRESSES_MS_MAX);
    await network?.floating.close(false);
    this.#hasYielded = true;
    await this.listeners.ingress.close();
    await (isUnused ? network?.dissolve() : network?.close());
  }

  async #takeOver(
    predecessor: ProcessChannel<ProcessCalls>,
    given: DataRowChange[],
  ): Promise<void> {
    // Nobody handles upcalls from the predecessor's `yield` until this process has started.
    applyPriority(process.pid, 'serving');
    const { settings, rows } = await predecessor.call('yield');
    const own = this.#options.settings;
    this.#predecessor = predecessor;
    if (settings.dataPathDriver === own.dataPathDriver && settings.io.udpPort === own.io.udpPort)
      return this.#start([...rows, ...given], async ({ dataplane }) => {
        for (let copy = 0; copy < EARLY_COPIES; copy++) {
          // A predecessor without this call gives all at the stop.
          dataplane.restore(await predecessor.call('savePackets').catch(() => undefined));
          await dataplane.ask('barrier');
        }
        return predecessor.call('stopPackets');
      });
    // Another driver needs the data port for itself, and other links. The agent creates those.
    const state = await predecessor.call('stopPackets');
    this.#closePacketFds();
    const flows = await this.#retirePredecessor();
    const others = rows.filter(({ table }) => table !== 'links');
    return this.#start([...others, ...given], async () => state, flows);
  }

  /** @param stopPredecessor Called when all is ready for the first packet. */
  async #start(
    rows: readonly DataRowChange[],
    stopPredecessor?: (network: NodeNetwork) => Promise<PacketState | undefined>,
    flows?: readonly FlowItem[],
  ): Promise<void> {
    const { settings } = this.#options;
    const applied = this.#write(new Rows(rows).changesFrom());
    const save: SetRow = (table, key, row) => this.#write([{ table, key, row } as DataRowChange]);
    const { listeners } = this;
    const nonces = this.#reserveNonces();
    const options = { ...this.#options, save, listeners, nonces, rows: this.rows };
    const network = await NodeNetwork.open(options, this.#packetFds);
    this.#network = network;
    this.#closePacketFds();
    if (settings.ingressDriver === 'auto') listeners.setOffload(network.dataplane.kernel?.flows);
    network.apply(applied);
    await Promise.all([network.dataplane.applied(), network.faults.sync()]);
    // The verifier takes its time while the predecessor still serves.
    if (stopPredecessor !== undefined && this.rows.hasPorts)
      network.dataplane.kernel?.programs.preloadPorts();
    applyPriority(process.pid, 'serving');
    const state = await stopPredecessor?.(network);
    network.dataplane.restore(state ?? { paths: this.rows.one('savedPaths') });
    network.start();
    // The rest must not take the processor from the thread while packets wait for it.
    await network.dataplane.ask('barrier');
    const files = [createMemoryFile('rows'), createMemoryFile('rows')] as const;
    this.#journal = new Journal(files);
    this.#journal.write([], this.rows);
    void network.routes.apply(applied);
    // The rows of release 0.2 come with the agent's first update.
    if (stopPredecessor !== undefined || this.#predecessor === undefined)
      await listeners.apply(applied, flows ?? (await this.#retirePredecessor()));
    network.floating.apply(applied);
    const programs = network.dataplane.kernel?.programs;
    const renewStandby = () => this.#replaceStandby(files, programs?.loaded ?? {}, 1);
    renewStandby();
    // The restart after a crash must not wait for the verifier.
    if (programs !== undefined)
      programs.onLoaded = () => this.isOpen && !this.#isClosing && renewStandby();
  }

  #replaceStandby(journal: readonly [number, number], programs: PacketFds, nextStart: number) {
    const { settings, log } = this.#options;
    // Two would both start after a crash.
    this.#standby?.dismiss();
    this.#standby = new Standby({ ...settings, journal, programs, nextStart, log });
  }

  #reserveNonces(): NonceCounter {
    this.#nonces ??= new NonceCounter(nonceFile(this.#options.settings.dataDir), Date.now());
    return this.#nonces;
  }

  async #retirePredecessor(): Promise<readonly FlowItem[]> {
    const predecessor = this.#predecessor;
    this.#predecessor = undefined;
    const flows = await predecessor?.call('retire').catch(() => []);
    predecessor?.close();
    return flows ?? [];
  }

  #write(changes: readonly DataRowChange[]): AppliedChange[] {
    const applied = changes.flatMap((change) => this.rows.apply(change) ?? []);
    if (applied.length > 0) this.#journal?.write(changes, this.rows);
    return applied;
  }

  #closePacketFds(): void {
    for (const fd of Object.values(this.#packetFds)) closeSync(fd);
    this.#packetFds = {};
  }
}
