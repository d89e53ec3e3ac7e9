import { type PartCheck, ROTATION_PARTS } from '../../../model/backup/rotation.ts';
import type { Retention } from '../../../model/backup/settings.ts';
import type { Snapshot } from '../core/catalog.ts';
import { REPACK_STEPS } from '../core/full-repository.ts';
import { selectExpired } from '../core/retention.ts';
import { DamageError } from '../restic/check.ts';
import { isResticError } from '../restic/process.ts';
import type { Repository } from '../restic/repository.ts';

type Run = Pick<Snapshot, 'swarm' | 'era' | 'run'>;

/** Checks the repository, applies the retention and frees space, during one run. */
export class Maintenance {
  readonly #repository: Repository;
  readonly #run: Run;
  readonly #readRetention: () => Retention;
  readonly #part: number | undefined;
  readonly #readHeld: () => readonly string[];
  readonly #clusters: readonly (readonly string[])[];
  #needsCheck: boolean;
  #partCheck: PartCheck | undefined;

  /**
   * @param part The part of the rotation that the check reads, instead of a random sample.
   * @param readHeld Returns the ids of the backups that must not expire.
   */
  constructor(
    repository: Repository,
    run: Run,
    readRetention: () => Retention,
    needsCheck: boolean,
    part?: number,
    readHeld: () => readonly string[] = () => [],
    clusters: readonly (readonly string[])[] = [],
  ) {
    this.#repository = repository;
    this.#run = run;
    this.#readRetention = readRetention;
    this.#needsCheck = needsCheck;
    this.#part = part;
    this.#readHeld = readHeld;
    this.#clusters = clusters;
  }

  /** The verdict on the part. It stands even if a later step fails. */
  get partCheck(): PartCheck | undefined {
    return this.#partCheck;
  }

  async listExpired(): Promise<string[]> {
    return selectExpired(
      await this.#repository.listSnapshots(),
      this.#run,
      this.#readRetention(),
      this.#readHeld(),
      this.#clusters,
    );
  }

  /** Runs `restic check` before deleting any backup, so that a repository known to be damaged loses nothing more. */
  async perform(needsPrune: boolean): Promise<void> {
    const repository = this.#repository;
    try {
      if (this.#needsCheck) await this.#withRoom(() => this.#check());
      this.#needsCheck = false;
      await this.#withRoom(async () => repository.forget(await this.listExpired()));
      if (needsPrune) await this.#prune();
    } finally {
      // Best effort: backups work without a reserve, and an image may lack `sftp`.
      await repository.reserve.fill().catch(() => {});
    }
  }

  async #check(): Promise<void> {
    const part = this.#part;
    if (part === undefined) return this.#repository.check();
    try {
      await this.#repository.check(`${part}/${ROTATION_PARTS}`);
      this.#partCheck = { part, isDamaged: false };
    } catch (error) {
      if (error instanceof DamageError) this.#partCheck = { part, isDamaged: true };
      throw error;
    }
  }

  async #prune(): Promise<void> {
    const repository = this.#repository;
    try {
      return await repository.prune();
    } catch (error) {
      await this.#makeRoom(error);
    }
    try {
      for (const limit of [...REPACK_STEPS, undefined]) await repository.prune(limit);
    } catch (error) {
      // An unfinished repack has taken the remaining space.
      if (isResticError(error, 'full')) await repository.prune(REPACK_STEPS[0]);
      throw error;
    }
  }

  async #withRoom(command: () => Promise<void>): Promise<void> {
    await command().catch((error) => this.#makeRoom(error).then(command));
  }

  /** Rethrows the error, unless releasing the reserve may cure it. */
  async #makeRoom(error: unknown): Promise<void> {
    if (!isResticError(error, 'full')) throw error;
    await this.#repository.reserve.release().catch(() => Promise.reject(error));
  }
}
