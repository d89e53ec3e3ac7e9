/** This file has the syntax of the labels `shoal.acme.*`. */
import { formatHostPort, splitHostPort } from '../../base/host-port.ts';
import { canonicalAddress } from '../../base/ip-address.ts';
import type { Syntax } from '../label-values.ts';

const DIRECTORIES = new Map([
  ['letsencrypt', 'https://acme-v02.api.letsencrypt.org/directory'],
  ['letsencrypt-staging', 'https://acme-staging-v02.api.letsencrypt.org/directory'],
  ['none', 'none'],
]);
const DIRECTORY_CHARS_MAX = 256;

/** No public issuer certifies names below these domains (RFC 6761, RFC 6762, RFC 8375), or their usual private stand-ins. */
const PRIVATE_NAME =
  /(?:^[^.]*|\.(?:localhost|local|localdomain|internal|test|example|invalid|arpa|lan|home|corp|\d{1,3}))$/;

/** Returns whether the issuer is Let's Encrypt, and is certain to refuse the name. */
export const isRefusedByIssuer = (name: string, directory: string): boolean =>
  directory !== 'none' &&
  DIRECTORIES.values().some((one) => one === directory) &&
  PRIVATE_NAME.test(name);

/** Returns the canonical form of an HTTPS URL that has no credentials. */
export function parseHttpsUrl(text: string): string | undefined {
  if (!/^https:\/\/[\x21-\x7e]+$/i.test(text) || !URL.canParse(text)) return undefined;
  const { href, username, password } = new URL(text);
  return username === '' && password === '' ? href : undefined;
}

/** The parsed value is a URL, or `none`. */
export const ACME_DIRECTORY: Syntax<string> = {
  wanted: 'letsencrypt, letsencrypt-staging, none, or the https:// URL of an ACME directory',
  parse: (text) =>
    DIRECTORIES.get(text.toLowerCase()) ??
    (text.length <= DIRECTORY_CHARS_MAX ? parseHttpsUrl(text) : undefined),
};

/** A private key is refused, because every client of the API can read labels. */
export const ROOT_CERTIFICATES: Syntax<string> = {
  wanted: 'certificates in PEM format',
  parse: (text) =>
    text.includes('-----BEGIN CERTIFICATE-----') &&
    text.includes('-----END CERTIFICATE-----') &&
    !text.includes('PRIVATE KEY')
      ? text
      : undefined,
  explain: () =>
    'give the text of a PEM file with certificates and no key, as in "$(cat root.pem)"',
};

export const EMAIL_ADDRESS: Syntax<string> = {
  wanted: 'one email address, such as ops@example.org',
  parse: (text) => /^(?:mailto:)?([\w.+'=-]{1,64}@[a-z\d.-]{1,253})$/i.exec(text)?.[1],
};

export const ACME_PROFILE: Syntax<string> = {
  wanted: "the name of one of the issuer's profiles, such as shortlived",
  parse: (text) => (/^[\w.-]{1,64}$/.test(text) ? text : undefined),
};

export const BINDING_SECRET: Syntax<string> = {
  wanted: 'the name of a secret',
  parse: (text) => (/^[a-z\d][\w.-]{0,63}$/i.test(text) ? text : undefined),
  // The value may be the key itself, so the refusal does not quote it.
  explain: () => 'give the name of a secret that contains KEY_ID:HMAC_KEY',
};

export const DNS_SERVER: Syntax<string> = {
  wanted: 'an IP address with an optional port, such as 192.0.2.53',
  parse(text) {
    const { address: given = '', port = 53 } = splitHostPort(text) ?? {};
    const address = canonicalAddress(given);
    if (address === undefined || address.includes('%') || port === 0) return undefined;
    return formatHostPort({ address, port });
  },
};
