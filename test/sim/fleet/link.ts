import { Duplex } from 'node:stream';
import type { Counts } from './counts.ts';
import type { Process, VirtualTime } from './virtual-time.ts';

/** One way, within a data centre. */
export const LATENCY_MS = 0.25;

export interface Host extends Process {
  readonly counts: Counts;
  /** Hosts reach each other if this is the same number. */
  side: number;
}

/** One end of a connection. If bytes are lost in a partition, the first write after it finds the connection reset. */
export class LinkEnd extends Duplex {
  readonly #time: VirtualTime;
  readonly #host: Host;
  readonly #ends: readonly LinkEnd[];
  #isBroken = false;
  /** Bytes that this accepts are counted, but cause no event. */
  absorbs: ((bytes: Buffer) => boolean) | undefined;

  static pair(time: VirtualTime, a: Host, b: Host): [LinkEnd, LinkEnd] {
    const ends: LinkEnd[] = [];
    ends.push(new LinkEnd(time, a, ends), new LinkEnd(time, b, ends));
    return ends as [LinkEnd, LinkEnd];
  }

  private constructor(time: VirtualTime, host: Host, ends: readonly LinkEnd[]) {
    super();
    this.#ends = ends;
    this.#time = time;
    this.#host = host;
  }

  get #other(): LinkEnd {
    return this.#ends.find((end) => end !== this)!;
  }

  override _read(): void {}

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const other = this.#other;
    const bytes = chunks.reduce((sum, { chunk }) => sum + chunk.length, 0);
    this.#host.counts.add(bytes);
    if (this.#host.side !== other.#host.side) this.#isBroken = other.#isBroken = true;
    else if (this.#isBroken) this.destroy();
    else {
      other.#host.counts.add(bytes);
      const wanted = chunks.filter(({ chunk }) => other.absorbs?.(chunk) !== true);
      if (wanted.length > 0)
        this.#time.after(LATENCY_MS, other.#host, () => {
          for (const { chunk } of wanted) if (!other.destroyed) other.push(chunk);
        });
    }
    done();
  }

  override _destroy(_: Error | null, done: () => void): void {
    const other = this.#other;
    if (this.#host.side !== other.#host.side) other.#isBroken = true;
    else this.#time.after(LATENCY_MS, other.#host, () => other.destroy());
    done();
  }
}
