const INTERVAL_MS = 2000;

const checks = new Set<{ readonly run: () => void }>();
let timer: NodeJS.Timeout | undefined;

/**
 * Calls `run` every two seconds, the first time possibly sooner. All callers share one timer: waking an idle thread costs
 * more than most checks.
 *
 * @returns Stops the calls.
 */
export function addHousekeeping(run: () => void): () => void {
  const check = { run };
  checks.add(check);
  timer ??= setInterval(() => {
    for (const each of checks) each.run();
  }, INTERVAL_MS).unref();
  return () => {
    checks.delete(check);
    if (checks.size > 0) return;
    clearInterval(timer);
    timer = undefined;
  };
}
