import * as z from 'zod';
import { errorMessage } from '../../../base/error.ts';
import { readFileIfAny, writeFileAtomic } from '../../../base/io/durable-files.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import { parseJson } from '../../../base/json.ts';
import type { Logger } from '../../../base/logger.ts';
import type { NewImage } from '../../../runtime/index.ts';
import { imageKey, type PulledImage } from '../core/garbage.ts';

/** Beyond this, the oldest records are dropped, and their images are never collected. */
const RECORDS_MAX = 8192;

const fileSchema = z.object({
  schema: z.literal(1),
  images: z.array(
    z.object({ image: z.string(), id: z.string(), ownsName: z.boolean(), atMs: z.number() }),
  ),
});

/** Records the images that Shoal has pulled, because an engine cannot label them. A lost record only keeps an image. */
export class PullLedger {
  readonly #path: string;
  readonly #log: Logger;
  readonly #queue = new OperationQueue();
  #records: readonly PulledImage[] | undefined;

  constructor(path: string, log: Logger) {
    this.#path = path;
    this.#log = log;
  }

  async add({ image, id, previousId }: NewImage, atMs: number): Promise<void> {
    await this.#update((records) => {
      const find = (sought: string) =>
        records.find((one) => one.id === sought && imageKey(one.image) === imageKey(image));
      const ownsName = previousId === undefined || find(previousId)?.ownsName === true;
      const others = records.filter((one) => one.id !== id || one.image !== image);
      return [...others, { image, id, ownsName, atMs }].slice(-RECORDS_MAX);
    });
  }

  /** Drops the other records, and returns the remaining ones. Writes only if that changes anything. */
  retain(isKept: (record: PulledImage) => boolean): Promise<readonly PulledImage[]> {
    return this.#update((records) => (records.every(isKept) ? records : records.filter(isKept)));
  }

  #update(change: (records: readonly PulledImage[]) => readonly PulledImage[]) {
    return this.#queue.run(async () => {
      const before = this.#records ?? (await this.#read());
      const images = change(before);
      this.#records = images;
      // Collection must go on when the disk is full. The next change saves everything.
      if (images !== before)
        await writeFileAtomic(this.#path, JSON.stringify({ schema: 1, images })).catch((error) =>
          this.#log.warn({ error: errorMessage(error) }, 'list of pulled images not saved'),
        );
      return images;
    });
  }

  async #read(): Promise<readonly PulledImage[]> {
    const bytes = await readFileIfAny(this.#path);
    if (bytes === undefined) return [];
    const { data } = fileSchema.safeParse(parseJson(bytes.toString()));
    if (data === undefined)
      this.#log.warn({ path: this.#path }, 'list of pulled images is damaged; its images are kept');
    return data?.images ?? [];
  }
}
