import * as z from 'zod';
import { compareText } from '../../../base/collections.ts';
import { parseJson } from '../../../base/json.ts';

const SAMPLES_MAX = 8;
const SAMPLE_BYTES_MAX = 512 << 10;
/** The limit for the only sample of a snapshot without small files, such as photos or a dump. */
const LARGE_SAMPLE_BYTES_MAX = 16 << 20;
/** restic takes these for a pattern. JSON cannot carry a name that is not UTF-8. */
const UNSELECTABLE = /[*?[\\\p{Cc}\ufffd]/u;
/** The path must also fit below the directory into which it is restored. */
const PATH_CHARS_MAX = 512;

const fileLine = z.object({
  type: z.literal('file'),
  path: z.string(),
  size: z.number().default(0),
  /** RFC 3339 in one time zone, so it sorts as text. */
  mtime: z.string(),
});
type ListedFile = z.output<typeof fileLine>;

/** Sums the file sizes in the output of `restic ls --json`, and picks a few files that are cheap to restore. */
export class ListingCensus {
  #fileBytes = 0;
  /** The newest first, because this backup has probably uploaded those. */
  #small: ListedFile[] = [];
  #smallestLarge: ListedFile | undefined;

  get fileBytes(): number {
    return this.#fileBytes;
  }

  listSamples(): string[] {
    const files = this.#small.length > 0 ? this.#small : [this.#smallestLarge];
    return files.flatMap((file) => file?.path ?? []);
  }

  addLine(line: string): void {
    const { data: file } = fileLine.safeParse(parseJson(line));
    if (file === undefined) return;
    const { path, size } = file;
    this.#fileBytes += size;
    if (size === 0 || path.length > PATH_CHARS_MAX || UNSELECTABLE.test(path)) return;
    if (size <= SAMPLE_BYTES_MAX)
      this.#small = [...this.#small, file]
        .sort((a, b) => compareText(b.mtime, a.mtime))
        .slice(0, SAMPLES_MAX);
    else if (size <= (this.#smallestLarge?.size ?? LARGE_SAMPLE_BYTES_MAX))
      this.#smallestLarge = file;
  }
}
