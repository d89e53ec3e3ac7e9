import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Issued {
  readonly certificate: string;
  readonly key: string;
  /** The files are `${path}.crt` and `${path}.key`. */
  readonly path: string;
}

export interface IssueOptions {
  /** Without it the certificate is a root. */
  readonly by?: Issued;
  /** Without names it is that of a CA. */
  readonly names?: readonly string[];
  /** This is the argument of `openssl req -newkey`. The default is a key of P-256. */
  readonly key?: string;
}

/** Makes a certificate with openssl that is valid for 30 days. */
export function issue(
  folder: string,
  subject: string,
  { by, names, key }: IssueOptions = {},
): Issued {
  const path = join(folder, subject);
  const extensions = names && [
    `subjectAltName=${names.map((name) => `DNS:${name}`).join()}`,
    'basicConstraints=CA:FALSE',
  ];
  const args = [
    ...['req', '-x509', '-nodes', '-days', '30', '-subj', `/CN=${subject}`],
    ...(key ? ['-newkey', key] : ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256']),
    ...(by ? ['-CA', `${by.path}.crt`, '-CAkey', `${by.path}.key`] : []),
    ...(extensions ?? []).flatMap((extension) => ['-addext', extension]),
    ...['-keyout', `${path}.key`, '-out', `${path}.crt`],
  ];
  execFileSync('openssl', args, { stdio: 'pipe' });
  const read = (ending: string) => readFileSync(`${path}.${ending}`, 'utf8');
  return { certificate: read('crt'), key: read('key'), path };
}
