/** The ciphers of simulated nodes, of this release and of older ones. */
import type { EncryptionKeys } from '../../src/dataplane/core/encryption.ts';
import { loadNative } from '../../src/dataplane/io/native-binding.ts';
import { RingCipher } from '../../src/dataplane/paths/io/cipher.ts';
import type { SessionOffer } from '../../src/dataplane/paths/wire/messages.ts';

const SLOTS = ['ring', 'frames', 'static', 'agreed'] as const;
const slotOf = (index: number) => SLOTS[index % SLOTS.length];

export function withoutHandshake({ handshake: _, ...older }: SessionOffer): SessionOffer {
  return older;
}

export function openCipher(
  id: string,
  seed: Uint8Array,
  { isOld = false, needsRing = false, ringKey = 1, lacksAes = false },
): RingCipher {
  const cipher = new RingCipher(id, seed, loadNative(), { lacksAes, hasChaCha: true });
  cipher.setRing([{ secret: Buffer.alloc(32, ringKey) }]);
  if (!isOld && !needsRing) return cipher;
  const { keys, sessions } = cipher;
  const [setKeys, offerTo] = [keys.setKeys.bind(keys), sessions.offerTo.bind(sessions)];
  const accept = sessions.accept.bind(sessions);
  keys.setKeys = (index: number, value: EncryptionKeys | undefined, tag?: Uint8Array) =>
    setKeys(index, slotOf(index) === 'static' ? undefined : value, tag);
  if (isOld) Object.assign(sessions, { offerTo: () => undefined, accept: () => false });
  else {
    sessions.offerTo = (peer) => withoutHandshake(offerTo(peer));
    sessions.accept = (peer, offer) => accept(peer, offer && withoutHandshake(offer));
  }
  return cipher;
}

/** Names the key that encrypts at an index, among those for one peer. */
export function nameKey(cipher: RingCipher, index: number): string {
  const slot = slotOf(index);
  if (slot === 'ring' || slot === 'static') return `${slot} key`;
  const { sending } = cipher.sessions.agreedKeys(cipher.peerAt(index)!);
  return `${slot} key of ${sending?.id ?? cipher.sessions.own}`;
}
