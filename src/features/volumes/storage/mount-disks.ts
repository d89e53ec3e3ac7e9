/**
 * Records the disk of each mount of a pinned replica. Without its disk, the path is an
 * ordinary directory, which a database fills with a new, empty database. So files there prove nothing, and only the
 * user can say that the disk is gone for good.
 *
 * A disk is identified by its mount point, because device numbers can change at a reboot, and a replacement disk with
 * the restored data is as good as the old one.
 */
import { readFile, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import { readFileIfAny, writeFileAtomic } from '../../../base/io/durable-files.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { parseJson } from '../../../base/json.ts';
import { parseMounts } from '../../../base/mountinfo.ts';
import { parentOf } from '../../../base/paths.ts';
import type { MountDisk } from '../../../model/data-identity.ts';
import { mountDiskSchema } from '../../../model/data-schemas.ts';

/** Beyond this, the oldest records are dropped. */
const RECORDS_MAX = 4_096;

const fileSchema = z.object({ schema: z.literal(1), mounts: z.array(mountDiskSchema) });
/** Task starts and backups change the same file. */
const writes = new KeyedQueue<string>();

async function readMountPoints(): Promise<ReadonlySet<string>> {
  const mounts = parseMounts(await readFile('/proc/self/mountinfo', 'utf8'));
  return new Set(mounts.map(({ target }) => target));
}

export class MountDisks {
  readonly #path: string;
  readonly #readMountPoints: typeof readMountPoints;

  constructor(dataDir: string, read = readMountPoints) {
    this.#path = join(dataDir, 'mount-disks.json');
    this.#readMountPoints = read;
  }

  /** Returns the recorded mounts whose disk is not mounted. @throws If the records are corrupt. */
  async listLost(): Promise<MountDisk[]> {
    const known = await this.#read();
    if (known.length === 0) return [];
    const mounted = await this.#readMountPoints();
    return known.filter(({ disk }) => !mounted.has(disk));
  }

  /**
   * Records the disk that holds `path`, unless the source has lost its recorded one. Writes only after a change.
   *
   * @param isVerified The data at `path` is known to be the right one, whatever disk it was on.
   */
  async record(source: string, path: string, isVerified = false): Promise<void> {
    let disk = await realpath(path).catch(() => undefined);
    if (disk === undefined) return;
    const mounted = await this.#readMountPoints();
    while (disk !== '/' && !mounted.has(disk)) disk = parentOf(disk);
    // The root filesystem cannot vanish.
    const own = disk === '/' ? [] : [{ source, disk }];
    await this.#change((known) => {
      const before = known.find((one) => one.source === source)?.disk ?? '/';
      const isLost = before !== '/' && !mounted.has(before) && !isVerified;
      if (before === disk || isLost) return undefined;
      return [...known.filter((one) => one.source !== source), ...own].slice(-RECORDS_MAX);
    });
  }

  /** The user has accepted what is at these sources now. */
  forget(sources: readonly string[]): Promise<void> {
    return this.#change((known) => known.filter(({ source }) => !sources.includes(source)));
  }

  #change(edit: (known: MountDisk[]) => MountDisk[] | undefined): Promise<void> {
    return writes.run(this.#path, async () => {
      const mounts = edit(await this.#read());
      if (mounts) await writeFileAtomic(this.#path, JSON.stringify({ schema: 1, mounts }));
    });
  }

  async #read(): Promise<MountDisk[]> {
    const bytes = await readFileIfAny(this.#path);
    if (bytes === undefined) return [];
    const { data } = fileSchema.safeParse(parseJson(bytes.toString()));
    if (data !== undefined) return data.mounts;
    throw new Error(`${this.#path} is corrupt: check that all disks are mounted, and delete it`);
  }
}
