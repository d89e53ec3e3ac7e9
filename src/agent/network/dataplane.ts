import { isDeepStrictEqual } from 'node:util';
import { Worker } from 'node:worker_threads';
import { portHolder } from '../../base/io/port-holder.js';
import { canonicalAddress } from '../../base/ip-address.js';
import { SwarmError } from '../../base/swarm-error.js';
import type { HostState } from '../../dataplane/host/index.js';
import {
  type PacketIoConfig,
  type PacketIoKind,
  type PacketIoStats,
  type RingKey,
  readStats,
  STATS_FIELDS,
  signalEventfd,
} from '../../dataplane/io/index.js';
import { type KernelPath, withKernelIo, withKernelTotals } from '../../dataplane/kernel/index.js';
import {
  type FloodKind,
  NOTHING_PUBLISHED,
  newOverlayCounters,
  type OverlayStats,
  type PublishedTables,
  readOverlayStats,
  type Tables,
  type TablesChange,
} from '../../dataplane/overlay/index.js';
import {
  type Detour,
  type PathCommand,
  PathCounters,
  type PathEvent,
  type PathPlaneConfig,
} from '../../dataplane/paths/index.js';
import type { VipOutliers } from '../../dataplane/services/index.js';
import type { KernelFlows } from '../../dataplane/services/kernel/index.js';
import type { Log } from '../host/log.js';
import type { DataplaneCommand, DataplaneReport, DataplaneWorkerData } from './dataplane-worker.js';
import { kernelOffReason } from './driver-info.js';
import { NonceCounter } from './nonce-counter.js';
import { PeerKeys } from './peer-keys.js';
import { PortLinks } from './port-links.js';
import { SourceWatch } from './source-watch.js';

const START_TIMEOUT_MS = 10_000;
const STOP_TIMEOUT_MS = 3000;
/** Interval of the checks for nearly exhausted nonces. */
const NONCE_INTERVAL_MS = 60_000;

export interface DataplaneConfig {
  readonly driver: PacketIoKind | 'auto';
  readonly io: PacketIoConfig;
  /** Id of this node. */
  readonly self: string;
  /** The node's advertised data path address. */
  readonly address: string;
  readonly staticVteps: readonly { readonly address: string }[];
  /** The swarm's keys, from which those of encrypted networks are derived. The first key encrypts. */
  readonly ring: readonly RingKey[];
  readonly paths: Pick<PathPlaneConfig, 'seed' | 'dataPort' | 'relayBytesPerSecond'>;
  readonly dataDir: string;
  readonly log: Log;
  readonly host: HostState;
  /** Gets the same tables, and is closed with the packet thread. */
  readonly kernel?: KernelPath<KernelFlows>;
  /** Turns the reason for the packet driver into that for the whole data path. */
  readonly explain?: (reason: string) => string;
}

/** The main thread's handle to the packet thread and the kernel path: publishes tables, transfers TAPs, reads counters. */
export class Dataplane {
  readonly kernel: KernelPath<KernelFlows> | undefined;
  readonly links: PortLinks;
  readonly pathCounters: PathCounters;
  /** Whether the driver supports encrypted networks. */
  readonly canEncrypt: boolean;
  readonly #driver: PacketIoKind;
  readonly #reason: string;
  readonly #keys: PeerKeys;
  readonly #nonces: NonceCounter;
  readonly #nonceTimer: NodeJS.Timeout;
  readonly #source: SourceWatch;
  readonly #worker: Worker;
  readonly #wakeFd: number | undefined;
  readonly #counters: Float64Array;
  readonly #ioCounters: Float64Array;
  #published: PublishedTables = NOTHING_PUBLISHED;
  #outliers: readonly VipOutliers[] = [];
  /** Barriers that the packet thread has not passed yet, oldest first. */
  readonly #barriers: { readonly number: number; readonly passed: Promise<void>; pass(): void }[] =
    [];
  #barrierCount = 0;
  /** No tables were published since the last barrier. */
  #isBarrierLast = false;
  #ring: readonly RingKey[] = [];
  #closing = false;

  private constructor(
    worker: Worker,
    config: DataplaneConfig,
    ready: Extract<DataplaneReport, { kind: 'ready' }>,
    counters: Float64Array,
    ioCounters: Float64Array,
    pathCounters: PathCounters,
    onFailure: (error: Error) => void,
  ) {
    this.#worker = worker;
    this.pathCounters = pathCounters;
    this.#driver = ready.driver;
    this.#reason = config.explain?.(ready.reason) ?? ready.reason;
    this.kernel = config.kernel;
    this.links = new PortLinks(config.kernel, ready.driver === 'native', config);
    this.canEncrypt = ready.canEncrypt;
    this.#wakeFd = ready.wakeFd;
    this.#counters = counters;
    this.#ioCounters = ioCounters;
    worker.on('error', onFailure);
    worker.on('message', (report: DataplaneReport) => {
      if (report.kind === 'passed') this.#passed(report.number);
      if (report.kind === 'outliers') this.#outliers = report.outliers;
    });
    worker.on('exit', () => {
      this.#passed(Number.POSITIVE_INFINITY);
      if (!this.#closing) onFailure(new Error('the packet thread exited'));
    });
    const staticVteps = config.staticVteps.flatMap(
      ({ address }) => canonicalAddress(address) ?? [],
    );
    this.#source = new SourceWatch(config.address, (address) => {
      this.#command({ kind: 'source', source: { address, staticVteps } });
      this.kernel?.setSource({ address, staticVteps });
    });
    this.#keys = new PeerKeys(config.self, config.ring);
    this.#nonces = new NonceCounter(config.dataDir, Date.now());
    this.#sendNonces();
    this.#nonceTimer = setInterval(() => {
      // Envelopes have other keys, so both use the same range.
      const used = Math.max(this.ioStats().datagramsSealed, pathCounters.read().envelopesEncrypted);
      if (this.#nonces.extend(used)) this.#sendNonces();
    }, NONCE_INTERVAL_MS).unref();
  }

  /**
   * Starts the packet thread and binds the VXLAN port.
   *
   * @param onFailure Called if the thread exits unexpectedly.
   * @throws SwarmError SWARM_PORT_TAKEN
   */
  static async open(
    config: DataplaneConfig,
    onFailure: (error: Error) => void,
  ): Promise<Dataplane> {
    const counters = newOverlayCounters(true);
    const ioCounters = new Float64Array(new SharedArrayBuffer(STATS_FIELDS.length * 8));
    const pathCounters = new PathCounters();
    const workerData: DataplaneWorkerData = {
      driver: config.driver,
      io: config.io,
      paths: { ...config.paths, self: config.self, counters: pathCounters.memory },
      counters: counters.buffer as SharedArrayBuffer,
      ioCounters: ioCounters.buffer as SharedArrayBuffer,
    };
    const worker = new Worker(new URL('./dataplane-worker.js', import.meta.url), {
      workerData,
      name: 'shoal-packets',
      // The thread closes TAPs that it did not open with fs.open(), about which Node would warn.
      trackUnmanagedFds: false,
      // The packet thread allocates almost nothing; a small heap keeps garbage collections short.
      resourceLimits: { maxYoungGenerationSizeMb: 8, maxOldGenerationSizeMb: 128 },
    });
    try {
      const ready = await firstReport(worker);
      config.kernel?.connect(ready.receiverFds);
      return new Dataplane(worker, config, ready, counters, ioCounters, pathCounters, onFailure);
    } catch (error) {
      await worker.terminate();
      throw error;
    }
  }

  /** What carries traffic between known endpoints at present. */
  get driver(): PacketIoKind | 'kernel' {
    return this.kernel !== undefined && this.kernel.bypassReason === undefined
      ? 'kernel'
      : this.#driver;
  }

  /** Why that driver is used. */
  get reason(): string {
    const bypass = this.kernel?.bypassReason;
    return bypass === undefined
      ? [this.#reason, ...(this.kernel?.limits ?? [])].join('; ')
      : kernelOffReason(bypass);
  }

  /** Replaces the swarm's keys. Datagrams in flight can be decrypted while their key is in the ring. */
  setRing(ring: readonly RingKey[]): void {
    if (isDeepStrictEqual(ring, this.#ring)) return;
    this.#isBarrierLast = false;
    this.commandPaths({ kind: 'ring', ring });
    this.#ring = ring;
    const keys = this.#keys.setRing(ring);
    if (keys.length > 0) this.#command({ kind: 'keys', keys });
  }

  /** Called when the node advertises another address. */
  move(address: string): void {
    if (!this.#closing) this.#source.move(address);
  }

  commandPaths(command: PathCommand): void {
    if (!this.#closing) this.#command({ kind: 'paths', command });
  }

  onFloodLimited(listener: (vni: number, limit: FloodKind) => void): void {
    this.#worker.on('message', (report: DataplaneReport) => {
      if (report.kind === 'flood-limited') listener(report.vni, report.limit);
    });
  }

  onPathEvent(listener: (event: PathEvent) => void): void {
    this.#worker.on('message', (report: DataplaneReport) => {
      if (report.kind === 'paths') listener(report.event);
    });
  }

  /** Replaces all detours. The kernel path punts what cannot be sent as VXLAN. */
  setDetours(detours: readonly Detour[]): void {
    this.commandPaths({ kind: 'detours', detours });
    this.kernel?.setPathLimits(
      new Map(
        detours.map(({ address, isVxlan, innerMtuBytes }) => [
          address,
          isVxlan ? innerMtuBytes : 0,
        ]),
      ),
    );
  }

  publish({ update, published }: TablesChange): void {
    this.#published = published;
    const keys = this.#keys.setTables(published);
    if ([keys, ...Object.values(update)].some((list) => list?.length > 0)) {
      this.#isBarrierLast = false;
      this.#command({ kind: 'tables', update, keys });
    }
    this.kernel?.apply(update);
  }

  /** Resolves when the packet thread uses the tables published last. */
  applied(): Promise<void> {
    const last = this.#barriers.at(-1);
    if (this.#isBarrierLast || this.#closing) return last?.passed ?? Promise.resolve();
    this.#barrierCount += 1;
    this.#isBarrierLast = true;
    const number = this.#barrierCount;
    let pass = () => {};
    const passed = new Promise<void>((resolve) => {
      pass = resolve;
    });
    this.#barriers.push({ number, passed, pass });
    this.#command({ kind: 'barrier', number });
    return passed;
  }

  /** Transfers a TAP to the packet thread. The tables published last must contain the port `id`. */
  addPort(id: string, fd: number): void {
    const index = this.#published.portIndexes.get(id);
    if (index === undefined) throw new Error(`port ${id} is not in the tables`);
    this.kernel?.addPort(id, index);
    this.#command({ kind: 'add-port', index, fd });
  }

  /** Closes the TAP of a port. Must precede the tables without that port. */
  removePort(id: string): void {
    const index = this.#published.portIndexes.get(id);
    if (index !== undefined) this.#command({ kind: 'remove-port', index });
  }

  /** Whether a port answers new flows while no agent runs. */
  servesWithoutAgent(id: string): boolean {
    return this.driver === 'kernel' && this.kernel?.hasPort(id) === true;
  }

  get tables(): Tables {
    return this.#published.tables;
  }

  overlayStats(): OverlayStats {
    const stats = readOverlayStats(this.#counters);
    this.kernel?.flows.deliverEvents();
    return this.kernel
      ? withKernelTotals(
          stats,
          this.kernel.counters(),
          this.kernel.drops(),
          this.kernel.flows.vips.totals,
        )
      : stats;
  }

  /** VIP services whose tasks this node has ever ejected as outliers. */
  vipOutliers(): readonly VipOutliers[] {
    return this.kernel?.flows.vips.addOutliers(this.#outliers) ?? this.#outliers;
  }

  ioStats(): PacketIoStats {
    const stats = readStats(this.#ioCounters);
    return this.kernel ? withKernelIo(stats, this.kernel.counters()) : stats;
  }

  /** @param forget Also removes the kernel path, which otherwise forwards until the next start. */
  async close(forget: boolean): Promise<void> {
    if (!this.#closing) this.#source.close();
    this.#closing = true;
    clearInterval(this.#nonceTimer);
    const stopped = new Promise<void>((resolve) => {
      this.#worker.once('exit', () => resolve());
      setTimeout(resolve, STOP_TIMEOUT_MS).unref();
    });
    this.#command({ kind: 'stop' });
    await stopped;
    await this.#worker.terminate();
    await this.kernel?.close(forget);
  }

  #passed(number: number): void {
    for (let first = this.#barriers[0]; first !== undefined; first = this.#barriers[0]) {
      if (first.number > number) return;
      this.#barriers.shift();
      first.pass();
    }
  }

  #sendNonces(): void {
    const { first, count } = this.#nonces;
    this.#command({ kind: 'nonces', first, count });
  }

  #command(command: DataplaneCommand): void {
    this.#worker.postMessage(command);
    // With the native driver the thread sleeps in epoll_wait(2), which messages do not interrupt.
    if (this.#wakeFd !== undefined) signalEventfd(this.#wakeFd);
  }
}

function firstReport(worker: Worker): Promise<Extract<DataplaneReport, { kind: 'ready' }>> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () => reject(new Error('the packet thread did not start in time')),
      START_TIMEOUT_MS,
    );
    const fail = (error: Error) => {
      clearTimeout(timer);
      reject(error);
    };
    worker.once('error', fail);
    worker.once('exit', (code) =>
      fail(new Error(`the packet thread exited at startup (exit ${code})`)),
    );
    worker.once('message', (report: DataplaneReport) => {
      // Without an event name this would also remove the worker's own listeners, which start and stop its port.
      for (const event of ['error', 'exit', 'message']) worker.removeAllListeners(event);
      if (report.kind === 'ready') {
        clearTimeout(timer);
        resolve(report);
      } else if (report.kind === 'port-taken') {
        const by = portHolder('udp', report.port);
        fail(
          new SwarmError(
            { code: 'SWARM_PORT_TAKEN', port: report.port, protocol: 'udp', by },
            `the data path port ${report.port}/udp is taken by ${by}: stop it, or choose another with --data-path-port`,
          ),
        );
      } else {
        fail(new Error(report.kind === 'failed' ? report.message : `unexpected ${report.kind}`));
      }
    });
  });
}
