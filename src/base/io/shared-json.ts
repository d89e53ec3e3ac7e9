import { assert } from '../assert.ts';

const SEQUENCE = 0;
const LENGTH = 1;
const HEADER_BYTES = 8;

/** A value that one thread writes and others read at any time (a seqlock). Unlike a message, it wakes no thread. */
export class SharedJson<Value> {
  /** The sequence number is odd during a write. */
  readonly #header: Int32Array;
  readonly #text: Buffer;

  constructor(memory: SharedArrayBuffer) {
    this.#header = new Int32Array(memory, 0, 2);
    this.#text = Buffer.from(memory, HEADER_BYTES);
  }

  write(value: Value): void {
    const text = JSON.stringify(value);
    assert(Buffer.byteLength(text) <= this.#text.length, 'the value fits the shared memory');
    Atomics.add(this.#header, SEQUENCE, 1);
    this.#header[LENGTH] = this.#text.write(text);
    Atomics.add(this.#header, SEQUENCE, 1);
  }

  /** Returns `undefined` before the first write, and during one. */
  read(): Value | undefined {
    const sequence = Atomics.load(this.#header, SEQUENCE);
    if (sequence === 0 || sequence % 2 !== 0) return undefined;
    const text = this.#text.toString('utf8', 0, this.#header[LENGTH]);
    // Unlike a load, this cannot move before the reading of the text.
    return Atomics.add(this.#header, SEQUENCE, 0) === sequence ? JSON.parse(text) : undefined;
  }
}
