/** The backup configuration. The CLI and the API validate it with the same schemas. */
import * as z from 'zod';
import type { Parsed } from '../../base/parsed.ts';
import { CRON_PATTERN, TIME_ZONE } from '../cron.ts';
import type { Syntax } from '../label-values.ts';

type Location =
  | { readonly kind: 'directory' | 's3' }
  | { readonly kind: 'sftp'; readonly user: string; readonly host: string; readonly port: number };

const SFTP_SHORT = /^sftp:(\w[\w.-]{0,63})@(\w[\w.-]{0,252}):./;
const SFTP_URL =
  /^sftp:\/\/(\w[\w.-]{0,63})@(\w[\w.-]{0,252}|\[[\da-f:]{2,39}\])(?::(\d{1,5}))?\/./i;

/** Parses restic's repository syntax. Viewers can see the location, so credentials in it are rejected. */
export function parseLocation(text: string): Location | undefined {
  if (/\p{Cc}/u.test(text)) return undefined;
  if (/^\/[^/]/.test(text)) return { kind: 'directory' };
  if (/^s3:(?:https?:\/\/)?[\w.:[\]-]{1,260}\/[^/@][^@]*$/.test(text)) return { kind: 's3' };
  const [, user, host, port = '22'] = SFTP_SHORT.exec(text) ?? SFTP_URL.exec(text) ?? [];
  if (user === undefined || host === undefined || Number(port) > 65_535) return undefined;
  return { kind: 'sftp', user, host: host.replace(/[[\]]/g, ''), port: Number(port) };
}

const line = (name: string) =>
  z.string().regex(/^\P{Cc}{1,1024}$/u, `${name} must be one line of 1 to 1024 characters`);

const accessFields = z.object({
  repository: z.string().max(1024),
  password: line('the password'),
  /** An image with restic, or `host`. By default, each node decides by whether it has an engine. */
  image: z
    .string()
    .regex(/^[a-z\d][\w.:/@-]{0,511}$/i, '--image must be an image with restic, or host')
    .optional(),
  s3: z
    .object({
      accessKeyId: line('AWS_ACCESS_KEY_ID'),
      secretAccessKey: line('AWS_SECRET_ACCESS_KEY'),
      region: line('AWS_DEFAULT_REGION').optional(),
      /** PEM certificates that replace the system's trusted CAs. */
      ca: z.string().max(65_536).optional(),
    })
    .optional(),
  ssh: z
    .object({
      privateKey: z.string().max(16_384),
      hostKeys: z.array(line('a host key')).min(1).max(16),
    })
    .optional(),
});

function findAccessError({ repository, s3, ssh }: z.output<typeof accessFields>) {
  const kind = parseLocation(repository)?.kind;
  if (kind === undefined)
    return 'the repository must be s3:HOST/BUCKET, sftp:USER@HOST:PATH, sftp://USER@HOST:PORT//PATH or an absolute path';
  // Without credentials, restic would query the cloud's metadata service and use the instance's role.
  if (kind === 's3' && !s3) return 'an S3 repository needs --s3-credentials';
  if (kind === 'sftp' && !ssh) return 'an SFTP repository needs --ssh-key and --ssh-host-key';
  if (kind !== 's3' && s3) return '--s3-credentials applies only to an S3 repository';
  return kind !== 'sftp' && ssh ? '--ssh-key applies only to an SFTP repository' : undefined;
}

function checkAccess(access: z.output<typeof accessFields>, context: z.RefinementCtx): void {
  const message = findAccessError(access);
  if (message !== undefined) context.addIssue({ code: 'custom', message });
}

export const accessSchema = accessFields.superRefine(checkAccess);
export type RepositoryAccess = Parsed<typeof accessSchema>;

export const NODE_PASSWORD_PREFIX = 'shoal-node-';

/** Parses the location that an untrusted node gets instead of the real one: a transit repository on a manager (ADR 100). */
export function parseTransit(repository: string) {
  const [, managerId, id] = /^transit:(\w{1,64})\/(\w{1,64})$/.exec(repository) ?? [];
  return managerId && id ? { managerId, id } : undefined;
}

/** Requests between nodes never carry the user's password, which also decrypts the swarm's state. */
export const nodeAccessSchema = accessFields
  .superRefine((access, context) => {
    if (parseTransit(access.repository) === undefined) checkAccess(access, context);
  })
  .refine(
    ({ password }) => password.startsWith(NODE_PASSWORD_PREFIX),
    "a node accepts only the derived node password: configure backups with 'shoal backup setup'",
  );

export const KEEP_RULES = ['last', 'hourly', 'daily', 'weekly', 'monthly'] as const;
export const VERIFY_MODES = ['full', 'sample', 'rotate'] as const;

const matching = (flag: string, { parse, wanted }: Syntax<string>) =>
  z
    .string()
    .refine((text) => parse(text) !== undefined, `${flag} must be ${wanted}`)
    .transform((text) => parse(text) ?? text);

export const settingsSchema = z.object({
  access: accessSchema,
  schedule: matching('--schedule', CRON_PATTERN),
  timezone: matching('--timezone', TIME_ZONE),
  keep: z.partialRecord(z.enum(KEEP_RULES), z.int().min(0).max(999)),
  verify: z.enum(VERIFY_MODES),
});
export type BackupSettings = Parsed<typeof settingsSchema>;
export type Retention = BackupSettings['keep'];

/** The API's defaults. For a new setup, the CLI asks for `rotate` if the swarm supports it. */
export const DEFAULT_SETTINGS: Omit<BackupSettings, 'access'> = {
  schedule: '0 3 * * *',
  timezone: 'UTC',
  keep: { last: 3, daily: 7, weekly: 4, monthly: 6 },
  verify: 'full',
};

/** The original of a rebuilt swarm may still run, and use the same repository, heartbeat monitor and outside services. */
export const CONFIRM_REBUILD =
  "if it replaces the original, run 'shoal swarm update --label-rm shoal.rebuilt'";
