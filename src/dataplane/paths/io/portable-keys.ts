import { KeyTable } from '../../io/index.ts';
import {
  AUTHENTICATED_OFFSET,
  COUNTER_OFFSET,
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  KEY_ID_OFFSET,
  PORT_BIT_OFFSET,
  SENDER_OFFSET,
} from '../wire/envelope.ts';

/** `NativeKeys` for envelopes, with `node:crypto`. */
export class PortableKeys extends KeyTable {
  readonly #ownTag: Uint8Array;

  constructor(ownTag: Uint8Array) {
    super();
    this.#ownTag = ownTag;
  }

  encrypt(index: number, envelope: Buffer): boolean {
    const nonce = this.takeNonce(index);
    if (nonce === undefined) return false;
    envelope[0] = ENVELOPE_MARKER;
    envelope[KEY_ID_OFFSET] = nonce.key.id & 0xff;
    envelope.writeUInt16BE(0, PORT_BIT_OFFSET);
    envelope.set(this.#ownTag, SENDER_OFFSET);
    envelope.writeBigUInt64BE(nonce.counter, COUNTER_OFFSET);
    nonce.aead.encrypt(envelope.subarray(AUTHENTICATED_OFFSET), messageOf(envelope));
    return true;
  }

  decrypt(index: number, envelope: Buffer, lastIndex = index): boolean {
    for (let at = index; at <= lastIndex; at++) if (this.#decrypt(at, envelope)) return true;
    return false;
  }

  #decrypt(index: number, envelope: Buffer): boolean {
    const counter = envelope.readBigUInt64BE(COUNTER_OFFSET);
    for (const { key, aead, window } of this.receiveKeys(index)) {
      if ((key.id & 0xff) !== envelope[KEY_ID_OFFSET]) continue;
      const message = aead.decrypt(envelope.subarray(AUTHENTICATED_OFFSET));
      if (message === undefined) continue;
      envelope.set(message, ENVELOPE_HEADER_BYTES);
      return window.accept(counter);
    }
    return false;
  }
}

/** The bytes between header and tag, as a view. */
export function messageOf(envelope: Buffer): Buffer {
  return envelope.subarray(ENVELOPE_HEADER_BYTES, ENVELOPE_HEADER_BYTES - ENVELOPE_OVERHEAD_BYTES);
}
