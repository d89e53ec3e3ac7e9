import { dirname, resolve } from 'node:path';
import type * as z from 'zod';
import { readText } from '../../../cli/compose/read-text.ts';
import { usage } from '../../../cli/error.ts';
import { warn } from '../../../cli/warn.ts';
import { accessSchema, type RepositoryAccess } from '../../../model/backup/settings.ts';
import { listCaveats } from '../core/caveats.ts';
import {
  parseCertificates,
  parseHostKeys,
  parsePrivateKey,
  parseS3Credentials,
} from '../wire/credentials.ts';

const FILE_BYTES_MAX = 65_536;

export interface AccessFlags {
  readonly passwordFile?: string;
  readonly s3Credentials?: string;
  readonly sshKey?: string;
  readonly sshHostKey?: string;
  readonly image?: string;
}

export function checkFlags<Value>(schema: z.ZodType<Value>, value: unknown): Value {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  throw usage(parsed.error.issues.map(({ message }) => message).join('; '));
}

const read = (path: string) => readText(path, FILE_BYTES_MAX, false).trim();

function parseFile<Value>(flag: string, path: string, parse: (text: string) => Value | string) {
  const value = parse(read(path));
  if (typeof value === 'string') throw usage(`${flag}: ${value}`);
  return value;
}

/** restic also trims the whitespace around a password file's contents. */
export const readPassword = (path: string) => read(path);

function readS3(path: string) {
  const { caFile, ...keys } = parseFile('--s3-credentials', path, parseS3Credentials);
  if (caFile === undefined) return keys;
  const certificates = parseFile(
    'AWS_CA_BUNDLE',
    resolve(dirname(path), caFile),
    parseCertificates,
  );
  return { ...keys, ca: certificates.join('\n') };
}

function readSsh({ sshKey, sshHostKey }: AccessFlags) {
  if (sshKey === undefined && sshHostKey === undefined) return undefined;
  if (sshKey === undefined || sshHostKey === undefined)
    throw usage('pass both --ssh-key and --ssh-host-key');
  const { privateKey } = parseFile('--ssh-key', sshKey, parsePrivateKey);
  return { privateKey, hostKeys: parseFile('--ssh-host-key', sshHostKey, parseHostKeys) };
}

export function warnOfCaveats(typed: Parameters<typeof listCaveats>[0]): void {
  for (const caveat of listCaveats(typed)) warn(caveat, 'ambiguous_value');
}

export function readAccess(repository: string, flags: AccessFlags): RepositoryAccess {
  const { passwordFile, s3Credentials, sshKey, sshHostKey, image } = flags;
  if (passwordFile === undefined)
    throw usage("specify the repository's password with --password-file");
  if ([passwordFile, s3Credentials, sshKey, sshHostKey].filter((path) => path === '-').length > 1)
    throw usage('only one file can be read from standard input: pass a path for the others');
  warnOfCaveats({ repository });
  return checkFlags(accessSchema, {
    repository,
    image,
    password: readPassword(passwordFile),
    s3: s3Credentials && readS3(s3Credentials),
    ssh: readSsh(flags),
  });
}
