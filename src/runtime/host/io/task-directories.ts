import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, renameSync, rmdirSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { errorCode } from '../../../base/error.ts';
import { SERVICE_RUN_DIR } from '../../../base/io/run-directory.ts';
import { holdSharedTmpfs } from '../../../base/io/tmpfs-directory.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { TaskDirectory } from './task-directory.ts';

/** Further attempts get folders on disk. A folder in memory takes at most about 200 kB. */
const MEMORY_FOLDERS_MAX = 256;

/**
 * Places the folders of a node's tasks. That of a crash loop's attempt is in memory, because a new folder on ext4 costs
 * far more than its files. The supervisor fills the folder on disk when the attempt turns out to need it.
 */
export class TaskDirectories {
  readonly #disk: string;
  readonly #trash: string;
  readonly #memory: string;

  /** @param runDir The agent hides this directory from tasks. */
  constructor(dataDir: string, runDir = SERVICE_RUN_DIR) {
    this.#disk = join(dataDir, 'tasks');
    this.#trash = join(dataDir, 'trash');
    // Several agents may share a host, as in a lab.
    const hash = createHash('sha256').update(resolve(dataDir)).digest('hex');
    this.#memory = join(runDir, 'attempts', hash.slice(0, 16));
  }

  /** Returns the folders that earlier agents have left. */
  async open(): Promise<TaskDirectory[]> {
    for (const path of [this.#disk, this.#trash]) mkdirSync(path, { recursive: true, mode: 0o700 });
    for (const name of readdirSync(this.#trash))
      await rm(join(this.#trash, name), { recursive: true, force: true });
    const names = new Set([...this.#listMemory(), ...readdirSync(this.#disk)]);
    return [...names].map((name) => this.#locate(name));
  }

  /** Returns a folder that is ready for a new supervisor. A task that has had one goes on where its log is. */
  create({ id, attempt }: RuntimeTask): TaskDirectory {
    const old = this.#locate(id);
    if (old.logPath !== old.path) old.freeMemory();
    if (attempt !== undefined && !existsSync(old.diskPath)) this.#reserveMemory(id);
    const folder = this.#locate(id);
    folder.reset();
    return folder;
  }

  async remove(folder: TaskDirectory): Promise<void> {
    // Renamed first, so that a crash never leaves a partly deleted task.
    const trash = join(this.#trash, `${basename(folder.path)}-${process.hrtime.bigint()}`);
    try {
      renameSync(folder.diskPath, trash);
    } catch (error) {
      if (errorCode(error) !== 'ENOENT') throw error;
    }
    folder.freeMemory();
    if (folder.isInMemory && this.#listMemory().length === 0 && existsSync(this.#memory))
      rmdirSync(this.#memory);
    await rm(trash, { recursive: true, force: true });
  }

  #listMemory(): string[] {
    return existsSync(this.#memory) ? readdirSync(this.#memory) : [];
  }

  #locate(name: string): TaskDirectory {
    const [memory, disk] = [join(this.#memory, name), join(this.#disk, name)];
    return new TaskDirectory(existsSync(memory) ? memory : disk, disk);
  }

  #reserveMemory(name: string): void {
    if (this.#listMemory().length >= MEMORY_FOLDERS_MAX) return;
    try {
      holdSharedTmpfs(dirname(this.#memory));
      mkdirSync(join(this.#memory, name), { recursive: true, mode: 0o700 });
    } catch {
      // The attempt runs from the disk.
    }
  }
}
