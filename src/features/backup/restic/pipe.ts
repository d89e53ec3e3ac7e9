import { execFile } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import { promisify } from 'node:util';
import { withTimeLimit } from '../../../base/io/abort-with.js';

/** Exceeded only if the writer has outlived its wrapper. */
const DRAIN_MS_MAX = 60_000;

export const makeFifos = (...paths: string[]) => promisify(execFile)('mkfifo', paths);

/** Passes on everything that is written to a FIFO during `work`. The writer may be in a container. */
export async function readFifo(
  path: string,
  onData: (chunk: Buffer) => void,
  work: () => Promise<void>,
): Promise<void> {
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const reader = new Socket({ fd, readable: true, writable: false });
  try {
    // Without a writer of our own, the stream would end before the real one has opened it.
    const writer = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
    // `finished` reports an error later.
    reader.on('data', onData).on('error', () => {});
    await work().finally(() => closeSync(writer));
    await withTimeLimit(DRAIN_MS_MAX, [], (signal) => finished(reader, { signal }));
  } finally {
    reader.destroy();
  }
}
