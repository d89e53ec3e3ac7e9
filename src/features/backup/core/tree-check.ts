import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';

/** Enough for about three million entries in one directory. */
const MEMORY_BYTES_MAX = 256 << 20;
const costOf = (text: string) => 64 + text.length;

const entryLine = z.object({ name: z.string(), type: z.string(), path: z.string() });

/**
 * Checks the output of `restic ls --json` for trees that no backup produces, and with which a restore could reach outside
 * its target: a mount that is a symbolic link, a name that is a path, or a name that occurs twice.
 */
export class TreeCheck {
  #isSafe = true;
  #hasHeader = false;
  #bytes = 0;
  /** For each directory above the current entry: the names so far. The listing is depth-first. */
  readonly #open: Set<string>[] = [];
  /** JSON replaces bytes that are not UTF-8, so several real files can have one path. Then all or none must be links. */
  readonly #ambiguous = new Map<string, boolean>();

  get isSafe(): boolean {
    return this.#isSafe;
  }

  addLine(line: string): void {
    if (this.#hasHeader) this.#isSafe &&= this.#accepts(line);
    this.#hasHeader = true;
  }

  #accepts(line: string): boolean {
    const { data } = entryLine.safeParse(parseJson(line));
    if (data === undefined) return false;
    const { name, type, path } = data;
    if (['', '.', '..'].includes(name) || name.includes('/')) return false;
    const depth = path.split('/').length - 2;
    if (depth === 0 && type !== 'dir' && type !== 'file') return false;
    if (path.includes('\ufffd')) {
      const isLink = type === 'symlink';
      return (
        this.#ambiguous.getOrInsertComputed(path, () => isLink) === isLink && this.#remember(path)
      );
    }
    for (const closed of this.#open.splice(depth + 1))
      for (const one of closed) this.#bytes -= costOf(one);
    const siblings = this.#open[depth] ?? new Set<string>();
    this.#open[depth] = siblings;
    if (siblings.has(name)) return false;
    siblings.add(name);
    return this.#remember(name);
  }

  #remember(text: string): boolean {
    this.#bytes += costOf(text);
    return this.#bytes <= MEMORY_BYTES_MAX;
  }
}
