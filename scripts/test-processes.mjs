// Controls the runner's child processes: their priority, and their shutdown on a signal or at a deadline.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';

/** After a timeout or a signal, a file has this long to remove what it created. */
export const TEARDOWN_SECONDS = 60;
const LOW_PRIORITY = 15;
/** A file gets its normal priority back after this time, so that busy labs cannot starve it into a timeout. */
const LOW_PRIORITY_MS = 60_000;

/** @typedef {import('node:child_process').ChildProcess} ChildProcess */

/** @type {Set<ChildProcess>} */
const running = new Set();
let isStopping = false;

/** On a signal, terminates the supervised children, waits for their cleanup, and exits with 1. */
export function stopChildrenOnSignal(graceSeconds = TEARDOWN_SECONDS) {
  const stop = async () => {
    // One Ctrl-C arrives twice: from the terminal, and forwarded by npm.
    if (isStopping) return;
    isStopping = true;
    process.stderr.on('error', () => {});
    process.stderr.write(
      `interrupted: waiting up to ${graceSeconds} s for the tests to clean up\n`,
    );
    for (const child of running) child.kill();
    setTimeout(() => {
      for (const child of running) {
        process.stderr.write(`killed before its cleanup finished: ${child.spawnargs.at(-1)}\n`);
        child.kill('SIGKILL');
      }
      process.exit(1);
    }, graceSeconds * 1000);
    // Not 'exit': a file's cleanup process outlives it, and holds its output open until it is done.
    await Promise.all([...running].map((child) => once(child, 'close')));
    process.exit(1);
  };
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(signal, stop);
}

/** Never resolves after a signal, so that the caller neither starts nor reports anything more. */
export const haltIfStopping = () => (isStopping ? new Promise(() => {}) : Promise.resolve());

/**
 * @param {ChildProcess} child
 * @returns {Promise<number | string>} Its exit code, or the signal that killed it.
 */
export async function supervise(child) {
  running.add(child);
  const [code, signal] = await once(child, 'close');
  running.delete(child);
  await haltIfStopping();
  return code ?? signal;
}

/**
 * Terminates a child when the signal aborts, and kills it if its cleanup takes too long. `child.killed` is then true.
 *
 * @param {ChildProcess} child
 * @param {AbortSignal | undefined} signal
 */
export function cancelOnAbort(child, signal, graceSeconds = TEARDOWN_SECONDS) {
  const cancel = () => {
    child.kill();
    const timer = setTimeout(() => {
      child.kill('SIGKILL');
      // Its descendants may hold the pipe open.
      child.stdout?.destroy();
    }, graceSeconds * 1000);
    child.once('close', () => clearTimeout(timer));
  };
  signal?.addEventListener('abort', cancel);
  child.once('close', () => signal?.removeEventListener('abort', cancel));
}

/**
 * With autogroups (sched(7)), a nice value counts only within a session, and each agent of a lab has its own session.
 * So this also lowers the priority of the child's session.
 *
 * @param {ChildProcess} child Must be spawned with `detached`, which gives it a session.
 */
export function lowerPriority(child) {
  const { pid } = child;
  if (pid === undefined) return;
  const renice = (/** @type {number} */ nice) => {
    for (const apply of [
      () => setPriority(pid, nice),
      () => writeFileSync(`/proc/${pid}/autogroup`, String(nice)),
    ])
      try {
        apply();
      } catch {
        // Best effort: not every kernel has autogroups, and only root may raise a process's priority.
      }
  };
  renice(LOW_PRIORITY);
  const timer = setTimeout(() => renice(getPriority()), LOW_PRIORITY_MS);
  child.once('exit', () => clearTimeout(timer));
}
