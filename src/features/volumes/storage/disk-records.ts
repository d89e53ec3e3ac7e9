/**
 * Tells a deleted volume from one whose disk is not mounted. Both are missing or empty, and the mark is gone with the
 * files. So the agent records, in its own data directory, the inodes of each pinned volume and of the runtime's volume
 * root: an unmounted disk uncovers other directories. Device numbers are not used, because a reboot can change them.
 */
import { lstat, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as z from 'zod';
import { errorCode } from '../../../base/error.ts';
import { readFileIfAny, writeFileAtomic } from '../../../base/io/durable-files.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { parseJson } from '../../../base/json.ts';
import { VOLUME_RUNTIMES } from '../../../model/data-values.ts';
import { isClaimOf } from '../../../model/pins.ts';
import type { NodeVolume } from '../../../model/volumes.ts';

/** Beyond this, the oldest records are dropped. */
const RECORDS_MAX = 4_096;

const recordSchema = z.object({
  name: z.string(),
  runtime: z.enum(VOLUME_RUNTIMES),
  /** `ROOT/NAME/_data` */
  folder: z.string(),
  inode: z.number(),
  rootInode: z.number(),
  atMs: z.number(),
});
const fileSchema = z.object({ schema: z.literal(1), volumes: z.array(recordSchema) });

type DiskRecord = z.infer<typeof recordSchema>;
type Named = Pick<NodeVolume, 'name' | 'runtime'>;

const readRootInode = async (folder: string) => (await stat(dirname(dirname(folder)))).ino;

async function isDeleted(record: DiskRecord, listed: NodeVolume | undefined): Promise<boolean> {
  const { folder, inode, rootInode, atMs } = record;
  if (listed?.isEmpty === false || (await readRootInode(folder)) !== rootInode) return false;
  if (listed === undefined)
    return lstat(dirname(folder)).then(
      () => false,
      (error) => errorCode(error) === 'ENOENT',
    );
  // The directory was emptied or created again. An uncovered mount point is another directory, and an older one.
  const { ino, birthtimeMs } = await stat(folder);
  return (ino === inode && listed.mark !== undefined) || birthtimeMs > atMs;
}

/** A volume without a record never counts as deleted, so a lost or damaged file only makes replicas wait. */
export class DiskRecords {
  readonly #path: string;
  readonly #writes = new KeyedQueue<string>();

  constructor(path: string) {
    this.#path = path;
  }

  /** Writes only if the volume's place has changed. */
  record({ name, runtime }: Named, folder: string): Promise<void> {
    return this.#writes.run(this.#path, async () => {
      const [{ ino: inode }, rootInode] = [await stat(folder), await readRootInode(folder)];
      const place = { name, runtime, folder, inode, rootInode };
      const known = await this.#read();
      if (known.some(({ atMs: _, ...one }) => isDeepStrictEqual(one, place))) return;
      const others = known.filter((one) => !isClaimOf(one, place));
      const volumes = [...others, { ...place, atMs: Date.now() }].slice(-RECORDS_MAX);
      await writeFileAtomic(this.#path, JSON.stringify({ schema: 1, volumes }));
    });
  }

  /** Returns the recorded volumes that are missing or empty although their disk is present. */
  async listDeleted(listed: readonly NodeVolume[]): Promise<Named[]> {
    const byKey = new Map(listed.map((one) => [`${one.runtime} ${one.name}`, one]));
    const deleted: Named[] = [];
    for (const record of await this.#read()) {
      const { name, runtime } = record;
      if (await isDeleted(record, byKey.get(`${runtime} ${name}`)).catch(() => false))
        deleted.push({ name, runtime });
    }
    return deleted;
  }

  async #read(): Promise<DiskRecord[]> {
    const bytes = await readFileIfAny(this.#path).catch(() => undefined);
    return fileSchema.safeParse(parseJson(bytes?.toString() ?? '')).data?.volumes ?? [];
  }
}
