/** Named as in `node:crypto`. Both have a 32-byte key, a 12-byte nonce and a 16-byte tag, so they share the wire format. */
export const CIPHERS = ['aes-256-gcm', 'chacha20-poly1305'] as const;
export type CipherName = (typeof CIPHERS)[number];

/** How a cipher calls OpenSSL: through its public EVP interface, or for ChaCha20 its faster internal routines (ADR 90). */
export const CIPHER_BACKENDS = ['evp', 'direct'] as const;
export type CipherBackend = (typeof CIPHER_BACKENDS)[number];

export interface CipherImplementation {
  readonly cipher: CipherName;
  readonly backend: CipherBackend;
}

/** What a node's CPU and OpenSSL offer. */
export interface CipherSupport {
  /** The CPU has no AES instructions. */
  readonly lacksAes: boolean;
  /** False in FIPS mode. */
  readonly hasChaCha: boolean;
}

/** A key for one direction between two nodes, from their handshake or from a key of the swarm's ring. */
export interface EncryptionKey {
  /** 24 bits, sent with each datagram. Not unique: the receiver tries all keys with this id. */
  readonly id: number;
  /** 32 bytes. */
  readonly secret: Uint8Array;
  /** The first 4 bytes of every nonce. */
  readonly salt: Uint8Array;
  /** The only cipher that may use this key. Default: AES-256-GCM. */
  readonly cipher?: CipherName;
}

/** Keys for the datagrams exchanged with one VTEP. */
export interface EncryptionKeys {
  readonly encrypt: EncryptionKey;
  /** Each agreement gives a key per cipher, and each key of the ring a pair key. */
  readonly decrypt: readonly EncryptionKey[];
}

/** The newest counter that was accepted under a key. It can be stored as JSON, and contains no secret. */
export interface ReplayMark {
  /** The key's fingerprint. */
  readonly key: string;
  /** Decimal. */
  readonly counter: string;
}

/** Three agreements with two ciphers each, and three keys of the ring. */
export const DECRYPTION_KEYS_MAX = 9;
/** A table remembers the replay marks of this many keys that it no longer has, in case they are installed again. */
export const REMOVED_MARKS_MAX = 1024;
export const KEY_SECRET_BYTES = 32;
export const KEY_SALT_BYTES = 4;

/** Datagrams older than the newest one of a key by this many counters are dropped as replayed. */
export const REPLAY_WINDOW_MAX = 8_128;
/** A power of 2, and one word more than the window needs, RFC 6479 §2. */
const WORDS = 256;
const WORD_BITS = 32;

/** Replay protection for one key, RFC 6479: a ring of bits that advances by whole words. */
export class ReplayWindow {
  readonly #bits = new Uint32Array(WORDS);
  #newest: bigint | undefined;

  get newest(): bigint | undefined {
    return this.#newest;
  }

  /** Treats this counter and all lower ones as seen. If a newer one was accepted, that one is the limit. */
  refuseUpTo(counter: bigint): void {
    const newest = this.#newest !== undefined && this.#newest > counter ? this.#newest : counter;
    this.#newest = newest;
    this.#bits.fill(0xffff_ffff);
    this.#bits[wordOf(newest)] = maskOf(newest) * 2 - 1;
  }

  /** Returns whether the counter is new and within the window; checked before decryption. */
  isNew(counter: bigint): boolean {
    const newest = this.#newest;
    if (newest === undefined || counter > newest) return true;
    if (newest - counter >= BigInt(REPLAY_WINDOW_MAX)) return false;
    return ((this.#bits[wordOf(counter)] as number) & maskOf(counter)) === 0;
  }

  /**
   * Records a counter. Only for authenticated datagrams: otherwise a forged one could move the window.
   *
   * @returns False if the counter is replayed or too old.
   */
  accept(counter: bigint): boolean {
    if (!this.isNew(counter)) return false;
    const newest = this.#newest;
    if (newest === undefined || counter > newest) {
      const bits = BigInt(WORD_BITS);
      const steps = newest === undefined ? 0n : counter / bits - newest / bits;
      const cleared = steps > BigInt(WORDS) ? WORDS : Number(steps);
      for (let i = 0; i < cleared; i++) this.#bits[(wordOf(counter) - i + WORDS) & (WORDS - 1)] = 0;
      this.#newest = counter;
    }
    const word = wordOf(counter);
    this.#bits[word] = (this.#bits[word] as number) | maskOf(counter);
    return true;
  }
}

function wordOf(counter: bigint): number {
  return Number((counter / BigInt(WORD_BITS)) & BigInt(WORDS - 1));
}

function maskOf(counter: bigint): number {
  return (1 << Number(counter & BigInt(WORD_BITS - 1))) >>> 0;
}
