import {
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from 'node:crypto';
import { KEY_SECRET_BYTES } from '../../core/encryption.ts';
import type { EphemeralKey } from '../core/handshake.ts';
import { AGREEMENT_ID_BYTES } from '../wire/messages.ts';

const LABEL = 'shoal agreement 1';

/**
 * Creates one side of the Full Unified Model (NIST SP 800-56A §6.1.1.2). The ephemeral secret makes the keys fresh, and
 * the pair secret authenticates them. Both nodes order the parties by id, so neither needs a role.
 */
export function generateEphemeralKey(
  self: string,
  peer: string,
  pairSecret: () => Buffer | undefined,
): EphemeralKey {
  const { privateKey, publicKey } = generateKeyPairSync('x25519');
  const share = publicKey.export({ format: 'raw-public' }).toString('hex');
  return {
    share,
    agree(peerShare) {
      const [ephemeral, fixed] = [x25519(privateKey, peerShare), pairSecret()];
      if (ephemeral === undefined || fixed === undefined) return undefined;
      const parties = [`${self}\0${share}`, `${peer}\0${peerShare}`].sort().join('\0');
      const input = Buffer.concat([ephemeral, fixed]);
      const derive = (use: string, bytes: number) =>
        Buffer.from(hkdfSync('sha256', input, '', `${LABEL}\0${parties}\0${use}`, bytes));
      return {
        id: derive('id', AGREEMENT_ID_BYTES).toString('hex'),
        peerShare,
        send: derive(`from ${self}`, KEY_SECRET_BYTES).toString('hex'),
        receive: derive(`from ${peer}`, KEY_SECRET_BYTES).toString('hex'),
      };
    },
  };
}

function x25519(privateKey: KeyObject, share: string): Buffer | undefined {
  const key = Buffer.from(share, 'hex');
  try {
    const publicKey = createPublicKey({ key, format: 'raw-public', asymmetricKeyType: 'x25519' });
    return diffieHellman({ privateKey, publicKey });
  } catch {
    // OpenSSL refuses points of small order.
    return undefined;
  }
}
