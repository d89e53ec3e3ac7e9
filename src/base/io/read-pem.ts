import { readFileSync } from 'node:fs';
import { decodeText } from '../text-encoding.ts';

/** Reads a user's certificate or key for OpenSSL, whose own errors name neither the file nor the cause. */
export function readPem(path: string): string {
  const decoded = decodeText(readFileSync(path));
  if ('error' in decoded) throw new Error(`${path} is ${decoded.error}, in PEM format`);
  // Given an empty list of CAs, Node would trust its public ones.
  if (!decoded.text.includes('-----BEGIN '))
    throw new Error(`${path} has no line that starts with -----BEGIN: save it in PEM format`);
  return decoded.text.replaceAll(/\r\n?/g, '\n');
}
