// Helpers for commands that write a file named by the user, where `-` is standard output.
import { accessSync, constants, fstatSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { attempt } from '../base/attempt.ts';
import { unfinished, usage } from './error.ts';
import { isReaderGone, write } from './standard-streams.ts';

/** Throws a usage error unless `path` can be written. */
export function checkWritable(path: string): void {
  if (path === '-') return;
  const isWritable = attempt(() => {
    const existing = statSync(path, { throwIfNoEntry: false });
    accessSync(existing ? path : `${dirname(path)}/`, constants.W_OK);
    return /[^/]$/.test(path) && !existing?.isDirectory();
  });
  if (isWritable) return;
  throw usage(`cannot write '${path}': name a file in a directory that exists and is writable`);
}

/** Throws a usage error if a rename onto `path` would replace a device, a pipe, or a link such as `/dev/stdout`. */
export function checkReplaceable(path: string): void {
  const existing = statSync(path, { throwIfNoEntry: false });
  if (existing === undefined) return;
  if (!existing.isFile())
    throw usage(`'${path}' is not a regular file: use '-' and redirect the output`);
  const stdout = fstatSync(1);
  if (existing.dev === stdout.dev && existing.ino === stdout.ino)
    throw usage(`'${path}' is standard output: use '-' instead`);
}

/** Prints a message for the user: on standard error if one of the command's output files is standard output. */
export function printBeside(outputs: readonly (string | undefined)[], message: string): void {
  if (outputs.includes('-')) console.error(message);
  else console.log(message);
}

/** As with any printed text, it is not an error if the reader of standard output exits early. */
export function writeTextOutput(path: string, text: string): void {
  if (path === '-') process.stdout.write(text);
  else writeFileSync(path, text);
}

/**
 * Writes data that is useless when truncated to standard output.
 *
 * @param what Names the data in the error, such as `the snapshot`.
 * @throws CliError CLI_UNFINISHED if the reader closes the pipe early.
 */
export async function pipeArchive(what: string, bytes: Uint8Array): Promise<void> {
  try {
    await write(process.stdout, bytes);
  } catch (error) {
    if (!isReaderGone(error)) throw error;
    throw unfinished(
      `${what} is incomplete: the program reading it closed the pipe; check that program, and repeat the command`,
    );
  }
}
