/** Tells a port that serves no web page, such as a database's, from an application that is starting or broken. */
import { fallBackToBuiltIn, type LoadTarget } from './load-target.ts';

const POLL_MS = 500;
/** The port must fail for this long while its tasks are running. */
const CONFIRM_MS = 10_000;
const PROBE_MS_MAX = 120_000;

export interface PortProbe {
  areTasksRunning(): Promise<boolean>;
  /** Sends a request through each node, and returns the results of `sendRequest`. */
  request(): Promise<readonly (string | undefined)[]>;
  now(): number;
  sleep(ms: number): Promise<void>;
  readonly signal: AbortSignal;
}

/** Returns the target to use. In doubt it is unchanged, and the run's warm-up reports what is wrong. */
export async function confirmTarget(target: LoadTarget, probe: PortProbe): Promise<LoadTarget> {
  const startMs = probe.now();
  let runningSinceMs = startMs;
  while (target.mayFallBack && !probe.signal.aborted && probe.now() - startMs < PROBE_MS_MAX) {
    const errors = await probe.request();
    if (errors.some((error) => error === undefined || error.startsWith('HTTP 5'))) break;
    if (!(await probe.areTasksRunning())) runningSinceMs = probe.now();
    else if (probe.now() - runningSinceMs >= CONFIRM_MS)
      return fallBackToBuiltIn(`${target.url} serves no web page (${errors[0]})`);
    await probe.sleep(POLL_MS);
  }
  return target;
}
