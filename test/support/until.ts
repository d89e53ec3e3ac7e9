import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';

export interface Wait {
  readonly timeoutMs: number;
  /** A fixed pause between probes; 0 is one turn of the event loop. By default the pause grows from 20 to 250 ms, or to 1 s after a slow probe. */
  readonly pollMs?: number;
  /** Ends the wait between two probes. */
  readonly signal?: AbortSignal | undefined;
  /** Describes the last observed state, for the timeout's message. */
  readonly explain?: () => string;
}

export class WaitTimeout extends Error {}

type Probe<Value> = () => Value | Promise<Value>;
type Result<Value> = Promise<Exclude<Value, undefined | false>>;

const BACKOFF_MS_MIN = 20;
const BACKOFF_MS_MAX = 250;
const SLOW_PROBE_PAUSE_MS_MAX = 1000;
/** Longer than two rounds of anti-entropy (13 s each), which deliver what gossip loses on a busy machine. */
const TIMEOUT_MS_DEFAULT = 30_000;

/**
 * Polls `probe` in real time until it returns neither `undefined` nor `false`, and returns that value. An error thrown by
 * the probe ends the wait. The last probe starts after the deadline, so a stalled test process causes no timeout.
 *
 * @param wait A number is the timeout in milliseconds.
 * @throws WaitTimeout
 */
export function until<Value>(what: string, wait: number | Wait, probe: Probe<Value>): Result<Value>;
/** Short form for a cheap condition: polls every 2 ms, and quotes the condition's source on timeout. */
export function until(holds: Probe<boolean>, timeoutMs?: number): Promise<true>;
export async function until(
  ...args: [string, number | Wait, Probe<unknown>] | [Probe<boolean>, (number | undefined)?]
): Promise<unknown> {
  if (args.length !== 3) {
    const [holds, timeoutMs = TIMEOUT_MS_DEFAULT] = args;
    return until(String(holds), { timeoutMs, pollMs: 2 }, holds);
  }
  const [what, wait, probe] = args;
  const { timeoutMs, pollMs, signal, explain }: Wait =
    typeof wait === 'number' ? { timeoutMs: wait } : wait;
  const deadlineMs = performance.now() + timeoutMs;
  for (let backoffMs = BACKOFF_MS_MIN; ; backoffMs *= 1.5) {
    const startMs = performance.now();
    const value = await probe();
    if (value !== undefined && value !== false) return value;
    if (startMs >= deadlineMs) {
      const state = explain?.();
      throw new WaitTimeout(`not within ${timeoutMs} ms: ${what}${state ? `: ${state}` : ''}`);
    }
    // Pause twice as long as the probe took: most probes start processes, which take CPU time from the agents.
    // This extra pause ends at the deadline, so it gives the condition no more time.
    const nowMs = performance.now();
    const restMs = Math.min(2 * (nowMs - startMs), SLOW_PROBE_PAUSE_MS_MAX, deadlineMs - nowMs);
    backoffMs = Math.max(Math.min(backoffMs, BACKOFF_MS_MAX), restMs);
    await (pollMs === 0 ? nextTurn() : delay(pollMs ?? backoffMs));
    signal?.throwIfAborted();
  }
}
