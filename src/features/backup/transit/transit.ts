/** A temporary repository on a manager, which is all that an untrusted node ever opens (ADR 100). */
import { randomBytes } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { NODE_PASSWORD_PREFIX, type RepositoryAccess } from '../../../model/backup/settings.ts';
import type { NodeObject } from '../../../model/swarm-model.ts';
import { type Backup, listGood } from '../core/catalog.ts';
import { withScratch } from '../node/scratch.ts';
import { TRANSFER_MS_MAX } from '../restic/extract.ts';
import type { ResticHost } from '../restic/process.ts';
import { Repository } from '../restic/repository.ts';
import { keepReserve } from '../restore/node/reserve.ts';
import { offerRepository } from './server.ts';

/** For the requests to an untrusted node that read no backup. */
export const NO_ACCESS: RepositoryAccess = {
  repository: 'transit:none/none',
  password: NODE_PASSWORD_PREFIX,
};

export interface TransitParts {
  readonly host: ResticHost;
  readonly managerId: string;
  readonly node: {
    readonly id: string;
    readonly description: Pick<NodeObject['description'], 'hostname'>;
  };
  /** The real repository. */
  readonly access: RepositoryAccess;
}

export const gatherParts = (
  agent: AgentParts,
  node: TransitParts['node'],
  access: RepositoryAccess,
): TransitParts => ({
  host: agent,
  managerId: agent.node.manager.group.nodeId,
  node,
  access,
});

export const findBackup = async (repository: Repository, id: string): Promise<Backup | undefined> =>
  listGood(await repository.listSnapshots(id)).find((one) => one.id === id);

export class Transit {
  readonly main: Repository;
  readonly local: Repository;
  /** Also aborts if the manager's disk runs low, or after a day. */
  readonly signal: AbortSignal;
  readonly #parts: TransitParts;
  readonly #access: RepositoryAccess;

  private constructor(parts: TransitParts, path: string, signal: AbortSignal) {
    const { image } = parts.access;
    const password = NODE_PASSWORD_PREFIX + randomBytes(32).toString('hex');
    this.#parts = parts;
    this.#access = { repository: path, password, ...(image && { image }) };
    this.signal = signal;
    this.main = new Repository(parts.host, parts.access, signal);
    this.local = new Repository(parts.host, this.#access, signal);
  }

  /** Runs `work` with an empty repository that has its own master key, and then deletes it. */
  static async open<Result>(
    parts: TransitParts,
    signal: AbortSignal,
    work: (transit: Transit) => Promise<Result>,
    isRecovery = false,
  ): Promise<Result> {
    const results: Result[] = [];
    const run = async (path: string, limited: AbortSignal) => {
      const transit = new Transit(parts, path, limited);
      // With the same chunk boundaries, the two repositories deduplicate against each other.
      await transit.#runWithBoth('target', ['init', '--copy-chunker-params']);
      results.push(await work(transit));
    };
    await withScratch(parts.host.config.dataDir, 'disk', (path) =>
      withTimeLimit(TRANSFER_MS_MAX, [signal], (timed) =>
        keepReserve([path], timed, (limited) => run(path, limited), {
          isRecovery,
          subject: "the manager's copy for an untrusted node",
        }),
      ),
    ).catch((error) => {
      // A disk that runs low afterwards does not undo a finished backup or restore.
      if (results.length === 0) throw error;
    });
    return results[0] as Result;
  }

  /** Copies a backup from the real repository. Its snapshots get new ids. */
  async fetch({ dataSnapshot, filesSnapshot, manifestSnapshot }: Backup): Promise<void> {
    const snapshots = [dataSnapshot, filesSnapshot ?? [], manifestSnapshot].flat();
    await this.#runWithBoth('target', ['copy', '--no-lock', ...snapshots]);
  }

  /** Copies the snapshots with this backup id to the real repository. */
  async store(id: string): Promise<void> {
    await this.#runWithBoth('source', ['copy', `--tag=backup=${id}`]);
  }

  /** Lets the node open the repository during `work`, which gets the access to send to it. */
  async offer<Result>(
    mode: 'read' | 'append',
    work: (access: RepositoryAccess) => Promise<Result>,
  ): Promise<Result> {
    const { managerId, node } = this.#parts;
    const { repository: path } = this.#access;
    const result = await offerRepository(path, node.id, mode, (id) =>
      work({ ...this.#access, repository: `transit:${managerId}/${id}` }),
    );
    // The node may have left a lock behind.
    await rm(join(path, 'locks'), { recursive: true, force: true });
    await mkdir(join(path, 'locks'));
    return result;
  }

  #runWithBoth(role: 'source' | 'target', args: readonly string[]) {
    const { repository: path, password } = this.#access;
    return this.main.run(args, { other: { role, path, password }, timeoutMs: TRANSFER_MS_MAX });
  }
}
