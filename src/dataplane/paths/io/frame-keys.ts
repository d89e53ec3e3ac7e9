import type { EncryptionKey, EncryptionKeys } from '../../core/encryption.ts';
import { deriveAgreedKey, deriveSessionKey } from '../../io/index.ts';
import type { PathSessions } from '../core/sessions.ts';

/**
 * Derives the keys of a peer's frames that follow from its probes. A confirmed agreement encrypts, or else this node's
 * confirmed session. Without either, no key does.
 *
 * @param pair The keys that follow from the ring without any message. They are not part of the result.
 */
export function deriveFrameKeys(
  sessions: PathSessions,
  peer: string,
  pair: EncryptionKeys,
  use: 'vxlan' | 'envelope',
): { readonly encrypt: EncryptionKey | undefined; readonly decrypt: EncryptionKey[] } {
  const { sending, receiving } = sessions.of(peer);
  const agreed = sessions.agreedKeys(peer);
  const cipher = sessions.sendCipher(peer);
  const ofRing = () =>
    sending === undefined ? undefined : deriveSessionKey(pair.encrypt, sending, cipher);
  return {
    encrypt: agreed.sending ? deriveAgreedKey(agreed.sending.send, use, cipher) : ofRing(),
    decrypt: sessions
      .receiveCiphers(peer)
      .flatMap((accepted) => [
        ...agreed.receiving.map(({ receive }) => deriveAgreedKey(receive, use, accepted)),
        ...(receiving ? pair.decrypt.map((key) => deriveSessionKey(key, receiving, accepted)) : []),
      ]),
  };
}
