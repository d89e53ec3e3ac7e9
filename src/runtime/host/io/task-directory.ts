import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { errorCode } from '../../../base/error.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { parseJson } from '../../../base/json.ts';
import type { TaskExit } from '../../../model/task-process.ts';
import type { TaskRecord } from '../core/task-record.ts';
import type { ProcessId } from './process.ts';

export interface Start {
  /** Counts from 1. */
  readonly run: number;
  readonly first: ProcessId;
  readonly atMs: number;
}

export interface Exit extends TaskExit {
  readonly run: number;
}

const RECORD_FILE = 'task.json';
const { O_RDONLY, O_WRONLY, O_NONBLOCK } = constants;

/** Numbers of the log files among these names, oldest first. */
export function logNumbers(names: readonly string[]): number[] {
  return names
    .flatMap((name) => /^log\.(\d+)$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b);
}

/** Files and pipes shared by a task's supervisor and the agent; see `docs/internals/task-folder.md`. */
export class TaskDirectory {
  /** Is in memory for an attempt of a crash loop, and else the same as `diskPath`. */
  readonly path: string;
  /** Has the anonymous volumes. An attempt may never need this folder. */
  readonly diskPath: string;
  /** The records that the supervisor has sent through its pipe, because the disk refused them. */
  readonly #unsaved = new Map<string, string>();

  constructor(path: string, diskPath = path) {
    this.path = path;
    this.diskPath = diskPath;
  }

  get isInMemory(): boolean {
    return this.path !== this.diskPath;
  }

  /** The folder of the log files, which a supervisor may move once from memory to the disk. */
  get logPath(): string {
    return this.isInMemory && existsSync(this.file('saved')) ? this.diskPath : this.path;
  }

  /** Deletes the folder in memory. The record goes first, so that a crash never leaves a partly deleted task. */
  freeMemory(): void {
    if (!this.isInMemory) return;
    for (const path of [this.file(RECORD_FILE), this.path])
      rmSync(path, { recursive: true, force: true });
  }

  file(name: string): string {
    return join(this.path, name);
  }

  /** Makes the folder ready for a new supervisor. Anonymous volumes and the newest log file of an earlier one remain. */
  reset(): void {
    mkdirSync(this.path, { recursive: true, mode: 0o700 });
    const names = readdirSync(this.path);
    const log = `log.${logNumbers(names).at(-1)}`;
    for (const name of names)
      if (name !== 'volumes' && name !== log) rmSync(this.file(name), { recursive: true });
    if (names.includes(log)) renameSync(this.file(log), this.file('log.1'));
  }

  /** Returns `undefined` if the agent or the host crashed during the preparation. */
  record(): TaskRecord | undefined {
    return this.readJson(RECORD_FILE);
  }

  writeRecord(record: TaskRecord): void {
    this.writeJson(RECORD_FILE, record);
  }

  readJson<T>(name: string): T | undefined {
    return parseJson(readOrEmpty(this.file(name))) as T | undefined;
  }

  /** Atomic but not flushed to the disk: if the host goes down, the task is lost anyway. */
  writeJson(name: string, value: object): void {
    const partial = this.file(`${name}.partial`);
    writeFileSync(partial, JSON.stringify(value), { mode: 0o600 });
    renameSync(partial, this.file(name));
  }

  supervisor(): ProcessId | undefined {
    const match = /^(\d+) (\d+)\n/.exec(readOrEmpty(this.file('prepared')));
    return match === null ? undefined : { pid: Number(match[1]), startTime: match[2] ?? '' };
  }

  start(): Start | undefined {
    const match = /^(\d+) (\d+) (\d+) (\d+)\n/.exec(this.#readRun('started'));
    if (match === null) return undefined;
    const [, run, pid, startTime = '', atNs = ''] = match;
    return {
      run: Number(run),
      first: { pid: Number(pid), startTime },
      atMs: Number(BigInt(atNs) / 1_000_000n),
    };
  }

  exit(): Exit | undefined {
    const match = /^(\d+) (\d+) (\d+) \d+\n(.*)\n/.exec(this.#readRun('exited'));
    if (match === null) return undefined;
    const [, run, code, kills, error = ''] = match;
    return {
      run: Number(run),
      exitCode: Number(code),
      oomKilled: Number(kills) > 0,
      ...(error === '' ? {} : { error }),
    };
  }

  /** Returns the record of the later run. Both forms begin with its number. */
  #readRun(name: 'started' | 'exited'): string {
    const saved = readOrEmpty(this.file(name));
    const unsaved = this.#unsaved.get(name) ?? '';
    return Number.parseInt(unsaved, 10) > (Number.parseInt(saved, 10) || 0) ? unsaved : saved;
  }

  /** Sends a command to the supervisor; does nothing if it has exited. */
  send(command: string): void {
    const fd = attempt(() => openSync(this.file('ctl'), O_WRONLY | O_NONBLOCK));
    if (fd === undefined) return;
    attempt(() => writeSync(fd, `${command}\n`));
    closeSync(fd);
  }

  /**
   * Watches the supervisor.
   *
   * @param onChange Called when files have changed.
   * @param onExit Called once, even if the supervisor has exited before.
   * @returns A function that stops watching.
   */
  watch(onChange: () => void, onExit: () => void): () => void {
    const fd = this.#openLife();
    if (fd === undefined) {
      const timer = setImmediate(onExit);
      return () => clearImmediate(timer);
    }
    const socket = new Socket({ fd, readable: true, writable: false });
    let isOver = false;
    socket.on('data', (chunk: Buffer) => {
      // Each record is written at once, between two zero bytes.
      for (const part of chunk.toString().split('\0')) {
        const name = ['started', 'exited'].find((one) => part.startsWith(`${one} `));
        if (name !== undefined) this.#unsaved.set(name, part.slice(name.length + 1));
      }
      onChange();
    });
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      if (!isOver) onExit();
    });
    return () => {
      isOver = true;
      socket.destroy();
    };
  }

  /** Returns `undefined` if the supervisor has exited or never started. */
  #openLife(): number | undefined {
    let fd: number | undefined;
    try {
      fd = openSync(this.file('life'), O_RDONLY | O_NONBLOCK);
      // EAGAIN is thrown for an idle supervisor; 0 bytes mean that it has exited. Pending wake-up bytes are dropped.
      if (readSync(fd, Buffer.alloc(4096)) > 0) return fd;
      closeSync(fd);
      return undefined;
    } catch (error) {
      if (errorCode(error) === 'EAGAIN') return fd;
      if (fd !== undefined) closeSync(fd);
      return undefined;
    }
  }
}
