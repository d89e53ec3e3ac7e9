const INTERVAL_MS = 2000;

const checks = new Set<{ readonly run: () => void; ticks: number; readonly ticksPerRun: number }>();
let timer: NodeJS.Timeout | undefined;

/** A check that throws must not keep the later ones from running. Its error is still uncaught. */
function runAlone(run: () => void): void {
  try {
    run();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/**
 * Calls `run` every two seconds, the first time possibly sooner. All callers share one timer: waking an idle thread costs
 * more than most checks.
 *
 * @param intervalMs Makes the calls rarer. It is rounded up to a multiple of two seconds.
 * @returns Stops the calls.
 */
export function addHousekeeping(run: () => void, intervalMs = INTERVAL_MS): () => void {
  const check = { run, ticks: 0, ticksPerRun: Math.ceil(intervalMs / INTERVAL_MS) };
  checks.add(check);
  timer ??= setInterval(() => {
    for (const each of checks) if (++each.ticks % each.ticksPerRun === 0) runAlone(each.run);
  }, INTERVAL_MS).unref();
  return () => {
    checks.delete(check);
    if (checks.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };
}
