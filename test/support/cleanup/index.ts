/** Removes whatever a test or benchmark still owns when its process ends, even by SIGKILL. */
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { attempt } from '../../../src/base/attempt.ts';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { removeUnusedMounts } from '../../../src/lab/run-directories.ts';
import {
  appendResource,
  LEDGER_VARIABLE,
  listOwnedPids,
  listResources,
  type Resource,
} from './ledger.ts';

const REAPER = builtProgram('test/support/cleanup/reaper.js');
/** `read` returns when the owner's end of the pipe closes. Until then, the only cost is a sleeping shell. */
const WATCH = 'trap "" INT TERM HUP; read _; [ ! -d "$2" ] || exec "$0" "$1" "$2"';
/** Copied early, because tests change `PATH` and `TMPDIR`. */
const initialEnv = { ...process.env };
const ledgerRoot = tmpdir();

let ledger: string | undefined;

function openLedger(): string {
  const parent = initialEnv[LEDGER_VARIABLE];
  // The parent's ledger may belong to another user or mount namespace.
  const nested = parent && attempt(() => mkdtempSync(join(parent, 'child-')));
  const path = nested || mkdtempSync(join(ledgerRoot, 'shoal-ledger-'));
  // Its own session protects the watcher from signals to the process group. It keeps our output open, so whoever reads
  // that to its end also waits for the cleanup.
  const watcher = spawn('/bin/sh', ['-c', WATCH, process.execPath, REAPER, path], {
    cwd: '/',
    detached: true,
    env: initialEnv,
    stdio: ['pipe', 1, 2],
  });
  watcher.unref();
  (watcher.stdin as Socket).unref();
  process.env[LEDGER_VARIABLE] = path;
  process.once('exit', reapAtExit);
  return path;
}

function reapAtExit(): void {
  if (ledger === undefined) return;
  const mayExist = ({ kind, path }: Resource) => kind === 'cgroup' || existsSync(path);
  if (listResources(ledger).some(mayExist) || listOwnedPids(ledger).length > 0)
    spawnSync(process.execPath, [REAPER, ledger], {
      cwd: '/',
      env: initialEnv,
      stdio: ['ignore', 1, 2],
    });
  else disownAll();
  // The reaper cannot unmount what this process holds.
  removeUnusedMounts();
}

/** Owns all processes that are started from now on with this process's environment, and their descendants. */
export function ownProcesses(): void {
  ledger ??= openLedger();
}

/** Call this before creating the resource, whose name must be unique on the machine. Implies `ownProcesses`. */
export function own(kind: Resource['kind'], path: string): void {
  ledger ??= openLedger();
  appendResource(ledger, { kind, path });
}

/** Creates an owned directory. The labs, host tasks, mounts and loop devices in it are owned too. */
export function makeTempDir(prefix: string, parent: string = tmpdir()): string {
  ownProcesses();
  const dir = realpathSync(mkdtempSync(join(parent, prefix)));
  own('directory', dir);
  return dir;
}

/** Lets everything that is owned so far outlive this process. */
export function disownAll(): void {
  if (ledger !== undefined) rmSync(ledger, { recursive: true, force: true });
  ledger = undefined;
  process.off('exit', reapAtExit);
}
