/** Length prefix of messages over TCP (RFC 1035 §4.2.2). */
const LENGTH_BYTES = 2;
const MESSAGE_BYTES_MAX = 0xffff;

export function frameMessage(message: Buffer): Buffer {
  const framed = Buffer.alloc(LENGTH_BYTES + message.length);
  framed.writeUInt16BE(message.length, 0);
  framed.set(message, LENGTH_BYTES);
  return framed;
}

/** Splits a TCP stream into messages. To bound its buffer, take all messages before pushing more. */
export class MessageSplitter {
  readonly #bytesMax: number;
  #pending: Buffer = Buffer.alloc(0);

  constructor(bytesMax: number = MESSAGE_BYTES_MAX) {
    this.#bytesMax = bytesMax;
  }

  push(chunk: Buffer): void {
    this.#pending = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
  }

  /** @returns `undefined` if the next message is incomplete or oversized. */
  take(): Buffer | undefined {
    const end = this.#nextEnd();
    if (end === undefined || this.isOversized || this.#pending.length < end) return undefined;
    const message = this.#pending.subarray(LENGTH_BYTES, end);
    this.#pending = this.#pending.subarray(end);
    return message;
  }

  /** Returns whether the next message is longer than allowed; no further message can be taken. */
  get isOversized(): boolean {
    return (this.#nextEnd() ?? 0) > LENGTH_BYTES + this.#bytesMax;
  }

  #nextEnd(): number | undefined {
    if (this.#pending.length < LENGTH_BYTES) return undefined;
    return LENGTH_BYTES + this.#pending.readUInt16BE(0);
  }
}
