import { viewMemory } from '../../../../base/io/ffi.ts';
import { calls, check } from '../../../io/index.ts';

const PROT_READ = 1;
const PROT_WRITE = 2;
const MAP_SHARED = 1;
const HEADER_BYTES = 8;
/** The kernel calls this BPF_RINGBUF_BUSY_BIT. */
const BUSY = 2 ** 31;
/** A ring with less room than this may have refused a record. */
const SPARE_BYTES = 4096;

/**
 * Reads a BPF ring buffer (Documentation/bpf/ringbuf.rst): a page with the consumer's position, a page with the
 * producers', and the records, mapped twice so that none wraps.
 */
export class EventRing {
  readonly #size: number;
  readonly #mappings: [bigint, number][] = [];
  readonly #consumer: BigUint64Array;
  readonly #producer: BigUint64Array;
  readonly #words: Uint32Array;

  /** Skips the records that are already in the ring. */
  constructor(fd: number, size: number) {
    const page = calls().getpagesize();
    const shared = this.#map(fd, page, page + 2 * size, PROT_READ);
    this.#size = size;
    this.#consumer = new BigUint64Array(this.#map(fd, 0, page, PROT_READ | PROT_WRITE), 0, 1);
    this.#producer = new BigUint64Array(shared, 0, 1);
    this.#words = new Uint32Array(shared, page);
    this.read(() => {});
  }

  /** @param onRecord Gets the index of the record's first word. @returns `full` if records may have been lost. */
  read(onRecord: (words: Uint32Array, at: number) => void): 'empty' | 'read' | 'full' {
    if (this.#mappings.length === 0) return 'empty';
    const position = Atomics.load(this.#consumer, 0);
    const available = Number(Atomics.load(this.#producer, 0) - position);
    if (available === 0) return 'empty';
    const start = Number(position % BigInt(this.#size));
    const words = this.#words;
    let at = start;
    while (at < start + available) {
      const length = Atomics.load(words, at >> 2);
      // This record is still being written. The programs discard no record, so the discard bit needs no test.
      if (length >= BUSY) break;
      onRecord(words, (at + HEADER_BYTES) >> 2);
      at += (HEADER_BYTES + length + 7) & ~7;
    }
    const used = Number(Atomics.load(this.#producer, 0) - position);
    Atomics.store(this.#consumer, 0, position + BigInt(at - start));
    return used > this.#size - SPARE_BYTES ? 'full' : 'read';
  }

  close(): void {
    for (const [address, bytes] of this.#mappings.splice(0)) calls().munmap(address, bytes);
  }

  #map(fd: number, offset: number, bytes: number, protection: number): ArrayBuffer {
    const address = BigInt(
      check(calls().mmap(null, bytes, protection, MAP_SHARED, fd, offset), 'mmap'),
    );
    this.#mappings.push([address, bytes]);
    return viewMemory(address, bytes);
  }
}
