import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** The blob store deletes a mark like any partial blob. */
export const MARK_SUFFIX = '.download.part';

/** Records, in empty files beside the blobs, the images whose download has received bytes and has not ended. */
export class DownloadMarks {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  isUnfinished(image: string): boolean {
    return existsSync(this.#pathOf(image));
  }

  /** Setting a mark again renews it. Best effort: without its mark, a download is only not resumed by the next agent. */
  async setUnfinished(image: string, isUnfinished: boolean): Promise<void> {
    const path = this.#pathOf(image);
    try {
      if (!isUnfinished) return await rm(path, { force: true });
      await mkdir(this.#folder, { recursive: true, mode: 0o700 });
      await writeFile(path, '', { mode: 0o600 });
    } catch {}
  }

  #pathOf(image: string): string {
    return join(this.#folder, createHash('sha256').update(image).digest('hex') + MARK_SUFFIX);
  }
}
