import { realpath } from 'node:fs/promises';
import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';
import { RestoreErrors } from '../core/restore-errors.ts';
import { isResticError, type ResticCommand } from './process.ts';

export type RunRestic = (
  args: readonly string[],
  options?: Partial<ResticCommand> & { readonly lockWaitMsMax?: number },
) => Promise<Buffer>;

export const TRANSFER_MS_MAX = 24 * 3_600_000;
const OUTPUT_BYTES_MAX = 1 << 20;
/** The minor version of restic 0.x that introduced each option of `restore`. */
const SINCE = { sparse: 15, dryRun: 17, excludeXattr: 18 };

const dryRunSummary = z.object({
  message_type: z.literal('summary'),
  /** What differs from the snapshot. Omitted if zero. */
  total_bytes: z.number().default(0),
});

export const unexpectedOutput = (command: string) =>
  new Error(`restic ${command} printed unexpected output: use restic 0.14 or later`);

async function readMinorVersion(run: RunRestic): Promise<number> {
  const output = await run(['version'], { outputBytesMax: OUTPUT_BYTES_MAX });
  const [, major, minor] = /^restic (\d+)\.(\d+)/.exec(output.toString()) ?? [];
  if (minor === undefined) throw unexpectedOutput('version');
  return major === '0' ? Number(minor) : Infinity;
}

/**
 * Restores a snapshot into an existing directory. Rejects if any content may be missing.
 *
 * @param patterns If there are any, only the files that match one are restored.
 * @returns The metadata that could not be restored, such as "the attribute X of FILE (CAUSE)".
 */
export async function extractSnapshot(
  run: RunRestic,
  snapshot: string,
  path: string,
  patterns: readonly string[] = [],
): Promise<string[]> {
  const version = await readMinorVersion(run);
  const includes = patterns.map((pattern) => `--include=${pattern}`);
  const restore = ['restore', '--no-lock', '--json', '--target=.', ...includes, snapshot];
  const options = { directory: { path, isWritable: true }, timeoutMs: TRANSFER_MS_MAX };
  const flags = [
    '--verify',
    ...(version >= SINCE.sparse ? ['--sparse'] : []),
    // The saved label is that of a temporary directory on the original host.
    ...(version >= SINCE.excludeXattr ? ['--exclude-xattr=security.selinux'] : []),
  ];
  const errors = new RestoreErrors(await realpath(path));
  try {
    await run([...restore, ...flags], {
      ...options,
      privileges: 'writeFiles',
      onErrorLine: (line) => errors.addLine(line),
    });
    return [];
  } catch (error) {
    if (!isResticError(error, 'other')) throw error;
    if (errors.failure !== undefined) {
      const upgrade =
        version < SINCE.sparse ? ', or use restic 0.15 or later if files are sparse' : '';
      const remedy = /no space left/.test(errors.failure) ? `: free some space${upgrade}` : '';
      throw new Error(`restic cannot restore ${errors.failure}${remedy}`);
    }
    if (!errors.isOnlyMetadata) throw error;
  }
  // restic skips `--verify` after any error. A dry run compares the same hashes.
  if (version >= SINCE.dryRun) {
    const output = await run([...restore, '--dry-run'], {
      ...options,
      outputBytesMax: OUTPUT_BYTES_MAX,
    });
    const summary = output.toString().trim().split('\n').at(-1) ?? '';
    const { data } = dryRunSummary.safeParse(parseJson(summary));
    if (data === undefined) throw unexpectedOutput('restore');
    if (data.total_bytes > 0)
      throw new Error('the restored files differ from the backup: check the disk, and try again');
  }
  return errors.listWarnings();
}
