/** Reads the end of the agent's log from where it was written, so that the lines of earlier agents are included. */
import { execFile } from 'node:child_process';
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';

const TAIL_BYTES_MAX = 512 << 10;
const JOURNAL_LINES_MAX = 2000;
const JOURNAL_MS_MAX = 5000;

/** Keeps the whole lines among the last bytes of the text. */
export function takeLastLines(text: string, bytesMax = TAIL_BYTES_MAX): string {
  return text.length <= bytesMax
    ? text
    : text.slice(text.indexOf('\n', text.length - bytesMax - 1) + 1 || text.length);
}

/** @returns `undefined` unless the path is a regular file that can be read. */
export async function readFileTail(path: string): Promise<string | undefined> {
  const flags = constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY;
  await using file = await open(path, flags).catch(() => undefined);
  const stats = await file?.stat();
  if (file === undefined || !stats?.isFile()) return undefined;
  // One byte more shows whether the first line is whole.
  const buffer = Buffer.alloc(Math.min(stats.size, TAIL_BYTES_MAX + 1));
  const { bytesRead } = await file.read(buffer, 0, buffer.length, stats.size - buffer.length);
  const start = buffer.length > TAIL_BYTES_MAX ? buffer.indexOf('\n') + 1 || bytesRead : 0;
  return buffer.toString('utf8', start, bytesRead);
}

/** @returns `undefined` if the journal has no lines of `shoal.service`, or cannot be read. */
export function readJournalTail(): Promise<string | undefined> {
  const flags = ['--unit=shoal.service', `--lines=${JOURNAL_LINES_MAX}`, '--output=cat', '--quiet'];
  const options = { timeout: JOURNAL_MS_MAX, maxBuffer: 32 * TAIL_BYTES_MAX };
  return new Promise((resolve) => {
    execFile('journalctl', flags, options, (error, text) =>
      resolve(error !== null || text === '' ? undefined : takeLastLines(text)),
    );
  });
}
