import { readFile, realpath } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { findRunDir, SERVICE_RUN_DIR } from '../../../base/io/run-directory.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { DiskSpace } from '../../../model/disk-space.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import type { EngineStorage } from '../../../runtime/index.ts';
import {
  type DiskUse,
  describeShortage,
  findShortage,
  type Shortage,
  type Usage,
} from '../core/filesystems.ts';
import { findLocalDevice, type MountPoint, parseMountTable } from '../wire/mount-table.ts';
import { listPlaces, measureUsage, type Place } from './disk-usage.ts';

/** A report waits this long for a slow step, whose result then appears in a later report. */
const WAIT_MS = 200;
const DISCOVERY_MS = 30_000;
const RESCAN_MS = 1_800_000;
const TASK_MOUNTS_MAX = 256;

interface DiskSources {
  readonly dataDir: string;
  /** Returns `undefined` while no engine responds. */
  engine(): EngineStorage | undefined;
  tasks(): readonly TaskObject[];
}

interface Watched {
  readonly path: string;
  readonly use: DiskUse;
}

interface Scan extends Shortage {
  readonly atMs: number;
  readonly usages: readonly Usage[];
}

const readMounts = async () => parseMountTable(await readFile('/proc/self/mountinfo', 'utf8'));

/** Checks the table before it resolves symbolic links, so that it does not touch a remote filesystem. */
async function locate(mounts: readonly MountPoint[], path: string) {
  const real = findLocalDevice(mounts, path) && (await realpath(path).catch(() => undefined));
  const device = real && findLocalDevice(mounts, real);
  return real && device ? { real, device } : undefined;
}

/**
 * Reports the filesystems of a node that are filling up. It works only when a report is requested, and writes nothing.
 * At most one discovery and one scan run at a time, so a hanging mount cannot use up the thread pool.
 */
export class DiskWatch {
  readonly #sources: DiskSources;
  readonly #data: Watched;
  /** One path on each filesystem other than that of the data directory. */
  #others: readonly Watched[] = [];
  /** Kept while the engine is down, because a full disk may be the reason. */
  #engineDirectories: Awaited<ReturnType<EngineStorage['directories']>> | undefined;
  #nextDiscoveryMs = Number.NEGATIVE_INFINITY;
  #isScanning = false;
  readonly #scans = new Map<string, Scan>();

  constructor(sources: DiskSources) {
    this.#sources = sources;
    this.#data = { path: resolve(sources.dataDir), use: 'data' };
  }

  async find(nowMs = performance.now()): Promise<DetectedProblem[]> {
    if (nowMs >= this.#nextDiscoveryMs) await waitAtMost(WAIT_MS, this.#discover(nowMs));
    const isInLab = findRunDir(this.#data.path) !== SERVICE_RUN_DIR;
    const problems = new Map<string, DetectedProblem>();
    for (const { path, use } of [this.#data, ...this.#others]) {
      const disk = await measureSpace(path).catch(() => undefined);
      const shortage = disk && findShortage(disk, use, isInLab);
      if (disk && shortage) problems.set(path, await this.#describe(disk, shortage, nowMs));
    }
    for (const path of this.#scans.keys()) if (!problems.has(path)) this.#scans.delete(path);
    return [...problems.values()];
  }

  async #discover(nowMs: number): Promise<void> {
    this.#nextDiscoveryMs = Number.POSITIVE_INFINITY;
    const directories = await this.#sources
      .engine()
      ?.directories()
      .catch(() => undefined);
    this.#engineDirectories = directories ?? this.#engineDirectories;
    const mounts = await readMounts().catch(() => []);
    const byDevice = new Map<string, Watched>();
    for (const watched of this.#listPaths()) {
      const { device } = (await locate(mounts, watched.path)) ?? {};
      if (device !== undefined && !byDevice.has(device)) byDevice.set(device, watched);
    }
    this.#others = byDevice
      .values()
      .filter((one) => one !== this.#data)
      .toArray();
    this.#nextDiscoveryMs = nowMs + DISCOVERY_MS;
  }

  /** The first path on a filesystem decides how strictly it is evaluated. */
  #listPaths(): Watched[] {
    const { path: dataDir } = this.#data;
    const engine = this.#engineDirectories;
    const mounted = this.#sources
      .tasks()
      .filter(({ status }) => !isTerminal(status.state))
      .flatMap(({ spec: { container } }) => {
        const volumes = isHostImage(container.image)
          ? join(dataDir, 'host/volumes')
          : engine?.volumes;
        return (container.mounts ?? []).flatMap(({ type, source, readOnly }) => {
          if (!source || readOnly) return [];
          if (type === 'bind') return resolve('/', source);
          return type === 'volume' && volumes ? join(volumes, source, '_data') : [];
        });
      });
    const label = (use: DiskUse, paths: readonly string[]) => paths.map((path) => ({ path, use }));
    return [
      this.#data,
      ...label(
        'data',
        ['control', 'images', 'host'].map((name) => join(dataDir, name)),
      ),
      ...label(
        'engine',
        engine ? [engine.root, engine.layers, engine.containers, engine.volumes] : [],
      ),
      ...label('run', [findRunDir(dataDir)]),
      ...label('mount', [...new Set(mounted)].slice(0, TASK_MOUNTS_MAX)),
    ];
  }

  async #describe(disk: DiskSpace, shortage: Shortage, nowMs: number): Promise<DetectedProblem> {
    const current = () => {
      const scan = this.#scans.get(disk.path);
      return scan?.resource === shortage.resource ? scan : undefined;
    };
    const last = current();
    const isFresh = last?.severity === shortage.severity && nowMs - last.atMs < RESCAN_MS;
    if (!isFresh && !this.#isScanning) {
      this.#isScanning = true;
      const scanned = this.#scan(disk.path, shortage)
        .catch(() => [])
        .then((usages) => {
          this.#scans.set(disk.path, { ...shortage, atMs: nowMs, usages });
          this.#isScanning = false;
        });
      await waitAtMost(WAIT_MS, scanned);
    }
    return describeShortage(disk, shortage, current()?.usages ?? []);
  }

  async #scan(path: string, { resource }: Shortage): Promise<Usage[]> {
    const mounts = await readMounts();
    const { device } = (await locate(mounts, path)) ?? {};
    const watched = this.#listPaths().map((one) => one.path);
    const places: Place[] = [];
    for (const place of await listPlaces(this.#data.path, this.#sources.engine(), watched)) {
      const found = await locate(mounts, place.path);
      if (found && found.device === device) places.push({ ...place, path: found.real });
    }
    return measureUsage(places, resource);
  }
}
