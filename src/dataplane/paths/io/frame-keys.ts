import type { EncryptionKey } from '../../core/encryption.ts';
import { deriveAgreedKey } from '../../io/index.ts';
import type { PathSessions } from '../core/sessions.ts';

/** Derives the keys of a peer's frames from its agreements. No key encrypts until the peer has confirmed one. */
export function deriveFrameKeys(
  sessions: PathSessions,
  peer: string,
  use: 'vxlan' | 'envelope',
): { readonly encrypt: EncryptionKey | undefined; readonly decrypt: EncryptionKey[] } {
  const { sending, receiving } = sessions.agreedKeys(peer);
  return {
    encrypt: sending && deriveAgreedKey(sending.send, use, sessions.sendCipher(peer)),
    decrypt: sessions
      .receiveCiphers(peer)
      .flatMap((cipher) => receiving.map(({ receive }) => deriveAgreedKey(receive, use, cipher))),
  };
}
