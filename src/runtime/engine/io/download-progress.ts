import { writeReason } from '../../../model/task-reasons.ts';
import { LAYERS_MAX, type PullProgress } from './pull.ts';

const LAYER_ID = /^[0-9a-f]{12}$/;
const DOWNLOADED = /^(?:Verifying Checksum|Download complete|Extracting|Pull complete)/;

export interface ByteCount {
  readonly haveBytes: number;
  readonly totalBytes: number;
}

export function formatProgress({ haveBytes, totalBytes }: ByteCount): string {
  const format = (bytes: number) => (bytes / 1e6).toFixed(1);
  const total = format(Math.max(haveBytes, totalBytes));
  return writeReason('imageDownloading', { have: format(haveBytes), total });
}

/** Sums up an engine's messages about the layers of one pull. The total lacks the layers that have not begun. */
export class LayerProgress {
  readonly #layers = new Map<string, ByteCount>();

  /** The ids of the layers that the engine lacks. */
  get ids(): string[] {
    return [...this.#layers.keys()];
  }

  get count(): ByteCount {
    let [haveBytes, totalBytes] = [0, 0];
    for (const layer of this.#layers.values()) {
      haveBytes += layer.haveBytes;
      totalBytes += layer.totalBytes;
    }
    return { haveBytes, totalBytes };
  }

  /** @returns `restarted` if the engine has discarded the bytes of a layer, as podman does when it retries. */
  update({ id, status, progressDetail }: PullProgress): 'advanced' | 'restarted' | undefined {
    if (!LAYER_ID.test(id) || status === 'Already exists') return undefined;
    if (!this.#layers.has(id) && this.#layers.size >= LAYERS_MAX) return undefined;
    const before = this.#layers.get(id) ?? { haveBytes: 0, totalBytes: 0 };
    let after = before;
    if (status === 'Downloading')
      after = { haveBytes: progressDetail.current, totalBytes: progressDetail.total };
    else if (DOWNLOADED.test(status))
      after = { ...before, haveBytes: Math.max(before.haveBytes, before.totalBytes) };
    else if (status === 'Pulling fs layer') after = { ...before, haveBytes: 0 };
    this.#layers.set(id, after);
    if (after.haveBytes === before.haveBytes) return undefined;
    return after.haveBytes > before.haveBytes ? 'advanced' : 'restarted';
  }
}
