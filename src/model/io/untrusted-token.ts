import { createHmac } from 'node:crypto';

/**
 * Returns the token with which a worker joins as untrusted. Its secret, 128 bits in base 36 like any token's, does not
 * reveal that of the worker token. The placeholder that a viewer gets instead of a token is returned unchanged.
 */
export function deriveUntrustedToken(workerToken: string): string {
  const mac = createHmac('sha256', workerToken)
    .update('shoal untrusted join token 1')
    .digest('hex');
  const secret = BigInt(`0x${mac.slice(0, 32)}`).toString(36);
  return workerToken.replace(/[0-9a-z]{25}$/, (old) => secret.padStart(old.length, '0'));
}
