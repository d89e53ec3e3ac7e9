import { assert } from './assert.ts';

/** 48-bit integers hold milliseconds since 1970 until the year 10889. */
export const UINT48_MAX = 0xffff_ffff_ffff;

/** `Number.MAX_SAFE_INTEGER` has 53 bits: eight groups of seven. */
const VARINT_BYTES_MAX = 8;

const EMPTY = Buffer.alloc(0);

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function utf8Bytes(text: string): number {
  return Buffer.byteLength(text, 'utf8');
}

/** Writes records of the wire and of files: big-endian integers, in a buffer that grows. */
export class ByteWriter {
  #buffer: Buffer;
  #size = 0;

  constructor(sizeBytesHint = 256) {
    this.#buffer = Buffer.allocUnsafe(Math.max(sizeBytesHint, 16));
  }

  get sizeBytes(): number {
    return this.#size;
  }

  u8(value: number): void {
    this.#reserve(1);
    this.#buffer[this.#size++] = value;
  }

  flag(value: boolean): void {
    this.u8(value ? 1 : 0);
  }

  u16(value: number): void {
    this.#reserve(2);
    this.#size = this.#buffer.writeUInt16BE(value, this.#size);
  }

  u32(value: number): void {
    this.#reserve(4);
    this.#size = this.#buffer.writeUInt32BE(value, this.#size);
  }

  u48(value: number): void {
    this.#reserve(6);
    this.#size = this.#buffer.writeUIntBE(value, this.#size, 6);
  }

  /** LEB128: seven bits a byte, least significant group first. */
  varint(value: number): void {
    this.#reserve(VARINT_BYTES_MAX);
    let rest = value;
    while (rest >= 0x80) {
      this.#buffer[this.#size++] = (rest % 0x80) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    this.#buffer[this.#size++] = rest;
  }

  bytes(value: Uint8Array): void {
    this.#reserve(value.length);
    this.#buffer.set(value, this.#size);
    this.#size += value.length;
  }

  /** A varint length, then the bytes. */
  block(value: Uint8Array): void {
    this.varint(value.length);
    this.bytes(value);
  }

  /** Writes one length byte, and then UTF-8. */
  text8(text: string): void {
    const sizeBytes = utf8Bytes(text);
    assert(sizeBytes <= 0xff, 'the text fits its length byte');
    this.u8(sizeBytes);
    this.#reserve(sizeBytes);
    this.#size += this.#buffer.write(text, this.#size, 'utf8');
  }

  /** Returns the written bytes as a view; don't use the writer afterwards. */
  finish(): Buffer {
    return this.#buffer.subarray(0, this.#size);
  }

  #reserve(count: number): void {
    if (this.#size + count <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(this.#buffer.length * 2, this.#size + count));
    this.#buffer.copy(larger, 0, 0, this.#size);
    this.#buffer = larger;
  }
}

/**
 * Reads untrusted bytes and never throws. After an error (a read past the end, a value out of bounds) `failed` stays
 * true and every read returns zero or empty, so a decoder can read to the end and check once.
 */
export class ByteReader {
  readonly #source: Buffer;
  readonly #end: number;
  #offset: number;
  #failed = false;

  constructor(source: Uint8Array, start = 0, end = source.length) {
    this.#source = Buffer.isBuffer(source)
      ? source
      : Buffer.from(source.buffer, source.byteOffset, source.byteLength);
    this.#offset = start;
    this.#end = Math.min(end, source.length);
  }

  get failed(): boolean {
    return this.#failed;
  }

  /** Returns true if every byte was read without an error. */
  get done(): boolean {
    return !this.#failed && this.#offset === this.#end;
  }

  /** Unread bytes: an upper bound for any count in the message. */
  get remaining(): number {
    return this.#failed ? 0 : this.#end - this.#offset;
  }

  u8(): number {
    if (this.remaining < 1) return this.fail();
    return this.#source[this.#offset++] as number;
  }

  flag(): boolean {
    const byte = this.u8();
    if (byte > 1) this.fail();
    return byte === 1;
  }

  u16(): number {
    return this.#skip(2) ? this.#source.readUInt16BE(this.#offset - 2) : 0;
  }

  u32(): number {
    return this.#skip(4) ? this.#source.readUInt32BE(this.#offset - 4) : 0;
  }

  u48(): number {
    return this.#skip(6) ? this.#source.readUIntBE(this.#offset - 6, 6) : 0;
  }

  /** @param max Larger values are an error. */
  varint(max = Number.MAX_SAFE_INTEGER): number {
    let value = 0;
    let scale = 1;
    for (let i = 0; i < VARINT_BYTES_MAX; i++) {
      const byte = this.u8();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return this.#failed || value > max ? this.fail() : value;
      scale *= 0x80;
    }
    return this.fail();
  }

  /** A view, not a copy. */
  bytes(count: number): Buffer {
    if (!this.#skip(count)) return EMPTY;
    return this.#source.subarray(this.#offset - count, this.#offset);
  }

  /** A varint length, then the bytes, as a view. @param bytesMax Longer blocks are an error. */
  block(bytesMax: number): Buffer {
    return this.bytes(this.varint(bytesMax));
  }

  text8(): string {
    const bytes = this.bytes(this.u8());
    try {
      return utf8.decode(bytes);
    } catch {
      this.fail();
      return '';
    }
  }

  /** Reads `count` items. More than `countMax`, or an item that `read` does not return, is an error. */
  list<Item>(count: number, countMax: number, read: () => Item | undefined): Item[] {
    const items: Item[] = [];
    if (count > countMax) this.fail();
    while (items.length < count && !this.#failed) {
      const item = read();
      if (item === undefined) this.fail();
      else items.push(item);
    }
    return items;
  }

  /** Skips the next `count` bytes and returns a reader limited to them. */
  part(count: number): ByteReader {
    const start = this.#offset;
    return this.#skip(count)
      ? new ByteReader(this.#source, start, start + count)
      : new ByteReader(EMPTY);
  }

  /** Marks the input as malformed; decoders call it for values that make no sense. */
  fail(): 0 {
    this.#failed = true;
    return 0;
  }

  #skip(count: number): boolean {
    if (count > this.remaining) {
      this.#failed = true;
      return false;
    }
    this.#offset += count;
    return true;
  }
}
