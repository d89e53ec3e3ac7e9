import { fork } from 'node:child_process';
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Prng } from '../../src/base/prng.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { call } from './api.ts';
import { raftOf } from './faults.ts';
import type { OpenResult } from './power-cut-check.ts';

const CHECK_MS_MAX = 60_000;
const FOLDERS = ['identity', 'control'];

/**
 * Copies a folder that changes meanwhile; files that disappear are skipped.
 *
 * The alphabetical order matters: `log` before `snapshots`. Compaction removes log entries that a newer snapshot contains, so
 * a newer log with an older snapshot would have a gap.
 */
async function copyFolder(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true, mode: 0o700 });
  for (const name of (await readdir(from)).sort()) {
    const path = join(from, name);
    try {
      if ((await stat(path)).isDirectory()) await copyFolder(path, join(to, name));
      // `copyFile` never returns if the file shrinks meanwhile, as the log of a starting manager does.
      else await writeFile(join(to, name), await readFile(path), { mode: 0o600 });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
}

/** Copies the data of running managers, as a power cut would leave it, and checks that each copy opens. */
export class PowerCuts {
  readonly #lab: Lab;
  readonly #dir: string;
  readonly #prng: Prng;
  taken = 0;
  readonly violations: string[] = [];
  entries = 0;
  slowestMs = 0;

  /** @param dir Receives the copies; those with a violation are kept. */
  constructor(lab: Lab, dir: string, prng: Prng) {
    this.#lab = lab;
    this.#dir = dir;
    this.#prng = prng;
  }

  async run(stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      await delay(700 + this.#prng.nextFloat() * 600);
      const { nodes } = this.#lab;
      const node = nodes[this.#prng.nextBelow(nodes.length)];
      if (node !== undefined) await this.#check(node.name, node.socket, node.dataDir);
    }
  }

  async #check(name: string, socket: string, dataDir: string): Promise<void> {
    const copy = join(this.#dir, `copy-${this.taken}`);
    this.taken += 1;
    const raft = raftOf(await call(socket, 'GET', '/shoal/v1/status', { timeoutMs: 1_000 }));
    for (const folder of FOLDERS) await copyFolder(join(dataDir, folder), join(copy, folder));
    const result = await openCopy(copy);
    // A follower has on disk what it applied; the leader may apply entries that only a quorum of others has.
    const least = raft?.role === 'follower' ? raft.appliedIndex : 0;
    if ('error' in result) this.violations.push(`${name}: ${result.error} (${copy})`);
    else {
      this.entries += result.entries;
      this.slowestMs = Math.max(this.slowestMs, result.ms);
      if (result.lastIndex < least)
        this.violations.push(`${name}: log ends at ${result.lastIndex}, applied was ${least}`);
      else await rm(copy, { recursive: true, force: true });
    }
  }
}

/** Opens the copy in a new process, as after a restart. */
function openCopy(copy: string): Promise<OpenResult> {
  return new Promise((resolve) => {
    const program = fileURLToPath(new URL('./power-cut-check.js', import.meta.url));
    const child = fork(program, [copy], { stdio: ['ignore', 2, 2, 'ipc'] });
    const timer = setTimeout(() => child.kill('SIGKILL'), CHECK_MS_MAX);
    let result: OpenResult = { error: 'the check exited without a result' };
    child.on('message', (message) => {
      result = message as OpenResult;
    });
    child.on('close', () => {
      clearTimeout(timer);
      resolve(result);
    });
  });
}
