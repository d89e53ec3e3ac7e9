import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { nativePart } from '../../../base/io/package-root.ts';
import { failed, RuntimeError } from '../../core/runtime-error.ts';
import type { ProcessId } from './process.ts';

const ANSWER_BYTES_MAX = 4096;

/** The program that supervises a task, and runs further commands inside it. */
const findShim = (): string => nativePart('shoal-shim');

/** Returns why no task can be started. Those that run can still be watched and stopped, through their folders. */
export function checkShim(): string | undefined {
  return existsSync(findShim())
    ? undefined
    : "the task supervisor has not been built: install g++, and run 'npm run build' or install Shoal again";
}

/** @throws RuntimeError RUNTIME_FAILED if the shim is missing. */
export function spawnShim(verb: 'task' | 'exec', options: SpawnOptions): ChildProcess {
  const obstacle = checkShim();
  if (obstacle !== undefined) throw failed(obstacle);
  return spawn(findShim(), [verb], { cwd: '/', env: {}, ...options });
}

/**
 * Starts a supervisor in its own session, so that it outlives this process.
 *
 * @returns The supervisor, once the task is prepared.
 * @throws RuntimeError RUNTIME_FAILED with the supervisor's error message.
 */
export async function startSupervisor(plan: Uint8Array, signal: AbortSignal): Promise<ProcessId> {
  const child = spawnShim('task', {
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
