import { decodeTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from '../../../base/tar.ts';

const SAMPLES_MAX = 8;
const SAMPLE_BYTES_MAX = 256 << 10;
/** restic treats other characters as a pattern, or cannot take them in an argument. */
const PLAIN_NAME = /^[\w./-]+$/;
/** The limit of Go's tar writer. */
const PAX_BYTES_MAX = 1 << 20;
const PREFIX_OFFSET = 345;

/** Parses records of the form `LENGTH KEY=VALUE\n`, where a value may contain anything. */
function parsePax(block: Buffer): Map<string, string> {
  const records = new Map<string, string>();
  const text = block.toString('latin1');
  for (let at = 0; ;) {
    const [start, length, key] = /^([1-9]\d*) ([^=]+)=/.exec(text.slice(at, at + 512)) ?? [];
    if (start === undefined || key === undefined) return records;
    records.set(key, text.slice(at + start.length, at + Number(length) - 1));
    at += Number(length);
  }
}

/** Sums the sizes of the complete files in a tar stream without storing it, and picks a few small ones. */
export class ArchiveCensus {
  #fileBytes = 0;
  #entryBytes = 0;
  readonly #samples = { plain: [] as string[], withAttributes: [] as string[] };
  /** The records that apply to the next entry. */
  #pax = new Map<string, string>();
  #expecting: 'header' | 'pax' | 'file' | 'other' = 'header';
  #remainingBytes = TAR_BLOCK_BYTES;
  readonly #parts: Buffer[] = [];

  get fileBytes(): number {
    return this.#fileBytes;
  }

  /** Absolute paths within the archive. */
  listSamples(): string[] {
    return Object.values(this.#samples).flat();
  }

  write(chunk: Buffer): void {
    for (let at = 0; at < chunk.length || this.#remainingBytes === 0;) {
      const part = chunk.subarray(at, Math.min(chunk.length, at + this.#remainingBytes));
      if (this.#expecting === 'header' || this.#expecting === 'pax') this.#parts.push(part);
      at += part.length;
      this.#remainingBytes -= part.length;
      if (this.#remainingBytes === 0) this.#advance(Buffer.concat(this.#parts.splice(0)));
    }
  }

  #advance(block: Buffer): void {
    if (this.#expecting === 'header') {
      this.#startEntry(block);
      return;
    }
    if (this.#expecting === 'file') this.#fileBytes += this.#entryBytes;
    if (this.#expecting === 'pax') this.#pax = parsePax(block);
    this.#expecting = 'header';
    this.#remainingBytes = TAR_BLOCK_BYTES;
  }

  #startEntry(block: Buffer): void {
    const header = decodeTarHeader(block);
    const pax = this.#pax;
    this.#pax = new Map();
    // Only a size of 8 GiB or more is in a record.
    const bytes = Number(pax.get('size') ?? header?.bytes);
    this.#expecting = 'other';
    // The archive has ended, or is malformed. Nothing after this counts.
    this.#remainingBytes = Infinity;
    if (header === undefined || !Number.isSafeInteger(bytes) || bytes < 0) return;
    this.#remainingBytes = bytes + tarPaddingBytes(bytes);
    if (header.type === 'x' && bytes <= PAX_BYTES_MAX) this.#expecting = 'pax';
    if (header.type !== '0') return;
    this.#expecting = 'file';
    this.#entryBytes = bytes;
    const isWholeName = block[PREFIX_OFFSET] === 0 && !pax.has('path');
    if (!isWholeName || !PLAIN_NAME.test(header.name) || bytes > SAMPLE_BYTES_MAX) return;
    const hasAttributes = pax.keys().some((key) => key.startsWith('SCHILY.'));
    const samples = this.#samples[hasAttributes ? 'withAttributes' : 'plain'];
    if (samples.length < SAMPLES_MAX) samples.push(`/${header.name}`);
  }
}
