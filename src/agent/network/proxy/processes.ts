/** Starts, finds and ends the proxy processes of a data directory. */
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
import { bootId, startTimeOf } from '../../../base/io/process-stat.js';
import type { Command } from './protocol.js';

/** Preferred to the data directory, whose path may be too long for a socket, and whose disk may be full. */
const SOCKET_FOLDER = '/run/shoal/proxy';
const END_MS_MAX = 2000;
/** Number of inherited sockets, which start at descriptor 3. */
export const INHERITED_VARIABLE = 'SHOAL_LISTEN_FDS';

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

/** Creates the folder of the sockets. @returns The start of their paths. */
export function socketStem(dataDir: string): string {
  try {
    mkdirSync(SOCKET_FOLDER, { recursive: true, mode: 0o755 });
    accessSync(SOCKET_FOLDER, constants.W_OK);
    return join(SOCKET_FOLDER, prefixOf(dataDir));
  } catch {
    return resolve(dataDir, prefixOf(dataDir));
  }
}

export function proxyProcess(stem: string, pid: number): ProxyProcess {
  const startTime = startTimeOf(pid) ?? '';
  return { pid, startTime, socketPath: `${stem}-${pid}-${startTime}.sock` };
}

export const isRunning = ({ pid, startTime }: ProxyProcess) => startTimeOf(pid) === startTime;

/** Oldest first; includes those that were killed and left their socket. */
export function findProxies(dataDir: string): ProxyProcess[] {
  const pattern = new RegExp(`^${prefixOf(dataDir)}-(\\d+)-(\\d+)\\.sock$`);
  return [SOCKET_FOLDER, dataDir]
    .filter((folder) => existsSync(folder))
    .flatMap((folder) =>
      readdirSync(folder).flatMap((name) => {
        const [, pid, startTime] = pattern.exec(name) ?? [];
        return startTime ? { pid: Number(pid), startTime, socketPath: join(folder, name) } : [];
      }),
    )
    .sort((a, b) => Number(a.startTime) - Number(b.startTime));
}

/** Starts a process that outlives this one. @returns Its pid. */
export async function spawnProxy(
  { argv: [program = '', ...args], env }: Command,
  sockets: readonly number[] = [],
): Promise<number> {
  const child = spawn(program, args, {
    cwd: '/',
    detached: true,
    env: { ...env, [INHERITED_VARIABLE]: String(sockets.length) },
    stdio: ['ignore', 'ignore', 'ignore', ...sockets],
  });
  child.unref();
  await once(child, 'spawn');
  return child.pid as number;
}

/** Its connections are reset. */
export async function endProxy(proxy: ProxyProcess): Promise<void> {
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    try {
      if (isRunning(proxy)) process.kill(proxy.pid, signal);
    } catch {
      // It has just exited.
    }
    const endMs = performance.now() + END_MS_MAX;
    while (isRunning(proxy) && performance.now() < endMs) await delay(10);
  }
  rmSync(proxy.socketPath, { force: true });
}

export async function endProxies(dataDir: string): Promise<void> {
  await Promise.all(findProxies(dataDir).map(endProxy));
}
