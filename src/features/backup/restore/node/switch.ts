/**
 * The node's side of the switch from live to staged data (ADR 84).
 *
 * The tasks are kept off the data by a fence in memory, which ends with the agent, or when the manager falls silent.
 * Only during the renames is the fence also a file. So unless the agent dies between two renames, the tasks start again
 * without anybody's help: on their previous data, or on the complete restored data if all renames were done.
 *
 * A member of a group must not start by itself, so its fence files stay after `install`, until `journal.ts` resolves them.
 */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { OperationQueue } from '../../../../base/io/operation-queue.ts';
import { heldFences, removeFences, writeFences } from './fences.ts';
import { holdForRevert, type Journal, type Place, writeJournal } from './journal.ts';
import type { Extractor, Workspace } from './workspace.ts';

/** How long the fence outlasts a step, unless the next one begins. */
export const LEASE_MS = 60_000;

/** Serializes the renames of concurrent restores, because different replicas can share a volume. */
export const renames = new OperationQueue();

export interface SwitchOptions {
  readonly attempt: string;
  /** The paths of the fence files. */
  readonly fences: readonly string[];
  /** Those, and the fences of the data's aliases. These get no file, because a later attempt might not know them. */
  readonly held: readonly string[];
  readonly workspace: Workspace;
  readonly journal: string;
  readonly runtime: Journal['runtime'];
  /** It is part of a group's switch. */
  readonly isDurable: boolean;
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
    const { workspace, fences, awaitUnused, isDurable } = this.#options;
    clearTimeout(this.#lease);
    try {
      this.#requireFence();
      await awaitUnused(signal);
      const { unrestored } = await workspace.assemble(extract, signal);
      const kept = await renames.run(async () => {
        this.#requireFence();
        const names = await workspace.install(async (places) => {
          await this.#record(places);
          await this.#writeFiles();
        });
        if (!isDurable) await removeFences(fences);
        return names;
      });
      if (!isDurable) this.#renewLease();
      return { kept, unrestored };
    } catch (error) {
      await this.undo().catch(() => {});
      throw error;
    }
  }

  /** Waits until the tasks have stopped, and keeps them off the data that `reverted` has installed. */
  async hold(reverted: string, signal: AbortSignal): Promise<void> {
    const { journal, awaitUnused } = this.#options;
    clearTimeout(this.#lease);
    try {
      this.#requireFence();
      await awaitUnused(signal);
      await renames.run(() => {
        this.#requireFence();
        return holdForRevert(journal, reverted, this.attempt);
      });
    } finally {
      // The fence files take over.
      this.#renewLease();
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
        if (inherited) await removeFences(fences.filter((path) => !inherited.includes(path)));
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
    this.#lease = setTimeout(() => this.lift(), LEASE_MS).unref();
  }

  #requireFence(): void {
    if (this.#options.held.some((path) => heldFences.get(path) !== this.attempt))
      throw new Error('the switch has timed out, or another restore of this data has taken over');
  }

  async #record(places: Place[]): Promise<void> {
    const { journal, fences, runtime, isDurable, attempt } = this.#options;
    const inherited = fences.filter((path) => existsSync(path));
    const record = { attempt, holder: attempt, runtime, fences: [...fences], inherited, places };
    if (isDurable) await writeJournal(journal, { schema: 1, ...record });
    else if (existsSync(journal)) await rm(journal);
  }

  async #writeFiles(): Promise<void> {
    const { fences } = this.#options;
    this.#inherited ??= fences.filter((path) => existsSync(path));
    await writeFences(fences, this.attempt);
  }
}
