/** Archives pass through this process, so an interrupted command leaves nothing running on the nodes. */
import { PassThrough, type Writable } from 'node:stream';
import { ScopedAbortController } from '../../../base/io/abort-with.ts';
import { AgentClient } from '../../../cli/client/agent-client.ts';
import { CliError } from '../../../cli/error.ts';
import { isReaderGone } from '../../../cli/standard-streams.ts';
import { formatBytes } from '../../../cli/terminal/units.ts';
import { counted } from '../../../health/problems/core/words.ts';
import { readOutcome } from '../../../model/operation-outcome.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import type { ImportResult, NodeVolume, TreeSummary } from '../../../model/volumes.ts';
import { refusal, type VolumeNode } from './inventory.ts';

/** After the last file the node looks at all files again, and sends nothing meanwhile. */
const ARCHIVE_SILENCE_MS_MAX = 600_000;
const PROGRESS_MS = 250;

export interface ImportFlags {
  readonly replace?: boolean | undefined;
  readonly unverified?: boolean | undefined;
  readonly labels?: Labels;
}

export const describeSize = ({ files, bytes }: Pick<TreeSummary, 'files' | 'bytes'>) =>
  `${counted(files, 'file')}, ${formatBytes(bytes)}`;

/** Stands for a volume on any node, which need not exist yet. */
export class RemoteVolume {
  readonly #client: AgentClient;
  readonly #hostname: string;
  readonly #name: string;
  readonly #path: string;

  constructor(client: AgentClient, node: VolumeNode, volume: Pick<NodeVolume, 'name' | 'runtime'>) {
    this.#client = client;
    this.#hostname = node.hostname;
    this.#name = volume.name;
    this.#path = `/shoal/v1/nodes/${node.id}/node-volumes/${volume.runtime}/${volume.name}`;
  }

  summarize(): Promise<TreeSummary> {
    return this.#operate('/summary?format=2');
  }

  remove(): Promise<unknown> {
    return this.#operate('/remove');
  }

  import(source: AsyncIterable<Buffer>, options: ImportFlags): Promise<ImportResult> {
    const { replace = false, unverified = false, labels = {} } = options;
    const query = new URLSearchParams({
      replace: `${replace}`,
      unverified: `${unverified}`,
      labels: JSON.stringify(labels),
    });
    return this.#operate(`/archive?${query}`, source);
  }

  async export(
    { digest, format = 1, stamp, bytes }: TreeSummary,
    sink: Writable,
    signal?: AbortSignal,
  ) {
    const client = new AgentClient(this.#client.socketPath, ARCHIVE_SILENCE_MS_MAX, signal);
    const query = new URLSearchParams({ digest, stamp, bytes: `${bytes}`, format: `${format}` });
    let shownMs = performance.now();
    const show = (done: number) => {
      if (!process.stderr.isTTY || performance.now() - shownMs < PROGRESS_MS) return;
      shownMs = performance.now();
      process.stderr.write(`\x1b[K${formatBytes(done)} of about ${formatBytes(bytes)}\r`);
    };
    try {
      await client.download(`${this.#path}/archive?${query}`, sink, show);
    } catch (error) {
      if (isReaderGone(error))
        throw refusal(
          `the archive of ${this.#name} is incomplete: the program reading it closed the pipe; check that program, and repeat the command`,
        );
      if (!(error instanceof CliError) || error.code !== 'CLI_UNREACHABLE') throw error;
      throw refusal(
        `the archive of ${this.#name} from ${this.#hostname} is incomplete, because a task wrote to the volume or a connection was lost: repeat the command`,
      );
    } finally {
      if (process.stderr.isTTY) process.stderr.write('\x1b[K');
    }
  }

  /** Resolves when the target has verified the copy. */
  async copyTo(target: RemoteVolume, summary: TreeSummary, options: ImportFlags) {
    const pipe = new PassThrough();
    using stop = new ScopedAbortController();
    let failure: unknown;
    this.export(summary, pipe, stop.signal).catch((error) => {
      failure = error;
      pipe.destroy(error);
    });
    try {
      return await target.import(pipe, options);
    } catch (error) {
      // A failure of the source breaks the upload too, and its own error arrives a moment later.
      await new Promise(setImmediate);
      throw failure ?? error;
    }
  }

  async #operate<Result>(suffix: string, source?: AsyncIterable<Buffer>): Promise<Result> {
    const outcome = readOutcome<Result>(await this.#client.upload(this.#path + suffix, source));
    if (outcome.result !== undefined) return outcome.result;
    throw refusal(
      outcome.error === undefined
        ? `the connection to node ${this.#hostname} was lost: repeat the command`
        : `node ${this.#hostname}: ${outcome.error}`,
    );
  }
}
