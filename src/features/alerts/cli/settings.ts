import { readText } from '../../../cli/compose/read-text.ts';
import { usage } from '../../../cli/error.ts';
import { parseDurationFlag } from '../../../cli/flags.ts';
import { type Channel, settingsSchema } from '../../../model/alerts/settings.ts';

const FILE_BYTES_MAX = 16_384;

export interface SetupFlags {
  readonly webhookFile?: string;
  readonly heartbeatFile?: string;
  readonly format?: string;
  readonly after?: string;
  readonly severity?: string;
  readonly name?: string;
}

function readUrl(channel: Channel, path: string | undefined): string | undefined {
  if (path === undefined) return undefined;
  // The error for a missing file would print the secret.
  if (path.includes('://'))
    throw usage(`--${channel}-file takes a file that contains the URL, or - for standard input`);
  return readText(path, FILE_BYTES_MAX, false).trim();
}

export function readSettings(flags: SetupFlags) {
  const { webhookFile, heartbeatFile, after, format, severity, name } = flags;
  if (webhookFile === '-' && heartbeatFile === '-')
    throw usage('only one file can be read from standard input: pass a path for the others');
  const parsed = settingsSchema.partial().safeParse({
    webhook: readUrl('webhook', webhookFile),
    heartbeat: readUrl('heartbeat', heartbeatFile),
    afterMs: after === undefined ? undefined : parseDurationFlag('--after', after, '5s', '1h'),
    format,
    severity,
    name,
  });
  if (parsed.success) return parsed.data;
  throw usage(parsed.error.issues.map(({ message }) => message).join('; '));
}
