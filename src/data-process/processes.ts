/** Starts, finds and ends the data processes of a data directory. */

import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  rmSync,
} from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../base/attempt.ts';
import { bootId, startTimeOf } from '../base/io/process-stat.ts';
import { findRunDir } from '../base/io/run-directory.ts';
import { applyPriority } from './priority.ts';

/** Preferred to the data directory, whose path may be too long for a socket, and whose disk may be full. */
const socketDirOf = (dataDir: string, runDir = findRunDir(dataDir)): string =>
  join(runDir, 'proxy');
const END_MS_MAX = 2000;
/** A process that ends first hands its floating addresses over, for at most this long. */
export const LEAVE_ADDRESSES_MS_MAX = 8000;
/** Number of inherited sockets, which start at descriptor 3. */
export const INHERITED_VARIABLE = 'SHOAL_LISTEN_FDS';
/** The numbers of the descriptors that follow them, as the JSON of `PacketFds`. */
export const PACKET_FDS_VARIABLE = 'SHOAL_PACKET_FDS';

/** Descriptors by name: the eBPF programs, and those that packets arrive on. A successor that shares them misses no packet. */
export type PacketFds = Readonly<Record<string, number>>;

export interface ProcessCommand {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

/** The name of its socket identifies a process, so that one that hangs can be ended too. */
export interface ProxyProcess {
  readonly pid: number;
  readonly startTime: string;
  readonly socketPath: string;
}

function prefixOf(dataDir: string): string {
  const path = existsSync(dataDir) ? realpathSync(dataDir) : resolve(dataDir);
  return createHash('sha256').update(`${bootId()} ${path}`).digest('hex').slice(0, 16);
}

/**
 * Returns the path prefix of the sockets. Creates their directory, and falls back to `dataDir` if it is not
 * writable.
 */
export function socketStem(dataDir: string): string {
  const directory = socketDirOf(dataDir);
  try {
    mkdirSync(directory, { recursive: true, mode: 0o755 });
    accessSync(directory, constants.W_OK);
    return join(directory, prefixOf(dataDir));
  } catch {
    return resolve(dataDir, prefixOf(dataDir));
  }
}

export function proxyProcess(stem: string, pid: number): ProxyProcess {
  const startTime = startTimeOf(pid) ?? '';
  return { pid, startTime, socketPath: `${stem}-${pid}-${startTime}.sock` };
}

export const isRunning = ({ pid, startTime }: ProxyProcess) => startTimeOf(pid) === startTime;

export const standbyMarker = (stem: string, pid: number) => markerOf(proxyProcess(stem, pid));

const markerOf = ({ socketPath }: ProxyProcess) => socketPath.replace(/sock$/, 'standby');

/** Oldest first; includes those that were killed and left their socket. */
export const findProxies = (dataDir: string, runDir?: string) => find(dataDir, 'sock', runDir);

/** The processes that wait for a crash, or start after one. Each will listen at its `socketPath`. */
export const findStandbys = (dataDir: string) => find(dataDir, 'standby');

/** The processes that only keep a network namespace alive. Each has a marker file instead of a socket. */
export const findHolders = (dataDir: string) => find(dataDir, 'holder');

export const holderMarker = ({ socketPath }: ProxyProcess) => socketPath.replace(/sock$/, 'holder');

function find(dataDir: string, suffix: string, runDir?: string): ProxyProcess[] {
  const pattern = new RegExp(`^(${prefixOf(dataDir)}-(\\d+)-(\\d+))\\.${suffix}$`);
  return [socketDirOf(dataDir, runDir), dataDir]
    .filter((folder) => existsSync(folder))
    .flatMap((folder) =>
      readdirSync(folder).flatMap((name) => {
        const [, stem, pid, startTime] = pattern.exec(name) ?? [];
        const socketPath = join(folder, `${stem}.sock`);
        return startTime ? { pid: Number(pid), startTime, socketPath } : [];
      }),
    )
    .sort((a, b) => Number(a.startTime) - Number(b.startTime));
}

/** Tells a child the numbers of these descriptors, which it gets in their order from `first` on. */
export function packetFdsVariable(fds: PacketFds, first: number): Record<string, string> {
  const numbers = Object.keys(fds).map((name, i) => [name, first + i]);
  return { [PACKET_FDS_VARIABLE]: JSON.stringify(Object.fromEntries(numbers)) };
}

/** Starts a process that outlives this one. @returns Its pid. */
export async function spawnProxy(
  { argv: [program = '', ...args], env }: ProcessCommand,
  sockets: readonly number[] = [],
  packetFds: PacketFds = {},
): Promise<number> {
  const child = spawn(program, args, {
    cwd: '/',
    detached: true,
    env: {
      ...env,
      [INHERITED_VARIABLE]: String(sockets.length),
      ...packetFdsVariable(packetFds, 3 + sockets.length),
    },
    stdio: ['ignore', 'ignore', 'ignore', ...sockets, ...Object.values(packetFds)],
  });
  child.unref();
  await once(child, 'spawn');
  // A successor inherits this process's priority, but must not delay applications while it loads.
  applyPriority(child.pid as number, 'loading', env);
  return child.pid as number;
}

/** Ends a process, which resets its connections. If it takes more than SIGTERM, its standby starts a successor. */
export async function endProxy(
  proxy: ProxyProcess,
  signals: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGKILL'],
  extraMs = 0,
): Promise<void> {
  for (const signal of signals) {
    // The process may exit just before the signal.
    if (isRunning(proxy)) attempt(() => process.kill(proxy.pid, signal));
    const endMs = performance.now() + END_MS_MAX + (signal === 'SIGTERM' ? extraMs : 0);
    while (isRunning(proxy) && performance.now() < endMs) await delay(10);
  }
  for (const path of [proxy.socketPath, markerOf(proxy), holderMarker(proxy)])
    rmSync(path, { force: true });
}

export async function endProxies(dataDir: string, runDir?: string): Promise<void> {
  for (;;) {
    // Standbys come first, and a process replaces one that has ended.
    const found = ['standby', 'sock', 'holder'].flatMap((suffix) => find(dataDir, suffix, runDir));
    if (found.length === 0) return;
    await Promise.all(found.map((one) => endProxy(one, undefined, LEAVE_ADDRESSES_MS_MAX)));
  }
}
