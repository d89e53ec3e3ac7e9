import { saveIdentity } from '../identity/index.js';
import { savedBy } from './manager-disk.js';
import type { ManagerGroup } from './manager-group.js';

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
  #running: Promise<void> | undefined;
  #again = false;
  #retry: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(group: ManagerGroup, unlockKey: string | undefined) {
    this.#group = group;
    this.#key = unlockKey;
  }

  /** Call after a change of the swarm's secrets. */
  update(): void {
    if (this.#closed) return;
    if (this.#running !== undefined) {
      this.#again = true;
      return;
    }
    this.#running = this.#apply()
      .catch((error: unknown) => {
        this.#group.log.error({ err: error }, 'disk lock not changed: retrying');
        if (this.#closed) return;
        clearTimeout(this.#retry);
        this.#retry = setTimeout(() => this.update(), RETRY_MS);
        this.#retry.unref();
      })
      .finally(() => {
        this.#running = undefined;
        if (!this.#again) return;
        this.#again = false;
        this.update();
      });
  }

  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#retry);
    await this.#running;
  }

  async #apply(): Promise<void> {
    const { vault, storage, replica, log } = this.#group;
    const wanted = this.#group.secrets.unlockKey;
    if (wanted !== this.#key) {
      this.#isSettled = false;
      await vault.lock(wanted);
      this.#key = wanted;
      log.info({ autolock: wanted !== undefined }, 'disk lock changed');
    }
    // Also completes an earlier run that was interrupted by a crash.
    if (this.#isSettled) return;
    await saveIdentity(this.#group.options.dataDir, this.#group.identity, savedBy(vault));
    await vault.forgetNodeKeys();
    if (vault.keyIds().length === 1) {
      this.#isSettled = true;
      return;
    }
    if (this.#closed) return;
    // The snapshot replaces all data that was encrypted with the old keys.
    await replica.raft.snapshot();
    const used = storage.keyIds();
    const { id } = vault.currentKey();
    await vault.forget(vault.keyIds().filter((one) => one !== id && !used.has(one)));
    this.#isSettled = true;
  }
}
