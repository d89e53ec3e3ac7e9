import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { builtProgram, nativePart } from '../../../base/io/package-root.js';
import { failed, RuntimeError } from '../../core/runtime-error.js';
import type { ProcessId } from './process.js';

const NATIVE_SHIM = 'shoal-shim';
const ANSWER_BYTES_MAX = 4096;

/** The program that supervises a task, and runs further commands inside it. */
export interface Shim {
  readonly kind: 'native' | 'portable';
  readonly taskCommand: readonly [string, ...string[]];
  readonly execCommand: readonly [string, ...string[]];
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Finds the native shim if it has been built, else the portable one.
 *
 * @param wanted Restricts the search to one kind.
 */
export function findShim(wanted: Shim['kind'] | undefined): Shim | undefined {
  const native = nativePart(NATIVE_SHIM);
  if (wanted !== 'portable' && existsSync(native)) {
    return {
      kind: 'native',
      taskCommand: [native, 'task'],
      execCommand: [native, 'exec'],
      env: {},
    };
  }
  const portable = builtProgram('portable-shim.js');
  if (wanted === 'native' || !existsSync(portable)) return undefined;
  const node = [process.execPath, '--max-semi-space-size=1', portable] as const;
  const path = process.env['PATH'] ?? '/usr/bin:/bin';
  const env = { PATH: `${path}:/usr/local/sbin:/usr/sbin:/sbin` };
  return { kind: 'portable', taskCommand: [...node, 'task'], execCommand: [...node, 'exec'], env };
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
  const [program, ...args] = shim.taskCommand;
  const child = spawn(program, args, {
    cwd: '/',
    env: shim.env,
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
  });
  const spawned = new Promise<void>((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', reject);
  });
  child.unref();
  const kill = () => child.kill('SIGKILL');
  signal.addEventListener('abort', kill, { once: true });
  try {
    await spawned;
    return await sendPlan(child.stdio[3] as Duplex, plan, true);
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
 * @param isLast Closes the pipe after the answer.
 * @throws RuntimeError RUNTIME_FAILED with the shim's error message.
 */
export async function sendPlan(pipe: Duplex, plan: Uint8Array, isLast = false): Promise<ProcessId> {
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
  if (isLast) pipe.destroy();
  const ready = /^R (\d+) (\d+)\n/.exec(text);
  if (ready !== null) return { pid: Number(ready[1]), startTime: ready[2] ?? '' };
  const why = text.replace(/^E /, '').trim();
  throw failed(why === '' ? 'the shim exited without an answer' : why);
}
