import { hkdfSync } from 'node:crypto';
import { keyAgreement } from '../../base/io/ed25519.ts';
import type { Roster } from '../core/hearsay.ts';

const KEY_BYTES = 32;

interface TagKeys {
  readonly publicKey: Uint8Array;
  readonly send: Buffer;
  readonly receive: Buffer;
}

/** The keys that this member shares with each other one, per direction, for the purpose that a label names. */
export class PairKeys {
  readonly #label: string;
  readonly #self: string;
  readonly #agree: ReturnType<typeof keyAgreement>;
  /** Derived on first use. */
  readonly #keys = new Map<string, TagKeys>();
  #roster: Roster = new Map();

  /** @param seed This member's private key. */
  constructor(label: string, self: string, seed: Uint8Array) {
    this.#label = label;
    this.#self = self;
    this.#agree = keyAgreement(seed);
  }

  setRoster(roster: Roster): void {
    this.#roster = roster;
    for (const [member, { publicKey }] of this.#keys) {
      const listed = roster.get(member)?.publicKey;
      if (listed === undefined || Buffer.compare(listed, publicKey) !== 0)
        this.#keys.delete(member);
    }
  }

  of(member: string): TagKeys | undefined {
    const known = this.#keys.get(member);
    if (known !== undefined) return known;
    const publicKey = this.#roster.get(member)?.publicKey;
    const secret = publicKey && this.#agree(publicKey);
    if (publicKey === undefined || secret === undefined) return undefined;
    const derive = (from: string, to: string) =>
      Buffer.from(hkdfSync('sha256', secret, '', `${this.#label}\0${from}\0${to}`, KEY_BYTES));
    const keys = {
      publicKey,
      send: derive(this.#self, member),
      receive: derive(member, this.#self),
    };
    this.#keys.set(member, keys);
    return keys;
  }
}
