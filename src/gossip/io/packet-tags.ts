import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Roster } from '../core/hearsay.ts';
import { TAG_BYTES, TAG_HEADER } from '../wire/packet.ts';
import { PairKeys } from './pair-keys.ts';

const LABEL = 'shoal swim tag 1';

/** The size of the message that `append` adds. */
export const TAG_MESSAGE_BYTES = TAG_HEADER.length + TAG_BYTES;

/**
 * Proves who sent a SWIM packet, which the gossip keys cannot because all members have them (ADR 101). The packet's last
 * message is a truncated HMAC-SHA-256 of all bytes before it, under a key for this pair of members and direction.
 * Releases up to 0.7 skip that message.
 */
export class PacketTags {
  readonly #keys: PairKeys;

  /** @param seed This member's private key. */
  constructor(self: string, seed: Uint8Array) {
    this.#keys = new PairKeys(LABEL, self, seed);
  }

  setRoster(roster: Roster): void {
    this.#keys.setRoster(roster);
  }

  /** Also tags packets to older members, since they may be upgraded before this one hears of it. */
  append(packet: Buffer, to: string | undefined): Buffer {
    const keys = to === undefined ? undefined : this.#keys.of(to);
    return keys ? Buffer.concat([packet, tagMessage(keys.send, packet)]) : packet;
  }

  /** A packet needs a valid tag if the managers say that its sender supports them. */
  accepts(packet: Buffer, from: string): boolean {
    if (!this.#keys.isSupported(from)) return true;
    const keys = this.#keys.of(from);
    const end = packet.length - TAG_MESSAGE_BYTES;
    if (keys === undefined || end < 0) return false;
    return timingSafeEqual(packet.subarray(end), tagMessage(keys.receive, packet.subarray(0, end)));
  }
}

function tagMessage(key: Buffer, bytes: Buffer): Buffer {
  const tag = createHmac('sha256', key).update(bytes).digest();
  return Buffer.concat([TAG_HEADER, tag], TAG_MESSAGE_BYTES);
}
