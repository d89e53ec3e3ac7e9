/** Parsers for the credential files of `shoal backup setup`. An error is returned as a string that quotes no secret. */
import type { RepositoryAccess } from '../../../model/backup/settings.ts';

const S3_FIELDS = new Map([
  ['aws_access_key_id', 'accessKeyId'],
  ['aws_secret_access_key', 'secretAccessKey'],
  ['aws_default_region', 'region'],
  ['aws_region', 'region'],
  ['region', 'region'],
  ['aws_ca_bundle', 'caFile'],
  ['ca_bundle', 'caFile'],
  ['restic_cacert', 'caFile'],
]);

const listLines = (text: string) =>
  text
    .split(/[\r\n]/)
    .map((line) => line.trim())
    .filter((line) => !line.startsWith('#'));

type S3Credentials = Omit<NonNullable<RepositoryAccess['s3']>, 'ca'> & { readonly caFile?: string };

/** Accepts an environment file, or an AWS credentials file with one profile. */
export function parseS3Credentials(text: string): S3Credentials | string {
  const fields: Record<string, string> = {};
  for (const line of listLines(text)) {
    const [left = '', ...right] = line.replace(/^export\s/, '').split('=');
    const name = left.trim().toLowerCase();
    if (name === 'aws_session_token') return 'a session token expires: use a permanent access key';
    const field = S3_FIELDS.get(name);
    if (field === undefined) continue;
    const raw = right.join('=').trim();
    const value = (/^["']/.test(raw) ? raw.split(raw.charAt(0))[1] : raw.split(/\s/)[0]) ?? '';
    if ((fields[field] ?? value) !== value)
      return `${name} has several values: keep only one profile`;
    fields[field] = value;
  }
  const { accessKeyId, secretAccessKey, region, caFile } = fields;
  if (!accessKeyId || !secretAccessKey)
    return 'the file must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
  return { accessKeyId, secretAccessKey, ...(region && { region }), ...(caFile && { caFile }) };
}

/** Returns only the certificates of a PEM file, because all nodes get them, and the file may also have a private key. */
export function parseCertificates(text: string): string[] | string {
  const blocks = listLines(text)
    .filter(Boolean)
    .join('\n')
    .match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  return blocks ?? 'the file has no certificate in PEM format';
}

/** OpenSSH rejects a key with CRLF line endings or trailing spaces, or without the final newline. */
export function parsePrivateKey(text: string): { readonly privateKey: string } | string {
  if (!text.includes('PRIVATE KEY-----'))
    return 'the file has no private key in OpenSSH or PEM format';
  return { privateKey: `${listLines(text).filter(Boolean).join('\n')}\n` };
}

/** Accepts a public key file, or `ssh-keyscan` output for one host. Returns `TYPE KEY` lines. */
export function parseHostKeys(text: string): string[] | string {
  const keys = new Set<string>();
  const hosts = new Set<string | undefined>();
  for (const line of listLines(text)) {
    if (line.startsWith('@')) continue;
    const words = line.split(/\s+/);
    const at = words.findIndex((word) =>
      /^(?:ssh-(?:rsa|ed25519)|ecdsa-sha2-nistp\d{3})$/.test(word),
    );
    if (at < 0 || !/^AAAA[A-Za-z\d+/=]+$/.test(words[at + 1] ?? '')) continue;
    keys.add(`${words[at]} ${words[at + 1]}`);
    hosts.add(words[at - 1]);
  }
  if (keys.size > 0 && hosts.size === 1) return [...keys];
  return "the file must have the public keys of exactly one host: create it with 'ssh-keyscan HOST', and compare the fingerprints";
}
