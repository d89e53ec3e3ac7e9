import { assert } from '../../base/assert.ts';
import { MultiMap } from '../../base/collections.ts';
import {
  DECRYPTION_KEYS_MAX,
  type EncryptionKey,
  type EncryptionKeys,
  KEY_SALT_BYTES,
  KEY_SECRET_BYTES,
  REMOVED_MARKS_MAX,
  type ReplayMark,
  ReplayWindow,
} from '../core/encryption.ts';
import { type AeadKey, openAeadKey } from './aead-key.ts';
import { fingerprintOf } from './key-fingerprint.ts';

interface InstalledKey {
  readonly key: EncryptionKey;
  readonly aead: AeadKey;
  /** The number of references from rows. */
  uses: number;
}

interface SendKey extends InstalledKey {
  counter: bigint;
}

interface ReceiveKey extends InstalledKey {
  readonly window: ReplayWindow;
}

interface Row {
  readonly index: number;
  readonly sending: SendKey;
  readonly receiving: readonly ReceiveKey[];
}

/**
 * Keys with their nonce counters and replay windows; native/packets/encryption.h is the native counterpart.
 *
 * A counter or window belongs to its key, and rows only point to keys. Two rows have the same keys while their peer is
 * known under two addresses, and a key may be removed and installed again. In neither case does a nonce repeat, or a
 * datagram pass twice:
 *
 * - A send key starts above all counters that this table has used, so it needs no history.
 * - A receive key that loses its last row leaves a replay mark, from which its next window starts.
 */
export class KeyTable {
  readonly #rows = new Map<number, Row>();
  readonly #rowsByKeyId = new MultiMap<number, Row>();
  /** These three are keyed by fingerprint. */
  readonly #sendKeys = new Map<string, SendKey>();
  readonly #receiveKeys = new Map<string, ReceiveKey>();
  /** The newest accepted counters of keys that are not installed, oldest first. */
  readonly #removedMarks = new Map<string, bigint>();
  #first = 0n;
  #allowed = 0;
  #used = 0;

  /** See `PacketIo.allowNonces`. */
  allowNonces(first: bigint, count: number): void {
    if (first !== this.#first) {
      assert(first >= this.#first + BigInt(this.#used), 'a new range is above the last one');
      this.#used = 0;
      for (const key of this.#sendKeys.values()) key.counter = first;
    }
    this.#first = first;
    this.#allowed = count;
  }

  /** Points a row to these keys; `undefined` removes the row. */
  setKeys(index: number, keys: EncryptionKeys | undefined): void {
    const previous = this.#rows.get(index);
    this.#rows.delete(index);
    // Add before releasing, so that a key that stays keeps its state.
    if (keys !== undefined) this.#addRow(index, keys);
    if (previous !== undefined) this.#releaseRow(previous);
  }

  receiveKeys(index: number): readonly ReceiveKey[] {
    return this.#rows.get(index)?.receiving ?? [];
  }

  /** Returns the rows that have a receive key with this id. */
  rowsWithKeyId(id: number): ReadonlySet<Row> {
    return this.#rowsByKeyId.get(id);
  }

  /** Uses up a counter of the row's send key. @returns `undefined` without a key, or if no counter is left. */
  takeNonce(index: number): Readonly<Omit<SendKey, 'uses'>> | undefined {
    const sending = this.#rows.get(index)?.sending;
    if (sending === undefined || this.#used >= this.#allowed) return undefined;
    this.#used += 1;
    return { key: sending.key, aead: sending.aead, counter: sending.counter++ };
  }

  /** See `PacketIo.replayMarks`. */
  replayMarks(): ReplayMark[] {
    const marks = Array.from(this.#removedMarks, ([key, counter]) => ({ key, counter }));
    for (const [key, { window }] of this.#receiveKeys)
      if (window.newest !== undefined) marks.push({ key, counter: window.newest });
    return marks.map(({ key, counter }) => ({ key, counter: counter.toString() }));
  }

  /** See `PacketIo.setReplayMarks`. */
  setReplayMarks(marks: readonly ReplayMark[]): void {
    for (const { key, counter } of marks) this.#setMark(key, BigInt(counter));
  }

  #addRow(index: number, { encrypt, decrypt }: EncryptionKeys): void {
    assert(decrypt.length <= DECRYPTION_KEYS_MAX, 'the number of keys is limited');
    const sending = this.#sendKeys.getOrInsertComputed(fingerprintOf(encrypt), () => ({
      ...install(encrypt),
      counter: this.#first + BigInt(this.#used),
    }));
    const row = { index, sending, receiving: decrypt.map((key) => this.#receiveKeyOf(key)) };
    for (const key of [sending, ...row.receiving]) key.uses += 1;
    for (const { key } of row.receiving) this.#rowsByKeyId.set(key.id, row);
    this.#rows.set(index, row);
  }

  #receiveKeyOf(key: EncryptionKey): ReceiveKey {
    return this.#receiveKeys.getOrInsertComputed(fingerprintOf(key), (fingerprint) => {
      const window = new ReplayWindow();
      const mark = this.#removedMarks.get(fingerprint);
      if (mark !== undefined) window.refuseUpTo(mark);
      this.#removedMarks.delete(fingerprint);
      return { ...install(key), window };
    });
  }

  #releaseRow(row: Row): void {
    if (--row.sending.uses === 0) this.#sendKeys.delete(fingerprintOf(row.sending.key));
    for (const receiving of row.receiving) {
      const { key, window } = receiving;
      this.#rowsByKeyId.set(key.id, row, false);
      if (--receiving.uses > 0) continue;
      this.#receiveKeys.delete(fingerprintOf(key));
      if (window.newest !== undefined) this.#setMark(fingerprintOf(key), window.newest);
    }
  }

  #setMark(fingerprint: string, counter: bigint): void {
    const marks = this.#removedMarks;
    const installed = this.#receiveKeys.get(fingerprint);
    if (installed !== undefined) installed.window.refuseUpTo(counter);
    else if (counter > (marks.get(fingerprint) ?? -1n)) marks.set(fingerprint, counter);
    if (marks.size > REMOVED_MARKS_MAX) marks.delete(marks.keys().next().value as string);
  }
}

function install(key: EncryptionKey): InstalledKey {
  assert(key.secret.length === KEY_SECRET_BYTES, 'the secret has 32 bytes');
  assert(key.salt.length === KEY_SALT_BYTES, 'the salt has 4 bytes');
  return { key, aead: openAeadKey(key), uses: 0 };
}
