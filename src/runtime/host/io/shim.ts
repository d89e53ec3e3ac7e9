import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { builtProgram, nativePart } from '../../../base/io/package-root.ts';
import { failed, RuntimeError } from '../../core/runtime-error.ts';
import type { ProcessId } from './process.ts';

const NATIVE_SHIM = 'shoal-shim';
const ANSWER_BYTES_MAX = 4096;

/** The program that supervises a task, and runs further commands inside it. */
export interface Shim {
  readonly kind: 'native' | 'portable';
  readonly program: string;
  /** The word `task` or `exec` follows these. */
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Finds the native shim if it has been built, else the portable one.
 *
 * @param wanted Restricts the search to one kind.
 */
export function findShim(wanted: Shim['kind'] | undefined): Shim | undefined {
  const native = nativePart(NATIVE_SHIM);
  if (wanted !== 'portable' && existsSync(native))
    return { kind: 'native', program: native, args: [], env: {} };
  const portable = builtProgram('portable-shim.js');
  if (wanted === 'native' || !existsSync(portable)) return undefined;
  const args = ['--max-semi-space-size=1', portable];
  const path = process.env['PATH'] ?? '/usr/bin:/bin';
  const env = { PATH: `${path}:/usr/local/sbin:/usr/sbin:/sbin` };
  return { kind: 'portable', program: process.execPath, args, env };
}

/**
 * Starts a supervisor in its own session, so that it outlives this process.
 *
 * @returns The supervisor, once the task is prepared.
 * @throws RuntimeError RUNTIME_FAILED with the supervisor's error message.
 */
export async function startSupervisor(
  shim: Shim,
  plan: Uint8Array,
  signal: AbortSignal,
): Promise<ProcessId> {
  const child = spawn(shim.program, [...shim.args, 'task'], {
    cwd: '/',
    env: shim.env,
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
  });
  child.unref();
  const kill = () => child.kill('SIGKILL');
  signal.addEventListener('abort', kill, { once: true });
  try {
    await once(child, 'spawn');
    const pipe = child.stdio[3] as Duplex;
    return await sendPlan(pipe, plan).finally(() => pipe.destroy());
  } catch (error) {
    kill();
    throw error instanceof RuntimeError ? error : failed(`task supervisor: ${error}`);
  } finally {
    signal.removeEventListener('abort', kill);
  }
}

/**
 * Sends a plan to a shim and waits for the answer.
 *
 * @throws RuntimeError RUNTIME_FAILED with the shim's error message.
 */
export async function sendPlan(pipe: Duplex, plan: Uint8Array): Promise<ProcessId> {
  // EPIPE: the shim rejected the plan early; its answer has the reason.
  pipe.on('error', () => {});
  pipe.write(plan);
  let text = '';
  await new Promise<void>((resolve) => {
    pipe.on('close', resolve);
    pipe.on('end', resolve);
    pipe.on('data', (chunk) => {
      text += String(chunk);
      if (text.includes('\n') || text.length > ANSWER_BYTES_MAX) resolve();
    });
  });
  const ready = /^R (\d+) (\d+)\n/.exec(text);
  if (ready !== null) return { pid: Number(ready[1]), startTime: ready[2] ?? '' };
  const why = text.replace(/^E /, '').trim();
  throw failed(why === '' ? 'the shim exited without an answer' : why);
}
