/** GNU tar writes and reads the archives. It knows sparse files, devices, hard links and extended attributes. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { errorCode } from '../../../base/error.ts';
import { noteStreamed, watchStreamed } from '../../../base/io/stream-garbage.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import { HOST_ATTRIBUTE } from './tree.ts';

const ERROR_CHARS_MAX = 300;
/** ACLs and capabilities are extended attributes too, and keep their numeric ids in that form. */
const COMMON_FLAGS = [
  ...['--file=-', '--numeric-owner', '--xattrs', '--xattrs-include=*'],
  `--xattrs-exclude=${HOST_ATTRIBUTE}`,
  ...['timestamp', 'unknown-keyword', 'file-ignored'].map((kind) => `--warning=no-${kind}`),
];

function startTar(flags: readonly string[]) {
  // The variable TAR_OPTIONS could switch off the checks of names.
  const env = { PATH: process.env['PATH'], LC_ALL: 'C' };
  const child = spawn('tar', [...COMMON_FLAGS, ...flags], { env });
  let errors = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    errors = (errors + text).slice(0, ERROR_CHARS_MAX);
    // Tar only warns about an absolute name or an attribute that it cannot set, and would go on.
    if (errors.includes('\n')) child.kill('SIGKILL');
  });
  const failure = once(child, 'close').then(
    ([code]) => {
      if (code === 0 && errors === '') return undefined;
      const [line = ''] = errors.split('\n', 1);
      if (/Unexpected EOF/.test(line)) return 'the archive is truncated: copy or export it again';
      return /unrecognized option/.test(line) ? NEEDS_TAR : line || `tar ended with ${code}`;
    },
    (error: Error) => (errorCode(error) === 'ENOENT' ? NEEDS_TAR : error.message),
  );
  /** Resolves only when tar has ended, so that it no longer writes to a folder that is removed next. */
  const finish = async (transfer: Promise<void>) => {
    try {
      await transfer;
    } catch (error) {
      child.kill('SIGKILL');
      const reason = await failure;
      throw errors === '' && reason !== NEEDS_TAR ? error : new Error(reason);
    }
    const reason = await failure;
    if (reason !== undefined) throw new Error(reason);
  };
  return { child, failure, finish };
}

const NEEDS_TAR = 'GNU tar 1.27 or later is missing: install the package tar';

/** Writes an archive of the folder to `sink`, and leaves that open. */
export function pack(folder: string, comment: string, sink: Writable, signal: AbortSignal) {
  const { child, finish } = startTar([
    ...['--create', '--format=posix', '--sparse', '--blocking-factor=128'],
    ...[`--pax-option=comment=${comment}`, `--directory=${folder}`, '.'],
  ]);
  child.stdin.end();
  return finish(pipeline(watchStreamed(child.stdout), sink, { end: false, signal }));
}

/**
 * The folder must be empty. Tar then writes nothing outside it: it refuses names with `..`, and creates the symbolic links
 * that could lead out only after the last file.
 */
export function unpack(folder: string, source: AsyncIterable<Buffer>, signal: AbortSignal) {
  const { child, failure, finish } = startTar([
    ...['--extract', '--same-owner', '--same-permissions', '--blocking-factor=128'],
    ...['--read-full-records', `--directory=${folder}`],
  ]);
  child.stdout.resume();
  // The exit of tar says why a write has failed.
  child.stdin.on('error', () => {});
  // Tar exits at the archive's end mark, but only the end of the source says that the export has succeeded.
  const feed = async () => {
    for await (const chunk of source) {
      noteStreamed(chunk.length);
      if (child.stdin.writable) await new Promise((done) => child.stdin.write(chunk, done));
      else if ((await failure) !== undefined) return;
    }
    child.stdin.end();
  };
  return finish(untilAborted(feed(), signal));
}
