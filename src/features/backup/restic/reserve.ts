/**
 * restic must write a lock and a new index before it can delete anything, so a repository without any free space stays
 * full. A file of random bytes beside restic's own, which restic ignores, holds that space until it is needed.
 * S3 gets none: its quotas are not exact, so deleting a small object would not lift one.
 */
import { randomBytes } from 'node:crypto';
import { readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sumOf } from '../../../base/collections.ts';
import { parseLocation } from '../../../model/backup/settings.ts';
import { planReserve } from '../core/full-repository.ts';
import { withScratch } from '../node/scratch.ts';
import type { RunRestic } from './extract.ts';

const NAME = 'shoal-reserve';
const PARTIAL = `${NAME}.partial`;
const CHUNK_BYTES = 1 << 20;
const LISTING_BYTES_MAX = 16 << 20;

interface Storage {
  measure(): Promise<{ readonly indexBytes: number; readonly reserveBytes: number }>;
  /** Replaces the reserve only once the new one is complete. */
  write(bytes: number): Promise<void>;
  remove(name: string): Promise<unknown>;
}

/** Zeros would take no space on a filesystem that compresses. */
function* generateFiller(bytes: number) {
  for (let left = bytes; left > 0; left -= CHUNK_BYTES)
    yield randomBytes(Math.min(left, CHUNK_BYTES));
}

function openDirectory(root: string): Storage {
  const sizeOf = async (path: string) => (await stat(join(root, path)).catch(() => {}))?.size ?? 0;
  return {
    async measure() {
      let indexBytes = 0;
      for (const name of await readdir(join(root, 'index')))
        indexBytes += await sizeOf(`index/${name}`);
      return { indexBytes, reserveBytes: await sizeOf(NAME) };
    },
    async write(bytes) {
      await writeFile(join(root, PARTIAL), generateFiller(bytes));
      await rename(join(root, PARTIAL), join(root, NAME));
    },
    remove: (name) => rm(join(root, name), { force: true }),
  };
}

/** OpenSSH's `sftp` stops at the first command that fails, unless that begins with a hyphen. */
function openSftp(run: RunRestic, dataDir: string, repository: string): Storage {
  const root = repository.replace(/^sftp:(?:\/\/[^/]*\/|[^@]*@(?:\[[^\]]*\]|[^:]*):)/, '');
  const runBatch = (commands: readonly string[], fillerBytes = 0) =>
    withScratch(dataDir, 'disk', async (path) => {
      await writeFile(join(path, 'filler'), generateFiller(fillerBytes));
      const lines = [`cd "${root.replace(/["\\]/g, '\\$&')}"`, ...commands, ''];
      await writeFile(join(path, 'batch'), lines.join('\n'));
      return run(['-b', 'batch', 'repository'], {
        program: 'sftp',
        directory: { path, isWritable: false },
        outputBytesMax: LISTING_BYTES_MAX,
      });
    });
  return {
    async measure() {
      const listing = (await runBatch(['ls -ln index', `-ls -ln ${NAME}`])).toString();
      const files = listing.split('\n').filter((line) => line.startsWith('-'));
      const sum = (isReserve: boolean) =>
        sumOf(files, (line) =>
          line.endsWith(NAME) === isReserve ? Number(line.split(/ +/)[4]) : 0,
        );
      return { indexBytes: sum(false), reserveBytes: sum(true) };
    },
    async write(bytes) {
      await runBatch([`put filler ${PARTIAL}`, `-rm ${NAME}`, `rename ${PARTIAL} ${NAME}`], bytes);
    },
    remove: (name) => runBatch([`-rm ${name}`]),
  };
}

export class Reserve {
  readonly #storage: Storage | undefined;

  constructor(run: RunRestic, dataDir: string, repository: string) {
    const kind = parseLocation(repository)?.kind;
    if (kind === 'directory') this.#storage = openDirectory(repository);
    if (kind === 'sftp') this.#storage = openSftp(run, dataDir, repository);
  }

  /** Creates or grows the reserve, if there is space for it. */
  async fill(): Promise<void> {
    const storage = this.#storage;
    if (storage === undefined) return;
    const { indexBytes, reserveBytes } = await storage.measure();
    for (const bytes of planReserve(indexBytes, reserveBytes))
      try {
        return await storage.write(bytes);
      } catch {
        await storage.remove(PARTIAL);
      }
  }

  async release(): Promise<void> {
    await this.#storage?.remove(NAME);
  }
}
