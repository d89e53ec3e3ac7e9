import { execFile } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { defer } from '../../../base/defer.ts';
import { errorCode } from '../../../base/error.ts';
import { onAbort, withTimeLimit } from '../../../base/io/abort-with.ts';

/** Exceeded only if the writer has outlived its wrapper. */
const DRAIN_MS_MAX = 60_000;
const OPEN_POLL_MS = 20;
/** The wrapper repeats its signal every second. */
const CANCEL_MS = 3_000;
/** Exceeds a pipe's buffer of 16 pages, also with 64 KiB pages. */
const PADDING_BYTES = 2 << 20;
const FIRST_READ_MS_MAX = 10_000;

/** Resolves once it has written everything. Each write resolves when the reader has room for more. */
export type Producer = (
  write: (chunk: Buffer) => Promise<void>,
  signal: AbortSignal,
) => Promise<void>;

export const makeFifos = (...paths: string[]) => promisify(execFile)('mkfifo', paths);

/** Passes on everything that is written to a FIFO during `work`. The writer may be in a container. */
export async function readFifo(
  path: string,
  onData: (chunk: Buffer) => void,
  work: () => Promise<void>,
): Promise<void> {
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const reader = new Socket({ fd, readable: true, writable: false });
  using _reader = defer(() => reader.destroy());
  // Without a writer of our own, the stream would end before the real one has opened it.
  const writer = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  // `finished` reports an error later.
  reader.on('data', onData).on('error', () => {});
  await work().finally(() => closeSync(writer));
  await withTimeLimit(DRAIN_MS_MAX, [], (signal) => finished(reader, { signal }));
}

/** A FIFO drops its contents if the writer closes it before a reader has opened it. */
async function awaitReader(path: string, ended: AbortSignal): Promise<Socket> {
  for (; ; await delay(OPEN_POLL_MS, undefined, { signal: ended }))
    try {
      const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
      return new Socket({ fd, readable: false, writable: true }).on('error', () => {});
    } catch (error) {
      if (errorCode(error) !== 'ENXIO') throw error;
    }
}

/**
 * Pads a failed input until restic reads it. restic leaves its lock behind if it is interrupted while creating it, and
 * reads only after that.
 */
function awaitReading(writer: Socket): Promise<unknown> {
  return Promise.race([
    new Promise((resolve) => writer.write(Buffer.alloc(PADDING_BYTES), resolve)),
    delay(FIRST_READ_MS_MAX, undefined, { ref: false }),
  ]);
}

/**
 * Feeds a FIFO that `work` reads.
 *
 * @param onFailure Called if the producer fails by itself. It should cancel `work`, which gets a moment to end before it
 * sees the end of the input.
 * @returns Whether all of the input was written.
 */
export async function writeFifo(
  path: string,
  produce: Producer,
  onFailure: (error: unknown) => void,
  work: () => Promise<void>,
): Promise<boolean> {
  const ended = new AbortController();
  const { signal } = ended;
  const feed = async () => {
    const writer = await awaitReader(path, signal);
    onAbort(signal, () => writer.destroy());
    const write = async (chunk: Buffer) => {
      // A write fails only if the reader has gone, and its own error then gives the cause.
      if (await new Promise((resolve) => writer.write(chunk, resolve))) ended.abort();
      signal.throwIfAborted();
    };
    try {
      await produce(write, signal);
    } catch (error) {
      if (signal.aborted) throw error;
      await awaitReading(writer);
      onFailure(error);
      setTimeout(() => ended.abort(), CANCEL_MS).unref();
      return false;
    }
    writer.destroy();
    return true;
  };
  const feeding = feed().catch((error) => {
    if (!signal.aborted) onFailure(error);
    return false;
  });
  try {
    await work();
  } finally {
    ended.abort();
    await feeding;
  }
  return feeding;
}
