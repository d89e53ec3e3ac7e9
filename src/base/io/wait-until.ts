/**
 * Resolves to true once `isDone` holds, which is checked at once and at each event, and to false at the limit.
 *
 * @param on Adds a listener, and returns what removes it.
 * @param limit Milliseconds, or a signal.
 */
export function waitUntil(
  isDone: () => boolean,
  on: (listener: () => void) => () => void,
  limit: number | AbortSignal,
): Promise<boolean> {
  const signal = typeof limit === 'number' ? undefined : limit;
  if (isDone()) return Promise.resolve(true);
  if (signal?.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const settle = (result: boolean) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', giveUp);
      stop();
      resolve(result);
    };
    const giveUp = () => settle(false);
    const timer = typeof limit === 'number' ? setTimeout(giveUp, Math.max(0, limit)) : undefined;
    signal?.addEventListener('abort', giveUp);
    const stop = on(() => isDone() && settle(true));
  });
}
