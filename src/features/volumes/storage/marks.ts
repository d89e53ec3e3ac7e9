/** A volume's mark is a file beside its folder `_data`, so it shares the volume's fate and is not among the user's files. */
import { access, mkdir, open, opendir, readdir, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import * as z from 'zod';
import { readFileIfAny, syncFolder, writeFileAtomic } from '../../../base/io/durable-files.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { flushed } from '../../../base/io/slow-disk.ts';
import { parseJson } from '../../../base/json.ts';
import type { DataCopy, DataMark } from '../../../model/data-identity.ts';
import { markSchema } from '../../../model/data-schemas.ts';
import type { StoredVolume } from './stores.ts';

const storedMark = markSchema.extend({
  schema: z.literal(1),
  /** The task that started last, and its node. */
  taskId: z.string().optional(),
  nodeId: z.string().optional(),
  /** These containers ran beside the replica when it got its identity, and may go on doing so. */
  sharedWith: z.array(z.string()).optional(),
});

export type StoredMark = Omit<z.infer<typeof storedMark>, 'schema'>;

export interface StoredCopy extends DataCopy {
  readonly mark?: StoredMark | Exclude<DataCopy['mark'], DataMark>;
}

export const markRequest = z.object({
  /** The volume is a verified copy of the one with this mark. */
  copyOf: markSchema.optional(),
  supersede: markSchema
    .pick({ id: true, generation: true })
    .extend({ hostname: z.string() })
    .optional(),
});
export type MarkRequest = z.infer<typeof markRequest>;

/** Without `mark` the volume can have none. */
export const markAnswer = z.object({ exists: z.boolean(), mark: markSchema.optional() });
export type MarkAnswer = z.infer<typeof markAnswer>;

type Place = Pick<StoredVolume, 'folder' | 'isForeign'>;

const locateMark = (folder: string) => join(dirname(folder), 'shoal-data.json');

/** A new ext4 file system has the folder `lost+found`. */
async function hasNoData(folder: string): Promise<boolean> {
  for await (const { name } of await opendir(folder)) if (name !== 'lost+found') return false;
  return true;
}

/** A disk writes this much as a whole or not at all. */
const SECTOR_BYTES = 512;

/**
 * Writes durably into an existing file of one sector, and pads with spaces. The size stays, so the file system has
 * nothing else to flush: a new file would cost a crash loop some 100 kB at each start and end.
 *
 * @returns False if there is no such file with room for the text.
 */
async function overwriteSector(path: string, text: string): Promise<boolean> {
  const file = await open(path, 'r+').catch(() => undefined);
  if (file === undefined) return false;
  try {
    const { size, nlink } = await file.stat();
    // Another link may be a backup.
    if (size > SECTOR_BYTES || size < Buffer.byteLength(text) || nlink > 1) return false;
    const bytes = Buffer.alloc(size, ' ');
    bytes.write(text);
    await file.writeFile(bytes);
    await flushed(file.datasync());
    return true;
  } finally {
    await file.close();
  }
}

export const readStoredMark = ({ mark }: StoredCopy) =>
  typeof mark === 'object' ? mark : undefined;

/** The marks of one node. The simulator replaces the three methods that touch the disk. */
export class Marks {
  readonly #changes = new KeyedQueue<string>();

  /** Runs one change of each volume's mark at a time. */
  lock<Result>(folder: string, work: () => Promise<Result>): Promise<Result> {
    return this.#changes.run(folder, work);
  }

  async read({ folder, isForeign }: Place): Promise<StoredCopy> {
    const isVisible = await access(dirname(folder)).then(
      () => true,
      () => false,
    );
    // A folder that cannot be read may have data.
    if (isForeign || !isVisible || basename(folder) !== '_data')
      return { mark: 'unreadable', isEmpty: false };
    const isEmpty = await hasNoData(folder).catch(async () => {
      const names = await readdir(dirname(folder));
      return !names.includes('_data');
    });
    const bytes = await readFileIfAny(locateMark(folder)).catch(() => Buffer.alloc(0));
    if (bytes === undefined) return { isEmpty };
    return { mark: storedMark.safeParse(parseJson(bytes.toString())).data ?? 'damaged', isEmpty };
  }

  async write(folder: string, mark: StoredMark): Promise<void> {
    // An engine starts no container on a volume whose folder was deleted.
    await mkdir(folder, { recursive: true });
    // The files reach the disk before a mark that vouches for them, or a power failure would look like their deletion.
    const old = readStoredMark(await this.read({ folder, isForeign: false }));
    if (mark.hasFiles && !old?.hasFiles) await syncFolder(folder);
    const text = `${JSON.stringify({ ...mark, schema: 1 })}\n`;
    if (!(await overwriteSector(locateMark(folder), text)))
      await writeFileAtomic(locateMark(folder), text);
  }

  async remove(folder: string): Promise<void> {
    await rm(locateMark(folder), { force: true });
    await syncFolder(dirname(folder));
  }
}
