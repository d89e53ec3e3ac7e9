import { OperationQueue } from '../../base/io/operation-queue.ts';
import { rewrapIdentity } from '../identity/index.ts';
import { savedBy } from './manager-disk.ts';
import type { ManagerGroup } from './manager-group.ts';

const RETRY_MS = 1_000;

/**
 * Applies the swarm's autolock setting and unlock key to this manager's disk. Data encrypted with
 * earlier keys is replaced by a new snapshot, then the earlier keys are deleted.
 */
export class ManagerLock {
  readonly #group: ManagerGroup;
  #key: string | undefined;
  /** All data on the disk is encrypted with the current keys. */
  #isSettled = false;
  readonly #runs = new OperationQueue();
  #retry: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(group: ManagerGroup, unlockKey: string | undefined) {
    this.#group = group;
    this.#key = unlockKey;
  }

  /** Call after a change of the swarm's secrets. */
  update(): void {
    void this.#runs.run(async () => {
      try {
        if (!this.#closed) await this.#apply();
      } catch (error) {
        this.#group.log.error({ err: error }, 'disk lock not changed: retrying');
        clearTimeout(this.#retry);
        this.#retry = setTimeout(() => this.update(), RETRY_MS).unref();
      }
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#runs.idle();
    clearTimeout(this.#retry);
  }

  async #apply(): Promise<void> {
    const { vault, storage, replica, log } = this.#group;
    const wanted = this.#group.secrets.unlockKey;
    if (wanted !== this.#key || vault.autolock !== (wanted !== undefined)) {
      this.#isSettled = false;
      await vault.lock(wanted);
      this.#key = wanted;
      log.info({ autolock: wanted !== undefined }, 'disk lock changed');
    }
    // Also completes an earlier run that was interrupted by a crash.
    if (this.#isSettled) return;
    await rewrapIdentity(this.#group.options.dataDir, this.#group.identity, savedBy(vault));
    await vault.forgetNodeKeys();
    if (vault.keyIds().length > 1) {
      if (this.#closed) return;
      // The snapshot replaces all data that was encrypted with the old keys.
      await replica.raft.snapshot();
      const used = storage.keyIds();
      const { id } = vault.currentKey();
      await vault.forget(vault.keyIds().filter((one) => one !== id && !used.has(one)));
    }
    this.#isSettled = true;
  }
}
