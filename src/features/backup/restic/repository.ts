import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseJson } from '../../../base/json.ts';
import { parseLocation, type RepositoryAccess } from '../../../model/backup/settings.ts';
import type { Success } from '../../../model/backup/state.ts';
import { SNAPSHOT_FILE_BYTES_MAX } from '../../../model/snapshot-file.ts';
import {
  type Backup,
  type BackupHeader,
  formatTags,
  listGood,
  parseSnapshots,
  type Snapshot,
} from '../core/catalog.ts';
import { withScratch } from '../node/scratch.ts';
import { MANIFEST_FILE, type Manifest, manifestSchema, STATE_FILE } from '../wire/manifest.ts';
import { probeResponse, type RunContext } from '../wire/requests.ts';
import { checkRepository } from './check.ts';
import { extractSnapshot, type RunRestic, TRANSFER_MS_MAX, unexpectedOutput } from './extract.ts';
import { decryptState, deriveNodeAccess } from './keys.ts';
import { LockWait } from './lock-wait.ts';
import type { Producer } from './pipe.ts';
import { isResticError, type ResticCommand, type ResticHost, runRestic } from './process.ts';
import { Reserve } from './reserve.ts';
import { type Upload, verifyUploads } from './verify.ts';

/** Newer versions of restic retry an unreachable repository for 15 minutes. */
const PROBE_MS_MAX = 120_000;
/** They also retry a missing bucket and rejected credentials, while a user waits for `backup setup`. */
const FIRST_PROBE_MS_MAX = 15_000;
/** Another swarm may be checking or pruning the same repository. */
const LOCK_WAIT_MS = 600_000;
/** A user waits for `backup setup`. */
const SETUP_LOCK_WAIT_MS = 60_000;
const METADATA_MS_MAX = 1_800_000;
const JSON_BYTES_MAX = 64 << 20;
/** Keeps an untrusted node from making the list of all snapshots too large to read. */
const BACKUP_JSON_BYTES_MAX = 128 << 10;
/** Keeps the command line short. */
const FORGET_BATCH = 1_000;

type Content = Pick<BackupHeader, 'item' | 'method' | 'atMs' | 'bytes' | 'doubt'>;

/** A directory to save. */
export interface Tree extends Pick<ResticCommand, 'views' | 'onErrorLine' | 'checkSkipped'> {
  readonly root: string;
  /** Limits the snapshot to these relative paths. None starts with a hyphen. */
  readonly targets?: readonly string[];
}

/** A single file to save. It is produced again if another process's lock turns restic away. */
export interface Stream {
  readonly name: string;
  readonly produce: Producer;
}

/** Uploads the files beside a stream, at most once. The signal must include the repository's own. */
type AddFiles = (tree: Tree, signal: AbortSignal) => Promise<void>;

export const newBackupId = () => randomBytes(6).toString('hex');

const hasUserFiles = ({ method }: BackupHeader) => method !== 'state' && method !== 'images';

/** A restic repository, as seen from this node. Reads take no lock, so a stale one never blocks a restore. */
export class Repository {
  readonly reserve: Reserve;
  readonly #host: ResticHost;
  readonly #access: RepositoryAccess;
  readonly #signal: AbortSignal;
  readonly #lockWait: LockWait;

  constructor(
    host: ResticHost,
    access: RepositoryAccess,
    signal: AbortSignal,
    lockWaitMs = LOCK_WAIT_MS,
  ) {
    this.#host = host;
    this.#access = access;
    this.#signal = signal;
    this.#lockWait = new LockWait(lockWaitMs, () => this.removeStaleLocks(), signal);
    this.reserve = new Reserve(this.run, host.config.dataDir, access.repository);
  }

  /** Returns the repository's id. restic takes a lock for this, which proves write access. */
  async probe(timeoutMs = PROBE_MS_MAX, lockWaitMsMax = SETUP_LOCK_WAIT_MS): Promise<string> {
    const options = { timeoutMs, lockWaitMsMax, outputBytesMax: JSON_BYTES_MAX };
    const output = await this.run(['cat', 'config'], options).catch((error) => {
      // A full repository must accept a shorter retention.
      if (!isResticError(error, 'full')) throw error;
      return this.run(['cat', '--no-lock', 'config'], options);
    });
    const { data } = probeResponse.safeParse(parseJson(output.toString()));
    if (data === undefined) throw unexpectedOutput('cat');
    return data.id;
  }

  /** Resolves once no other process has the repository to itself. */
  async awaitUnlocked(): Promise<void> {
    await this.removeStaleLocks();
    await this.probe(PROBE_MS_MAX, Infinity);
  }

  async openOrCreate(): Promise<{ readonly id: string; readonly isCreated: boolean }> {
    const { repository } = this.#access;
    // A missing parent is more likely a missing mount than an intention.
    if (parseLocation(repository)?.kind === 'directory' && !existsSync(repository))
      await mkdir(repository, { mode: 0o700 });
    try {
      const id = await this.probe(FIRST_PROBE_MS_MAX).catch((error) => {
        if (isResticError(error, 'slow')) return this.probe();
        throw error;
      });
      return { id, isCreated: false };
    } catch (error) {
      if (!isResticError(error, 'missing')) throw error;
    }
    await this.run(['init'], { timeoutMs: PROBE_MS_MAX });
    return { id: await this.probe(), isCreated: true };
  }

  /** Adds the nodes' password as a restic key, unless it is one already. Returns their credentials. */
  async admitNodes(repositoryId: string): Promise<RepositoryAccess> {
    const access = await deriveNodeAccess(this.#access, repositoryId);
    const timeoutMs = PROBE_MS_MAX;
    try {
      await runRestic(
        this.#host,
        access,
        { args: ['cat', '--no-lock', 'config'], timeoutMs },
        this.#signal,
      );
    } catch (error) {
      if (!isResticError(error, 'password')) throw error;
      await this.run(['key', 'add', '--user=nodes', '--host=shoal'], {
        timeoutMs,
        lockWaitMsMax: SETUP_LOCK_WAIT_MS,
        newPassword: access.password,
      });
    }
    return access;
  }

  /** Saves a directory that no longer changes. */
  save(context: RunContext, content: Content, root: string, manifest: Manifest): Promise<Success> {
    return this.saveLive(context, content, { root }, async () => ({ ...content, manifest }));
  }

  /**
   * Uploads the data, verifies it, and commits the backup by saving its manifest.
   *
   * @param conclude Runs after the upload, and can still reject the backup. Only the manifest's tags get its size.
   */
  async saveLive(
    context: RunContext,
    { item, ...content }: Content,
    input: Tree | Stream,
    conclude: (
      upload: Upload,
      addFiles: AddFiles,
    ) => Promise<{ readonly bytes: number; readonly manifest: Manifest }>,
  ): Promise<Success> {
    const id = newBackupId();
    const { swarm, era, run } = context;
    const header = { id, swarm, era, run, item, ...content };
    const { dataDir } = this.#host.config;
    const data = await this.#upload(input, header, 'data');
    const uploads = [data];
    const { bytes, manifest } = await conclude(data, async (tree, signal) => {
      const limited = new Repository(this.#host, this.#access, signal);
      uploads.push(await limited.#upload(tree, header, 'files'));
    });
    const needs = uploads.length > 1 ? 'files' : undefined;
    const readBack = await verifyUploads(this.run, dataDir, { ...context, ...content }, uploads);
    await this.commit({ ...header, bytes, needs }, { ...manifest, readBack });
    return { id, ...content, bytes, ...(readBack && { readBack }) };
  }

  /** Turns the verified snapshots with this header into a good backup. */
  async commit(header: BackupHeader, manifest: Manifest): Promise<void> {
    const { id } = header;
    const commit = await withScratch(this.#host.config.dataDir, 'memory', async (scratch) => {
      // The id keeps restic from deduplicating the file against an older one, which may be damaged.
      await writeFile(join(scratch, MANIFEST_FILE), JSON.stringify({ ...manifest, backup: id }));
      return this.#upload({ root: scratch }, header, 'manifest');
    });
    if (manifest.readBack) await this.readManifest({ id, manifestSnapshot: commit.snapshot });
  }

  /** @param backupId Limits the list to the snapshots of one backup. */
  async listSnapshots(backupId?: string): Promise<Snapshot[]> {
    const filter = backupId === undefined ? '--tag=shoal' : `--tag=shoal,backup=${backupId}`;
    const output = await this.run(['snapshots', '--no-lock', '--json', filter], {
      outputBytesMax: backupId === undefined ? JSON_BYTES_MAX : BACKUP_JSON_BYTES_MAX,
    });
    const snapshots = parseSnapshots(output.toString());
    if (snapshots === undefined) throw unexpectedOutput('snapshots');
    return snapshots;
  }

  /** Returns the good backups of all swarms, newest first. */
  async list(): Promise<Backup[]> {
    return listGood(await this.listSnapshots());
  }

  async readManifest({
    id,
    manifestSnapshot,
  }: Pick<Backup, 'id' | 'manifestSnapshot'>): Promise<Manifest> {
    const output = await this.#readFile(manifestSnapshot, MANIFEST_FILE, JSON_BYTES_MAX);
    const { data } = manifestSchema.safeParse(parseJson(output.toString()));
    if (data !== undefined) return data;
    throw new Error(`backup ${id} has an unknown format: use the release that created it`);
  }

  async readState({ dataSnapshot }: Backup): Promise<Buffer> {
    const file = await this.#readFile(dataSnapshot, STATE_FILE, SNAPSHOT_FILE_BYTES_MAX);
    return decryptState(file, this.#access.password);
  }

  /** Restores a backup, or its entries in `names`, into an existing directory. Returns the metadata that was not restored. */
  async extract(
    { dataSnapshot, filesSnapshot }: Pick<Backup, 'dataSnapshot' | 'filesSnapshot'>,
    path: string,
    names: readonly string[] = [],
  ): Promise<string[]> {
    const patterns = names.map((name) => `/${name}`);
    const unrestored = await extractSnapshot(this.run, dataSnapshot, path, patterns);
    if (filesSnapshot)
      unrestored.push(...(await extractSnapshot(this.run, filesSnapshot, path, patterns)));
    return unrestored;
  }

  /** The locks of live processes stay. */
  async removeStaleLocks(): Promise<void> {
    await this.run(['unlock'], { timeoutMs: PROBE_MS_MAX });
  }

  /** Checks the structure, and reads a subset of the data: a random share, or a fixed part such as `3/20`. */
  async check(subset = '5%'): Promise<void> {
    await checkRepository(this.run, subset);
  }

  async forget(snapshots: readonly string[]): Promise<void> {
    for (let at = 0; at < snapshots.length; at += FORGET_BATCH)
      await this.run(['forget', ...snapshots.slice(at, at + FORGET_BATCH)]);
    if (snapshots.length === 0) return;
    // Before restic 0.19, it exits with 0 even if it has deleted nothing.
    const wanted = new Set(snapshots);
    const left = (await this.listSnapshots()).filter(({ snapshot }) => wanted.has(snapshot));
    if (left.length > 0)
      throw new Error(
        `restic did not delete ${left.length} of ${wanted.size} expired snapshots: check that the repository's credentials may delete files`,
      );
  }

  /** @param repackLimit A size such as `32M`, which bounds the additional space that the prune needs. */
  async prune(repackLimit?: string): Promise<void> {
    const flags = repackLimit === undefined ? [] : [`--max-repack-size=${repackLimit}`];
    await this.run(['prune', ...flags], { timeoutMs: TRANSFER_MS_MAX });
  }

  /** `--force` reads every file, because a memory-mapped one can change without a new timestamp. */
  async #upload(
    input: Tree | Stream,
    header: BackupHeader,
    part: Snapshot['part'],
  ): Promise<Upload> {
    const tags = formatTags(header, part).join(',');
    const run = (args: readonly string[], options: Partial<ResticCommand>) =>
      this.run(['backup', '--json', '--force', '--host=shoal', `--tag=${tags}`, ...args], {
        ...options,
        timeoutMs: TRANSFER_MS_MAX,
        outputBytesMax: JSON_BYTES_MAX,
      });
    const runTree = ({ root: path, targets = ['.'], ...options }: Tree) =>
      run(targets, {
        ...options,
        directory: { path, isWritable: false },
        privileges: part !== 'manifest' && hasUserFiles(header) ? 'readFiles' : 'repository',
      });
    const output = await ('root' in input
      ? runTree(input)
      : run(['--stdin', `--stdin-filename=${input.name}`], { input: input.produce }));
    const snapshot = /"snapshot_id":"([\da-f]{8,64})"/.exec(output.toString())?.[1];
    const bytes = /"total_bytes_processed":(\d+)/.exec(output.toString())?.[1];
    if (snapshot === undefined || bytes === undefined) throw unexpectedOutput('backup');
    return { snapshot, fileBytes: Number(bytes) };
  }

  #readFile(snapshot: string, name: string, outputBytesMax: number): Promise<Buffer> {
    return this.run(['dump', '--no-lock', snapshot, `/${name}`], { outputBytesMax });
  }

  readonly run: RunRestic = (args, { lockWaitMsMax, ...options } = {}) =>
    this.#lockWait.run(
      () =>
        runRestic(
          this.#host,
          this.#access,
          { args, timeoutMs: METADATA_MS_MAX, ...options },
          this.#signal,
        ),
      lockWaitMsMax,
    );
}
