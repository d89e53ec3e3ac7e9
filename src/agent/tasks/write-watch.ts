import { access, constants, mkdir, open, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode } from '../../base/error.ts';
import { coalesce } from '../../base/io/coalesce.ts';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import { measureSpace } from '../../model/io/measure-space.ts';
import { LOCK_FILE } from '../host/data-dir.ts';

const INTERVAL_MS = 5_000;
/** A caller does not wait for a disk that hangs. */
const CHECK_MS_MAX = 5_000;
/** Several times what a task's files take, so that the fault does not end as soon as one task is removed. */
const PROBE_BYTES = 256 << 10;
const PROBE_NAME = 'write-probe';
/** Below this, a failure without an errno may come from the disk. ext4 refuses data while up to 16 MiB count as free. */
const SUSPECT = { bytes: 32 << 20, inodes: 100 };
const DISK_ERRORS: readonly unknown[] = ['EROFS', 'ENOSPC', 'EDQUOT', 'EIO', 'EUCLEAN'];

export interface WriteFailure {
  readonly path: string;
  readonly errno: string;
}

/**
 * Finds out whether the data directory can be written, without wearing out a healthy disk.
 *
 * The periodic check only asks for write access. ext4 stays mounted read-write after an error, but then refuses to
 * open a file for writing. A test write follows only when there is a reason for doubt, and decides. It is repeated
 * until it succeeds.
 */
export class WriteWatch {
  readonly #dataDir: string;
  /** The tasks' folder may be a filesystem of its own. */
  readonly #folders: readonly string[];
  readonly #onResult: (failure: WriteFailure | undefined) => void;
  readonly #timer: NodeJS.Timeout;
  readonly #check = coalesce(() => this.#runCheck());
  #isInDoubt = false;

  constructor(
    dataDir: string,
    onResult: (failure: WriteFailure | undefined) => void,
    intervalMs = INTERVAL_MS,
  ) {
    this.#dataDir = dataDir;
    this.#folders = [dataDir, join(dataDir, 'host')];
    this.#onResult = onResult;
    this.#timer = setInterval(() => void this.#check(), intervalMs).unref();
  }

  /** Called with the error of an operation that writes to the directory. Resolves when the result has been reported. */
  async suspect(error: unknown): Promise<void> {
    const verify = async () => {
      if (DISK_ERRORS.includes(errorCode(error)) || (await this.#isNearlyFull()))
        this.#isInDoubt = true;
      await this.#check();
    };
    await waitAtMost(CHECK_MS_MAX, verify());
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #isNearlyFull(): Promise<boolean> {
    for (const folder of this.#folders) {
      const disk = await measureSpace(folder).catch(() => undefined);
      if (disk === undefined) continue;
      if (disk.freeBytes < SUSPECT.bytes) return true;
      if (disk.totalInodes > 0 && disk.freeInodes < SUSPECT.inodes) return true;
    }
    return false;
  }

  async #runCheck(): Promise<void> {
    if (!this.#isInDoubt && (await this.#hasWriteAccess())) return;
    this.#isInDoubt = false;
    let failure: WriteFailure | undefined;
    for (const path of this.#folders) {
      const errno = await readDiskError(writeProbe(join(path, PROBE_NAME)));
      if (errno === undefined) continue;
      failure = { path, errno };
      this.#isInDoubt = true;
      break;
    }
    this.#onResult(failure);
  }

  async #hasWriteAccess(): Promise<boolean> {
    const ask = async () => {
      await (await open(join(this.#dataDir, LOCK_FILE), constants.O_WRONLY)).close();
      for (const folder of this.#folders) await access(folder, constants.W_OK);
    };
    return (await readDiskError(ask())) === undefined;
  }
}

/** Other errors, such as a lack of descriptors, say nothing about the disk. */
async function readDiskError(work: Promise<void>): Promise<string | undefined> {
  const errno = await work.then(() => undefined, errorCode);
  return DISK_ERRORS.includes(errno) ? errno : undefined;
}

async function writeProbe(folder: string): Promise<void> {
  const remove = () => rm(folder, { recursive: true, force: true });
  await remove();
  await mkdir(folder, 0o700);
  try {
    await writeFile(join(folder, 'data'), Buffer.alloc(PROBE_BYTES, 1), { flush: true });
  } finally {
    await remove();
  }
}
