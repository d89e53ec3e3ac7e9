import { createHash } from 'node:crypto';
import { AEAD_TAG_BYTES, decryptAead, encryptAead } from '../../base/io/aead.ts';
import type { Roster } from '../core/hearsay.ts';
import {
  type DecodedPacket,
  decodePacket,
  encodePacket,
  PAIR_CIPHER_MESSAGE,
  type Packet,
  type PacketDrop,
} from '../wire/packet.ts';
import {
  type DecryptDrop,
  ENCRYPTION_BYTES,
  type GossipKey,
  NONCE_BYTES,
  NonceSource,
  PacketCipher,
} from './packet-cipher.ts';
import { PacketTags, TAG_MESSAGE_BYTES } from './packet-tags.ts';
import { PairKeys } from './pair-keys.ts';

/**
 * A packet under the static key of its sender and receiver: AES-256-GCM, with the first seven bytes as additional
 * authenticated data. `sender` is the start of the SHA-256 of the member's id.
 *
 *   0        1          7              19                    length - 16
 *  +--------+----------+--------------+---------------------+----------------+
 *  |  0x52  |  sender  |    nonce     | encrypted packet ...|      tag       |
 *  +--------+----------+--------------+---------------------+----------------+
 */
const MAGIC = 0x52;
const NONCE_OFFSET = 7;
const HEADER_BYTES = NONCE_OFFSET + NONCE_BYTES;
const LABEL = 'shoal swim pair 1';
/** The messages with which a member makes contact. */
const REQUESTS = ['ping', 'digest', 'query'];

/** The most that encryption adds to a packet, which is under the ring. */
export const OVERHEAD_BYTES = ENCRYPTION_BYTES + PAIR_CIPHER_MESSAGE.length + TAG_MESSAGE_BYTES;

/** The packet does not prove that it comes from the member that it names, and is meant for this one. */
export type SenderDrop = 'sender_unproven';

const prefixOf = (member: string) =>
  Buffer.concat([Uint8Array.of(MAGIC), createHash('sha256').update(member).digest()], NONCE_OFFSET);
const nameOf = (datagram: Buffer) => datagram.readUIntBE(1, NONCE_OFFSET - 1);

/**
 * Encrypts each SWIM packet for its recipient, under a key from their pair secret (ADR 108).
 *
 * Releases up to 0.8 read only packets under the ring. The managers' list says which members those are, but it may be out
 * of date, so a member's latest packet overrides it. A member that is listed as older and has not been heard may have
 * been upgraded and lost the common ring, so it gets each request in both forms.
 */
export class MemberCipher {
  readonly #ring: PacketCipher;
  readonly #tags: PacketTags;
  readonly #keys: PairKeys;
  readonly #prefix: Buffer;
  readonly #nonces = new NonceSource();
  /** Whether each listed member that has been heard reads packets under the pair's key. */
  readonly #heard = new Map<string, boolean>();
  #roster: Roster = new Map();
  #names = new Map<string, number>();
  #membersByName = new Map<number, string>();
  #admitsUnlisted = true;

  /** @param seed This member's private key. */
  constructor(self: string, seed: Uint8Array, ring: readonly GossipKey[]) {
    this.#ring = new PacketCipher(ring);
    this.#tags = new PacketTags(self, seed);
    this.#keys = new PairKeys(LABEL, self, seed);
    this.#prefix = prefixOf(self);
  }

  setRing(ring: readonly GossipKey[]): void {
    this.#ring.setKeys(ring);
  }

  setRoster(roster: Roster): void {
    for (const member of this.#heard.keys()) {
      const entry = roster.get(member);
      if (entry === undefined || entry.needsNoRing !== this.#roster.get(member)?.needsNoRing)
        this.#heard.delete(member);
    }
    this.#roster = roster;
    this.#tags.setRoster(roster);
    this.#keys.setRoster(roster);
    this.#names = new Map(
      Array.from(roster.keys(), (id) => [id, this.#names.get(id) ?? nameOf(prefixOf(id))]),
    );
    this.#membersByName = new Map(Array.from(this.#names, ([id, name]) => [name, id]));
    // A removed member still has the ring. Only an older one can make use of an answer before it is listed.
    this.#admitsUnlisted = roster.size === 0 || roster.values().some((one) => !one.needsNoRing);
  }

  /** Returns the datagrams to send: usually one, and none for a member that is shut out. */
  encrypt(packet: Packet, to: string | undefined): Buffer[] {
    const plain = encodePacket(packet);
    if (to === undefined) return [this.#underRing(plain, to)];
    const entry = this.#roster.get(to);
    if (entry === undefined) return this.#admitsUnlisted ? [this.#underRing(plain, to)] : [];
    const heard = this.#heard.get(to);
    if (heard ?? entry.needsNoRing) return this.#underPairKey(plain, to);
    const isRequest = packet.messages.some(({ kind }) => REQUESTS.includes(kind));
    const copies = heard === undefined && isRequest ? this.#underPairKey(plain, to) : [];
    return [this.#underRing(plain, to), ...copies];
  }

  /** Checks the header without decryption. */
  precheck(datagram: Buffer): DecryptDrop | undefined {
    if (datagram[0] !== MAGIC) return this.#ring.precheck(datagram);
    if (datagram.length < HEADER_BYTES + AEAD_TAG_BYTES) return 'seal_truncated';
    return this.#membersByName.has(nameOf(datagram)) ? undefined : 'seal_key_unknown';
  }

  /** Never throws. */
  decrypt(datagram: Buffer): Buffer | DecryptDrop {
    if (datagram[0] !== MAGIC) return this.#ring.decrypt(datagram);
    const drop = this.precheck(datagram);
    if (drop !== undefined) return drop;
    const keys = this.#keys.of(this.#membersByName.get(nameOf(datagram)) ?? '');
    if (keys === undefined) return 'seal_key_unknown';
    const nonce = datagram.subarray(NONCE_OFFSET, HEADER_BYTES);
    const aad = datagram.subarray(0, NONCE_OFFSET);
    return decryptAead(keys.receive, nonce, aad, datagram.subarray(HEADER_BYTES)) ?? 'seal_broken';
  }

  /** Decodes what `decrypt` has returned for the datagram, and checks its sender. Never throws. */
  read(datagram: Buffer, plain: Buffer): DecodedPacket | PacketDrop | SenderDrop {
    const decoded = decodePacket(plain);
    if (typeof decoded === 'string') return decoded;
    const { from } = decoded.packet;
    const isListed = this.#roster.has(from);
    const isUnderPairKey = datagram[0] === MAGIC;
    const isProven = isUnderPairKey
      ? this.#membersByName.get(nameOf(datagram)) === from
      : (isListed || this.#admitsUnlisted) && this.#tags.accepts(plain, from);
    if (!isProven) return 'sender_unproven';
    if (isListed) this.#heard.set(from, isUnderPairKey || decoded.hasPairCipher === true);
    return decoded;
  }

  #underRing(plain: Buffer, to: string | undefined): Buffer {
    return this.#ring.encrypt(this.#tags.append(Buffer.concat([plain, PAIR_CIPHER_MESSAGE]), to));
  }

  #underPairKey(plain: Buffer, to: string): Buffer[] {
    const keys = this.#keys.of(to);
    if (keys === undefined) return [];
    const nonce = this.#nonces.next();
    const datagram = Buffer.allocUnsafe(HEADER_BYTES + plain.length + AEAD_TAG_BYTES);
    datagram.set(this.#prefix);
    datagram.set(nonce, NONCE_OFFSET);
    encryptAead(datagram, HEADER_BYTES, keys.send, nonce, this.#prefix, [plain]);
    return [datagram];
  }
}
