import { setTimeout as delay } from 'node:timers/promises';

/**
 * Polls a condition that costs little. The default timeout is longer than two rounds of anti-entropy (13 s each), which
 * deliver what gossip loses on a busy machine.
 *
 * @returns The time taken in milliseconds.
 * @throws After the timeout, with the source of the condition.
 */
export async function until(
  holds: () => boolean | Promise<boolean>,
  timeoutMs = 30_000,
): Promise<number> {
  const startMs = performance.now();
  while (!(await holds())) {
    if (performance.now() - startMs > timeoutMs)
      throw new Error(`not within ${timeoutMs} ms: ${holds}`);
    await delay(2);
  }
  return performance.now() - startMs;
}
