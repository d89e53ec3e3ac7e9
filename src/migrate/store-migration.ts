/**
 * Decides when the managers migrate their store, and keeps managers of older releases away from the new log.
 *
 * Those speak only the first version of the Raft protocols. The two versions differ in nothing but their ALPN names, so
 * a connection itself shows whether a manager is upgraded. While an older manager is connected, an upgraded leader
 * hands over to it, because only that one can write the old log. Otherwise it confirms that the upgraded managers alone
 * are a quorum, and appends the migration. It does not wait for a manager that is down, since no change could then
 * demote it. Such a manager returns to find no peers, and keeps its store and tasks until it is upgraded.
 */
import type { Duplex } from 'node:stream';
import type { Logger } from '../base/logger.ts';
import type { RaftId, RaftNode, RaftPurpose } from '../control/raft/index.ts';
import { MIGRATE_ENTRY, type MigratingStore } from './store.ts';

export const OLD_RAFT_PROTOCOLS: Readonly<Record<RaftPurpose, string>> = {
  log: 'shoal-raft/1',
  snapshot: 'shoal-raft-snapshot/1',
};

const RETRY_MS = 250;

export class StoreMigration {
  readonly #store: MigratingStore;
  readonly #raft: RaftNode;
  readonly #log: Logger;
  /** The open connections with older managers. */
  readonly #connections = new Map<Duplex, RaftId | undefined>();
  #step: 'idle' | 'handover' | 'migration' | 'closed' = 'idle';
  #retry: NodeJS.Timeout | undefined;

  constructor(store: MigratingStore, raft: RaftNode, log: Logger) {
    this.#store = store;
    this.#raft = raft;
    this.#log = log;
    raft.onStatus(() => this.check());
  }

  get admitsOlderManagers(): boolean {
    return this.#store.format !== 'current' && this.#step !== 'migration';
  }

  /** Call with each Raft connection in the old protocol. @returns False if it must be closed. */
  admit(stream: Duplex, member: RaftId | undefined): boolean {
    if (!this.admitsOlderManagers) return false;
    this.#connections.set(stream, member);
    stream.once('close', () => this.#connections.delete(stream));
    return true;
  }

  /** Call after entries were applied. */
  check(): void {
    if (this.#store.format === 'current') this.#disconnectOlder();
    const { role, leaderReady } = this.#raft.current;
    if (this.#step !== 'idle' || !this.#store.needsMigration || role !== 'leader' || !leaderReady)
      return;
    clearTimeout(this.#retry);
    void this.#advance()
      .catch((err: unknown) => this.#log.debug({ err }, 'store not migrated yet'))
      .then(() => {
        if (this.#step === 'closed') return;
        this.#retry = setTimeout(() => {
          this.#step = 'idle';
          this.check();
        }, RETRY_MS).unref();
      });
  }

  close(): void {
    this.#step = 'closed';
    clearTimeout(this.#retry);
  }

  async #advance(): Promise<void> {
    const connected = new Set(this.#connections.values());
    const older = this.#raft.current.members.find(({ id, voter }) => voter && connected.has(id));
    this.#step = older === undefined ? 'migration' : 'handover';
    if (older !== undefined) return this.#raft.transferLeadership(older.id);
    this.#disconnectOlder();
    await this.#raft.read();
    await this.#raft.propose(MIGRATE_ENTRY);
  }

  #disconnectOlder(): void {
    for (const stream of this.#connections.keys()) stream.destroy();
  }
}
