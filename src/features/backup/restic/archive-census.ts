import { PassThrough } from 'node:stream';
import { MalformedTar, readTar } from '../../../base/io/tar.ts';

const SAMPLES_MAX = 8;
const SAMPLE_BYTES_MAX = 256 << 10;
/** restic treats other characters as a pattern, or cannot take them in an argument. */
const PLAIN_NAME = /^[\w./-]{1,100}$/;

export interface ArchiveCensus {
  /** The size of the complete files before the archive's end, or its first damage. */
  readonly fileBytes: number;
  /** The absolute paths of a few small files, with and without extended attributes. */
  readonly samples: string[];
}

/** Counts a tar stream without storing it. Counting waits for no I/O, so `produce` needs no backpressure. */
export async function takeCensus(
  produce: (write: (chunk: Buffer) => void) => Promise<unknown>,
): Promise<ArchiveCensus> {
  const archive = new PassThrough();
  const [census] = await Promise.all([
    count(archive).finally(() => archive.destroy()),
    produce((chunk) => archive.write(chunk)).finally(() => archive.end()),
  ]);
  return census;
}

async function count(archive: AsyncIterable<Buffer>): Promise<ArchiveCensus> {
  const [plain, withAttributes]: [string[], string[]] = [[], []];
  let fileBytes = 0;
  try {
    for await (const { header, chunks } of readTar(archive)) {
      if (header.type !== 'file') continue;
      for await (const _ of chunks);
      fileBytes += header.size;
      if (!PLAIN_NAME.test(header.name) || header.size > SAMPLE_BYTES_MAX) continue;
      const hasAttributes = Object.keys(header.pax ?? {}).some((key) => key.startsWith('SCHILY.'));
      const samples = hasAttributes ? withAttributes : plain;
      if (samples.length < SAMPLES_MAX) samples.push(`/${header.name}`);
    }
  } catch (error) {
    if (!(error instanceof MalformedTar)) throw error;
  }
  return { fileBytes, samples: [...plain, ...withAttributes] };
}
