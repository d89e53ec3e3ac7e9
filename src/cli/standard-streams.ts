import { errorCode } from '../base/error.ts';
import { EXIT_FAILURE, EXIT_OK } from './error.ts';

/** The first failed write of standard output, unless its reader has exited. */
let failure: Error | undefined;

/** Whether a write failed because the reader has exited, as in `shoal … | head`. */
export function isReaderGone(error: unknown): boolean {
  return errorCode(error) === 'EPIPE';
}

/**
 * Lets a command finish its work when its output cannot be written: `stack deploy | head -1` must not stop half way.
 * Commands that print without end stop at the error of their `write`.
 */
export function watchStandardStreams(): void {
  process.stdout.on('error', (error) => {
    if (!isReaderGone(error)) failure ??= error;
  });
  process.stderr.on('error', () => {});
}

/** Resolves when the kernel has taken this text and all earlier output. */
export function write(stream: NodeJS.WriteStream, text: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(text, (error) => (error ? reject(error) : resolve()));
  });
}

/** Waits for slow readers: Node queues what a pipe does not take at once, and `process.exit` discards the queue. */
export async function exitAfterOutput(code: number): Promise<never> {
  await flush(process.stdout);
  if (failure !== undefined) console.error(`shoal: the output is incomplete: ${failure.message}`);
  await flush(process.stderr);
  process.exit(failure !== undefined && code === EXIT_OK ? EXIT_FAILURE : code);
}

async function flush(stream: NodeJS.WriteStream): Promise<void> {
  if (stream.writableLength > 0) await write(stream, '').catch(() => {});
  // The stream emits the error of a failed write in a later tick.
  await new Promise(setImmediate);
}
