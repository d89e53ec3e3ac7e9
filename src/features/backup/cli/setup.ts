import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { usage } from '../../../cli/error.ts';
import { warn } from '../../../cli/warn.ts';
import { KEEP_RULES, settingsSchema } from '../../../model/backup/settings.ts';
import { parseRetention } from '../core/retention.ts';
import type { SetupResult } from '../node/setup.ts';
import { type AccessFlags, checkFlags, readAccess, warnOfCaveats } from './access-flags.ts';
import { operate } from './client.ts';
import { formatInventory } from './inventory.ts';
import { formatSettings } from './list.ts';

export interface SetupFlags extends AccessFlags {
  readonly schedule?: string;
  readonly timezone?: string;
  readonly keep?: string;
  readonly verify?: string;
}

export async function setUpBackups(
  client: AgentClient,
  repository: string | undefined,
  flags: SetupFlags,
): Promise<void> {
  const { schedule, timezone, verify, passwordFile, s3Credentials, sshKey, sshHostKey, image } =
    flags;
  if (repository === undefined && (passwordFile ?? s3Credentials ?? sshKey ?? sshHostKey ?? image))
    throw usage('to change credentials or --image, specify the repository and all its credentials');
  const keep = flags.keep === undefined ? undefined : parseRetention(flags.keep);
  if (flags.keep !== undefined && keep === undefined)
    throw usage(
      `--keep must be counts for any of ${KEEP_RULES.join(', ')}, as in daily=7,weekly=4`,
    );
  const access = repository === undefined ? undefined : readAccess(repository, flags);
  const settings = checkFlags(settingsSchema.partial(), {
    access,
    schedule,
    timezone,
    keep,
    verify,
  });
  warnOfCaveats(settings);
  const before = await client.call('GET', '/shoal/v1/backup');
  // Without a mode, the managers keep their setting.
  const mode = settings.verify ?? (before.settings === undefined ? 'rotate' : undefined);
  const { isCreated, unchecked } = await operate<SetupResult>(client, '/shoal/v1/backup', {
    ...settings,
    verify: mode,
  });
  for (const name of unchecked)
    warn(`node ${name} was not checked, because it is down`, 'node_pending');
  process.stdout.write(
    isCreated ? 'Created the repository.\n' : 'Using the existing repository.\n',
  );
  const status = await client.call('GET', '/shoal/v1/backup');
  process.stdout.write(formatSettings(status));
  process.stderr.write(formatInventory(status));
  if (access === undefined) return;
  const needed = [
    "the repository's location",
    'its password, without which nobody can decrypt the backups',
    ...(access.s3 ? ['the S3 credentials'] : []),
    ...(access.s3?.ca ? ["the certificate of the S3 server's CA"] : []),
    ...(access.ssh ? ["the ssh key, and the server's host key"] : []),
  ];
  process.stdout.write(`
Keep these outside the swarm, for example in a password manager:
${needed.map((text) => `  - ${text}\n`).join('')}
Take the first backup now with 'shoal backup run'.
`);
}
