import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import type { Test } from 'tap';
import { VirtualTime } from '../sim/fleet/virtual-time.ts';

/** Code that never waits for a timer must not stop the clock, so this many event loop turns count as one step. */
const TURNS_PER_STEP = 20;
const REAL_IO_STEP_MS = 5;

const { setTimeout: realDelay, setImmediate: nextTurn } = timers;

export interface VirtualClock {
  readonly nowMs: number;
  /** Advances the clock without running timers, as a blocked event loop does. */
  stall(ms: number): void;
}

/**
 * Runs the rest of a test on virtual time. Call it before the code under test sets any timer.
 *
 * The clock advances by itself, but only between event loop turns. CPU time and time spent waiting for a CPU do not
 * count, so an elapsed time measures the timers that the code waited for, whatever the machine's load. Other threads
 * and processes stay on real time.
 *
 * @param options.hasRealIo For code that uses files, or loopback sockets with both ends in this thread. The clock then
 *   stops during file operations, and never runs faster than the kernel's TCP timers do.
 */
export function useVirtualClock(t: Test, { hasRealIo = false } = {}): VirtualClock {
  const immediates = { setImmediate, clearImmediate };
  const { timeout } = AbortSignal;
  const time = new VirtualTime(Date.now());
  Object.assign(globalThis, immediates);
  AbortSignal.timeout = virtualTimeoutSignal;
  timers.setTimeout = virtualDelay;
  syncBuiltinESMExports();

  let isRunning = true;
  const running = (async () => {
    while (isRunning) {
      if (hasRealIo) await realDelay(REAL_IO_STEP_MS);
      await runImmediates();
      if (!hasRealIo) await time.advance(1);
      else if (!isPending(/^(FSReq|CloseReq)/)) await time.advance(REAL_IO_STEP_MS);
    }
  })();
  // tap runs teardowns in reverse order, so those that the test adds later still have a running clock.
  t.teardown(async () => {
    isRunning = false;
    await running;
    time.close();
    AbortSignal.timeout = timeout;
    timers.setTimeout = realDelay;
    syncBuiltinESMExports();
  });
  return time;
}

function isPending(resource: RegExp): boolean {
  return process.getActiveResourcesInfo().some((name) => resource.test(name));
}

async function runImmediates(): Promise<void> {
  await nextTurn();
  for (let turn = 1; turn < TURNS_PER_STEP && isPending(/^Immediate$/); turn++) await nextTurn();
}

function virtualTimeoutSignal(ms: number): AbortSignal {
  const controller = new AbortController();
  setTimeout(() => controller.abort(new DOMException('timed out', 'TimeoutError')), ms);
  return controller.signal;
}

function virtualDelay<Value>(
  ms = 1,
  value?: Value,
  { signal }: { readonly signal?: AbortSignal | undefined } = {},
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(new DOMException('aborted', 'AbortError'));
    if (signal?.aborted) return abort();
    signal?.addEventListener('abort', abort, { once: true });
    setTimeout(() => {
      signal?.removeEventListener('abort', abort);
      resolve(value as Value);
    }, ms);
  });
}
