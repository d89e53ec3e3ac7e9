import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { keyAgreement } from '../../base/io/ed25519.js';
import type { Roster } from '../core/hearsay.js';
import { TAG_BYTES, TAG_HEADER } from '../wire/packet.js';

const LABEL = 'shoal swim tag 1';
const KEY_BYTES = 32;

/** The size of the message that `append` adds. */
export const TAG_MESSAGE_BYTES = TAG_HEADER.length + TAG_BYTES;

interface TagKeys {
  readonly publicKey: Uint8Array;
  readonly send: Buffer;
  readonly receive: Buffer;
}

/**
 * Proves who sent a SWIM packet, which the gossip keys cannot because all members have them (ADR 101). The packet's last
 * message is a truncated HMAC-SHA-256 of all bytes before it, under a key for this pair of members and direction.
 * Releases up to 0.7 skip that message.
 */
export class PacketTags {
  readonly #self: string;
  readonly #agree: ReturnType<typeof keyAgreement>;
  /** Derived on first use. */
  readonly #keys = new Map<string, TagKeys>();
  #roster: Roster = new Map();

  /** @param seed This member's private key. */
  constructor(self: string, seed: Uint8Array) {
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

  /** Also tags packets to older members, since they may be upgraded before this one hears of it. */
  append(packet: Buffer, to: string | undefined): Buffer {
    const keys = to === undefined ? undefined : this.#keysOf(to);
    return keys ? Buffer.concat([packet, tagMessage(keys.send, packet)]) : packet;
  }

  /** A packet needs a valid tag if the managers say that its sender supports them. */
  accepts(packet: Buffer, from: string): boolean {
    if (this.#roster.get(from)?.hasPairKeys !== true) return true;
    const keys = this.#keysOf(from);
    const end = packet.length - TAG_MESSAGE_BYTES;
    if (keys === undefined || end < 0) return false;
    return timingSafeEqual(packet.subarray(end), tagMessage(keys.receive, packet.subarray(0, end)));
  }

  #keysOf(member: string): TagKeys | undefined {
    const known = this.#keys.get(member);
    if (known !== undefined) return known;
    const publicKey = this.#roster.get(member)?.publicKey;
    const secret = publicKey && this.#agree(publicKey);
    if (publicKey === undefined || secret === undefined) return undefined;
    const derive = (from: string, to: string) =>
      Buffer.from(hkdfSync('sha256', secret, '', `${LABEL}\0${from}\0${to}`, KEY_BYTES));
    const keys = {
      publicKey,
      send: derive(this.#self, member),
      receive: derive(member, this.#self),
    };
    this.#keys.set(member, keys);
    return keys;
  }
}

function tagMessage(key: Buffer, bytes: Buffer): Buffer {
  const tag = createHmac('sha256', key).update(bytes).digest();
  return Buffer.concat([TAG_HEADER, tag], TAG_MESSAGE_BYTES);
}
