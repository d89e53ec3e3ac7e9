import { createReadStream } from 'node:fs';
import { open } from 'node:fs/promises';
import { pipeline } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { createGzip, gzipSync } from 'node:zlib';
import { errorMessage } from '../../../base/error.ts';
import { AgentClient } from '../../../cli/client/agent-client.ts';
import { CliError, refusedWith, unfinished } from '../../../cli/error.ts';
import { formatBytes } from '../../../cli/terminal/units.ts';
import {
  type CommittedImage,
  type MissingBlobs,
  parseBuiltImage,
  UPLOAD_PATHS,
} from '../../../model/images.ts';
import { readOutcome } from '../../../model/operation-outcome.ts';
import type { Warn } from '../../../model/warnings.ts';
import { type BlobFile, FILE_CHUNK_BYTES, type SavedImage } from '../io/saved-image.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'POST images/missing': MissingBlobs;
  }
}

const SILENCE_MS_MAX = 60_000;
/** An upload is resumed after each of these pauses, which together outlast the restart of an agent. */
const PAUSES_MS = [500, 1_000, 2_000, 4_000, 8_000];
const SAMPLES = 16;
const SAMPLE_BYTES = 16 << 10;
/** A blob is sent as it is unless gzip shrinks its samples to this share. */
const COMPRESSED_SHARE_MAX = 0.9;
const TERMINAL_PROGRESS_MS = 200;
const PIPE_PROGRESS_MS = 10_000;

export interface SendOptions {
  readonly signal: AbortSignal;
  readonly print: (line: string) => void;
  readonly warn: Warn;
  /** Progress rewrites one line of this terminal. */
  readonly terminal: { write(text: string): unknown } | undefined;
  /** Only reports what the manager lacks. */
  readonly isDryRun?: boolean;
  readonly pausesMs?: readonly number[];
}

const isLost = (error: unknown) => error instanceof CliError && error.code === 'CLI_UNREACHABLE';

const refusal = (message: string) => refusedWith(409, message);

/** Uploads images to the client's manager, skipping the blobs that it already has. */
export class ImageSender {
  readonly #client: AgentClient;
  readonly #options: SendOptions;

  constructor(client: AgentClient, options: SendOptions) {
    this.#client = new AgentClient(client.socketPath, SILENCE_MS_MAX, options.signal);
    this.#options = options;
  }

  /** Rejects if this node or this user cannot upload images, which a user should learn before a long build. */
  async check(): Promise<void> {
    await this.#findMissing([]);
  }

  /** Returns whether the manager still has all of an image that it got earlier. */
  async has(image: string): Promise<boolean> {
    // A commit would copy the image to a second node, so a dry run only asks for the image's config.
    if (this.#options.isDryRun)
      return (await this.#findMissing([parseBuiltImage(image) ?? ''])).size === 0;
    return this.#commit(image).then(
      () => true,
      (error) => (error?.code === 'CLI_REFUSED' ? false : Promise.reject(error)),
    );
  }

  /**
   * Sends the blobs that the manager lacks, and resumes after a lost connection.
   *
   * @param image This is the result of `formatBuiltImage`.
   * @param name Progress names the image by this text.
   */
  async send(saved: SavedImage, image: string, name: string): Promise<void> {
    const { signal, print, pausesMs = PAUSES_MS } = this.#options;
    for (let attempt = 0; ; attempt++) {
      try {
        await this.#sendMissing(saved, name);
        if (this.#options.isDryRun) return;
        const { nodes } = await this.#commit(image);
        return print(`${name}: stored on ${nodes.join(', ')}`);
      } catch (error) {
        signal.throwIfAborted();
        if (!isLost(error)) throw error;
        const pauseMs = pausesMs[attempt];
        if (pauseMs === undefined)
          throw unfinished(
            `the upload of ${name} was interrupted, and resumes when you repeat the command: ${errorMessage(error)}`,
          );
        if (attempt === 0) print(`${name}: the connection was lost; trying again`);
        await delay(pauseMs, undefined, { signal });
      }
    }
  }

  async #sendMissing({ blobs, configDigest }: SavedImage, name: string): Promise<void> {
    const { print, terminal, isDryRun } = this.#options;
    const offsets = await this.#findMissing([...blobs.keys()]);
    const missing = [...blobs].flatMap(([digest, blob]) => {
      const offset = offsets.get(digest);
      return offset === undefined ? [] : [{ ...blob, digest, offset }];
    });
    if (missing.length === 0) return;
    const total = missing.reduce((sum, { bytes, offset }) => sum + bytes - offset, 0);
    const layers = missing.filter(({ digest }) => digest !== configDigest).length;
    const amount = `${layers} of ${blobs.size - 1} layers, ${formatBytes(total)}`;
    if (isDryRun) return print(`${name}: would send ${amount}`);
    print(`${name}: sending ${amount}`);
    let [done, shownMs] = [0, performance.now()];
    const count = (bytes: number) => {
      done += bytes;
      const nowMs = performance.now();
      if (nowMs - shownMs < (terminal ? TERMINAL_PROGRESS_MS : PIPE_PROGRESS_MS)) return;
      shownMs = nowMs;
      const line = `${name}: ${formatBytes(done)} of ${formatBytes(total)}`;
      if (terminal) terminal.write(`\x1b[K${line}\r`);
      else print(line);
    };
    try {
      for (const blob of missing) await this.#sendBlob(blob, count);
    } finally {
      terminal?.write('\x1b[K');
    }
  }

  async #sendBlob(
    blob: BlobFile & { readonly digest: string; readonly offset: number },
    count: (bytes: number) => void,
  ): Promise<void> {
    const { path, digest, bytes, offset } = blob;
    const isGzip = await isCompressible(blob);
    const query = new URLSearchParams({
      digest,
      bytes: `${bytes}`,
      offset: `${offset}`,
      ...(isGzip && { encoding: 'gzip' }),
    });
    const file = createReadStream(path, { start: offset, highWaterMark: FILE_CHUNK_BYTES });
    async function* counted() {
      for await (const chunk of file) {
        count(chunk.length);
        yield chunk as Buffer;
      }
    }
    // An error of the file destroys the gzip stream, whose reader then gets it.
    const body = isGzip ? pipeline(counted(), createGzip({ level: 1 }), () => {}) : counted();
    await this.#operate(`${UPLOAD_PATHS.blob}?${query}`, body).finally(() => file.destroy());
  }

  async #findMissing(digests: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const answer = await this.#client.call('POST', UPLOAD_PATHS.missing, { digests });
    return new Map(answer.missing.map(({ digest, offset }) => [digest, offset]));
  }

  async #commit(image: string): Promise<CommittedImage> {
    const path = `${UPLOAD_PATHS.commit}?${new URLSearchParams({ image })}`;
    const committed = await this.#operate<CommittedImage>(path);
    if (committed.warning !== undefined) this.#options.warn(committed.warning, 'less_redundancy');
    return committed;
  }

  async #operate<Result>(path: string, body?: AsyncIterable<Buffer>): Promise<Result> {
    const { result, error } = readOutcome<Result>(await this.#client.upload(path, body));
    if (error !== undefined) throw refusal(`the manager refused the image: ${error}`);
    if (result === undefined)
      throw new CliError(
        { code: 'CLI_UNREACHABLE', socket: this.#client.socketPath },
        'the connection to the agent was lost: repeat the command',
      );
    return result;
  }
}

/** Compressing media or archives again would only make a fast link slow. */
async function isCompressible({ path, bytes }: BlobFile): Promise<boolean> {
  if (bytes <= SAMPLES * SAMPLE_BYTES) return true;
  const samples = Buffer.alloc(SAMPLES * SAMPLE_BYTES);
  await using file = await open(path);
  for (let at = 0; at < SAMPLES; at++)
    await file.read(samples, at * SAMPLE_BYTES, SAMPLE_BYTES, Math.floor((bytes / SAMPLES) * at));
  return gzipSync(samples, { level: 1 }).length < samples.length * COMPRESSED_SHARE_MAX;
}
