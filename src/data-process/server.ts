/**
 * The lifecycle of a data process.
 *
 * Traffic must survive upgrades and crashes of this process, even while the agent is down. So all its configuration is
 * held in rows (`rows.ts`), from which any process can rebuild the network. There are three ways to start:
 *
 * - Fresh (`open`): the rows arrive with the agent's first `update`.
 * - After a crash (`restore`): the standby has kept the journal of rows and the loaded eBPF programs open.
 * - By handover (`open` with a predecessor): this process has inherited the predecessor's sockets and TAPs, and calls:
 *     1. `yield`: the predecessor stops changing the host and the eBPF maps, returns its rows, and keeps forwarding.
 *     2. `savePackets`: copies flows and replay windows incrementally, like the pre-copy phase of a VM migration.
 *     3. `stopPackets`: returns the last changes. Packets queue in the shared descriptors until our thread starts.
 *     4. `retire`: the predecessor stops listening, and exits once its proxied connections have closed.
 *
 * Invariants:
 *
 * - At most one process changes the host and the maps, and at most one reads packets.
 * - No packet is read before the tables are loaded and a nonce range is reserved on disk.
 * - Once the process serves, a row is journaled before it takes effect.
 * - At most one standby is waiting, since two would both start after a crash. There is none from step 3 until the end
 *   of `#start`; the agent that requested the handover recovers from a crash in that window.
 */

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

/** Without an agent, an otherwise unused process stays up this long after it last relayed traffic for other nodes. */
const RELAY_LINGER_MS = 300_000;
/** Pre-copy passes in a handover. Each transfers what changed during the previous one, which shortens the final pause. */
const EARLY_COPIES = 3;

export interface DataProcessOptions extends ProcessContext {
  readonly sockets: InheritedSockets;
  /** Inherited descriptors. `DataProcess` owns them, and closes them once the network has made its copies. */
  readonly packetFds: PacketFds;
}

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

  /** False until the process has rows from an agent, and again once it is retired. */
  get hasAgentRows(): boolean {
    return this.rows.one('ports') !== undefined;
  }

  /** @throws If the process is not open. */
  get network(): NodeNetwork {
    if (this.#network === undefined || this.#hasYielded)
      throw new Error('the data process does not serve');
    return this.#network;
  }

  /** Whether exiting would interrupt connections, tasks, published ports or relayed traffic. */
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
    // Reserve first: if the disk is full, the handover fails before the predecessor has given anything up.
    this.#reserveNonces();
    const socket = connect(predecessor.socketPath);
    await once(socket, 'connect');
    const channel = new ProcessChannel<ProcessCalls>(socket, {});
    if (predecessor.format === ROWS_FORMAT) return this.#takeOver(channel, given);
    this.#predecessor = channel;
    return this.#start(given);
  }

  /**
   * Resumes from the journal of a crashed process.
   *
   * @param start The attempt number, from 1. The last attempt starts without a standby, which ends a crash loop.
   */
  async restore(files: readonly [number, number], start: number): Promise<void> {
    if (start < STARTS_MAX) this.#replaceStandby(files, this.#packetFds, start + 1);
    const rows = new Journal(files).read();
    if (rows === undefined) throw new Error('the rows are of another version');
    await this.#start(rows.changesFrom());
    for (const fd of files) closeSync(fd);
  }

  async update(changes: readonly DataRowChange[]): Promise<void> {
    const { network } = this;
    // A predecessor with another row format serves until this first update. Clients then queue in the shared sockets.
    const flows = this.#predecessor && (await this.#retirePredecessor());
    const applied = this.#write(changes);
    // Order matters when an address is reused: balancers and resolvers must drop the old task before the forwarding
    // tables point to the new one, or a request could reach the wrong service.
    const opened = this.listeners.apply(applied, flows);
    network.apply(applied);
    network.revocations.apply(applied);
    await Promise.all([opened, network.dataplane.applied(), network.routes.apply(applied)]);
    network.floating.apply(applied);
  }

  /** Releases network namespaces that were deleted while the agent was down. */
  async sweep(): Promise<void> {
    if (!this.isOpen) return;
    const gone = this.listeners.findGone();
    this.network.links.sweep();
    if (gone.length > 0) await this.update(gone);
  }

  stats(): ProcessStats {
    return { ...this.listeners.stats(), network: this.isOpen ? this.network.stats() : undefined };
  }

  /** Handover step 1, in the predecessor. */
  async yield(): Promise<void> {
    this.#hasYielded = true;
    await this.#network?.yield();
  }

  /** Handover step 2. */
  savePackets(): Promise<PacketState> | undefined {
    return this.#network?.dataplane.save();
  }

  /** Handover step 3. The successor now owns the node, so a crash of this process must not restart it. */
  stopPackets(): Promise<PacketState> | undefined {
    this.#standby?.dismiss();
    return this.#network?.dataplane.stop();
  }

  /** Handover step 4. @returns The proxy's UDP flows for the successor to adopt. */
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

  /** Shuts down without a successor. Proxied connections are reset, but tasks keep their interfaces. */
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
          // An older predecessor lacks this call, and returns its whole state from `stopPackets`.
          dataplane.restore(await predecessor.call('savePackets').catch(() => undefined));
          await dataplane.ask('barrier');
        }
        return predecessor.call('stopPackets');
      });
    // With another driver or port the descriptors cannot be shared. Stop the predecessor first to free the port, and
    // drop its links, which the agent recreates.
    const state = await predecessor.call('stopPackets');
    this.#closePacketFds();
    const flows = await this.#retirePredecessor();
    const others = rows.filter(({ table }) => table !== 'links');
    return this.#start([...others, ...given], async () => state, flows);
  }

  /** @param stopPredecessor Traffic pauses from this call until `network.start`, so slow work belongs before or after. */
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
    // The eBPF verifier is slow, so load the programs for published ports while the predecessor still serves.
    if (stopPredecessor !== undefined && this.rows.hasPorts)
      network.dataplane.kernel?.programs.preloadPorts();
    // After a crash this lowers the priority: the recovery boost must end before a flood can keep the process busy.
    applyPriority(process.pid, 'serving');
    const state = await stopPredecessor?.(network);
    network.dataplane.restore(state ?? { paths: this.rows.one('savedPaths') });
    network.start();
    // Wait until the packet thread is running, so that the remaining work does not compete with its start.
    await network.dataplane.ask('barrier');
    const files = [createMemoryFile('rows'), createMemoryFile('rows')] as const;
    this.#journal = new Journal(files);
    this.#journal.write([], this.rows);
    void network.routes.apply(applied);
    // A predecessor with another row format (release 0.2) keeps its listeners until the first `update`.
    if (stopPredecessor !== undefined || this.#predecessor === undefined)
      await listeners.apply(applied, flows ?? (await this.#retirePredecessor()));
    network.floating.apply(applied);
    const programs = network.dataplane.kernel?.programs;
    const renewStandby = () => this.#replaceStandby(files, programs?.loaded ?? {}, 1);
    renewStandby();
    // Pass programs that are loaded later to a new standby, so that crash recovery skips the verifier.
    if (programs !== undefined)
      programs.onLoaded = () => this.isOpen && !this.#isClosing && renewStandby();
  }

  #replaceStandby(journal: readonly [number, number], programs: PacketFds, nextStart: number) {
    const { settings, log } = this.#options;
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
