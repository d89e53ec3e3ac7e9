import { bytesOf } from './log.ts';
import type { LogEntry, LogIndex } from './types.ts';

/**
 * Decides how many committed entries stay in memory, so that this member can serve a slightly lagging follower if it
 * becomes the leader. The log is divided into spans of `spanBytes`, and the tail is the last complete span and
 * everything after it. Evicting whole spans keeps the cost per entry constant.
 */
export class LogTail {
  readonly #spanBytes: number;
  #evictableIndex: LogIndex = 0;
  #spanEndIndex: LogIndex = 0;
  /** Size of the entries after `#spanEndIndex`. */
  #bytes = 0;

  constructor(spanBytes: number) {
    this.#spanBytes = spanBytes;
  }

  /** The last entry before the tail; 0 if there is none. */
  get evictableIndex(): LogIndex {
    return this.#evictableIndex;
  }

  onCommitted({ index, data }: LogEntry): void {
    this.#bytes += bytesOf(data);
    if (this.#bytes < this.#spanBytes) return;
    this.#evictableIndex = this.#spanEndIndex;
    this.#spanEndIndex = index;
    this.#bytes = 0;
  }
}
