/**
 * The node's side of the switch from live to staged data (ADR 84).
 *
 * The tasks are kept off the data by a fence in memory, which ends with the agent, or when the manager falls silent.
 * Only during the renames is the fence also a file. So unless the agent dies between two renames, the tasks start again
 * without anybody's help: on their previous data, or on the complete restored data if all renames were done.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncFolder } from '../../../../base/io/durable-files.js';
import { OperationQueue } from '../../../../base/io/operation-queue.js';
import { heldFences, writeFences } from './fences.js';
import type { Extractor, Workspace } from './workspace.js';

/** How long the fence outlasts a step, unless the next one begins. */
export const LEASE_MS = 60_000;

/** Serializes the renames of concurrent restores, because different replicas can share a volume. */
const renames = new OperationQueue();

export interface SwitchOptions {
  readonly attempt: string;
  /** The paths of the fence files. */
  readonly fences: readonly string[];
  /** Those, and the fences of the data's aliases. These get no file, because a later attempt might not know them. */
  readonly held: readonly string[];
  readonly workspace: Workspace;
  readonly isLeased: boolean;
  /** Resolves when nothing on this node uses the live data. */
  awaitUnused(signal: AbortSignal): Promise<void>;
}

export class Switch {
  readonly attempt: string;
  readonly #options: SwitchOptions;
  /** The fence files of an earlier attempt. They may guard a half-swapped set of volumes, so an undo keeps them. */
  #inherited: readonly string[] | undefined;
  #lease: NodeJS.Timeout | undefined;

  /** Raises the fence, and takes it over from any other attempt. */
  constructor(options: SwitchOptions) {
    this.attempt = options.attempt;
    this.#options = options;
    for (const path of options.held) heldFences.set(path, this.attempt);
    this.#renewLease();
  }

  /** Returns where the replaced data is. A failure undoes the switch. */
  async install(extract: Extractor, signal: AbortSignal) {
    const { workspace, fences, awaitUnused } = this.#options;
    clearTimeout(this.#lease);
    try {
      this.#requireFence();
      await awaitUnused(signal);
      const { unrestored } = await workspace.assemble(extract, signal);
      const kept = await renames.run(async () => {
        this.#requireFence();
        const names = await workspace.install(() => this.#writeFiles());
        await removeFiles(fences);
        return names;
      });
      this.#renewLease();
      return { kept, unrestored };
    } catch (error) {
      await this.undo().catch(() => {});
      throw error;
    }
  }

  /** Puts the previous data back, and lifts the fence. If the renames fail, the fence files stay. */
  async undo(): Promise<void> {
    const { workspace, fences } = this.#options;
    clearTimeout(this.#lease);
    try {
      await renames.run(async () => {
        if (workspace.hasChanges) {
          // Without the fence, a task may already be writing to the restored data.
          this.#requireFence();
          // Best effort: a full disk must not keep the previous data from returning.
          await this.#writeFiles().catch(() => {});
          await workspace.undo();
        }
        const inherited = this.#inherited;
        this.#inherited = undefined;
        if (inherited) await removeFiles(fences.filter((path) => !inherited.includes(path)));
      });
    } finally {
      this.lift();
    }
  }

  /** Lets the tasks start on the present data. */
  lift(): void {
    clearTimeout(this.#lease);
    for (const path of this.#options.held)
      if (heldFences.get(path) === this.attempt) heldFences.delete(path);
  }

  #renewLease(): void {
    if (this.#options.isLeased) this.#lease = setTimeout(() => this.lift(), LEASE_MS).unref();
  }

  #requireFence(): void {
    if (this.#options.held.some((path) => heldFences.get(path) !== this.attempt))
      throw new Error('the switch has timed out, or another restore of this data has taken over');
  }

  async #writeFiles(): Promise<void> {
    const { fences } = this.#options;
    this.#inherited ??= fences.filter((path) => existsSync(path));
    await writeFences(fences, this.attempt);
  }
}

async function removeFiles(paths: readonly string[]): Promise<void> {
  const present = paths.filter((path) => existsSync(path));
  for (const path of present) await rm(path, { force: true });
  for (const folder of new Set(present.map((path) => dirname(path)))) await syncFolder(folder);
}
