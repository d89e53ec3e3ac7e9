/** ACME's JSON Web Signatures (RFC 8555 §6.2). Only the client imports this, so an agent that orders nothing never loads `jose`. */
import { createPrivateKey } from 'node:crypto';
import { FlattenedSign } from 'jose/jws/flattened/sign';
import type { AcmeSettings } from '../core/settings.ts';
import { jwkOf } from './keys.ts';

const encode = (payload: object | undefined) => Buffer.from(payload ? JSON.stringify(payload) : '');

/** Without a payload the request is a POST-as-GET (§6.3). */
export async function signRequest(
  keyPem: string,
  header: object,
  payload: object | undefined,
): Promise<string> {
  const key = createPrivateKey(keyPem);
  const alg = key.asymmetricKeyDetails?.namedCurve === 'secp384r1' ? 'ES384' : 'ES256';
  const signer = new FlattenedSign(encode(payload)).setProtectedHeader({ alg, ...header });
  return JSON.stringify(await signer.sign(key));
}

/** Returns the external account binding (§7.3.4). */
export const signBinding = (
  { id, key }: NonNullable<AcmeSettings['binding']>,
  keyPem: string,
  url: string,
): Promise<object> =>
  new FlattenedSign(encode(jwkOf(keyPem)))
    .setProtectedHeader({ alg: 'HS256', kid: id, url })
    .sign(Buffer.from(key, 'base64url'));
