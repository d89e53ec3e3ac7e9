/** Finds the certificates and private keys in a user's file, in PEM or DER. */

import { createPrivateKey, type KeyObject } from 'node:crypto';
import { attempt } from '../../base/attempt.ts';

export const BLOCKS_MAX = 32;
const DER_SEQUENCE = 0x30;

export function splitBlocks(
  file: Buffer,
): { readonly der: Buffer; readonly isEncrypted: boolean }[] {
  // PEM is ASCII. Without its zero bytes UTF-16 reads the same, also in a file that joins several encodings.
  const text = file.toString('latin1').replaceAll('\0', '');
  const [, ...parts] = text.split('-----BEGIN ');
  if (parts.length === 0 && file[0] === DER_SEQUENCE) return [{ der: file, isEncrypted: false }];
  return parts.map((part) => {
    const [label = '', body = ''] = part.split('-----', 2);
    // A value that has passed through JSON or an environment file has `\n` for its line ends.
    const der = Buffer.from(body.replaceAll('\\n', '\n'), 'base64');
    return { der, isEncrypted: label.startsWith('ENCRYPTED') || body.includes('4,ENCRYPTED') };
  });
}

export function readKey(key: Buffer): KeyObject | undefined {
  return (['pkcs8', 'pkcs1', 'sec1'] as const)
    .map((type) => attempt(() => createPrivateKey({ key, format: 'der', type })))
    .find((found) => found !== undefined);
}

/** Returns the private keys in a file of any content. */
export function readKeys(file: Buffer): KeyObject[] {
  return splitBlocks(file)
    .slice(0, BLOCKS_MAX)
    .flatMap(({ der, isEncrypted }) => (isEncrypted ? [] : (readKey(der) ?? [])));
}
