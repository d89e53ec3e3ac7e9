import { setMaxListeners } from 'node:events';

/** Declared with `using`, it aborts whatever work is left when the enclosing block ends. */
export class ScopedAbortController extends AbortController implements Disposable {
  [Symbol.dispose](): void {
    this.abort();
  }
}

/**
 * Aborts `own` when one of the signals aborts. The caller aborts it when its work ends, which removes the listeners.
 * `AbortSignal.any` would leave a reference in a long-lived signal for each call.
 */
export function abortWith(own: AbortController, ...signals: readonly AbortSignal[]): AbortSignal {
  for (const signal of signals) {
    if (signal.aborted) own.abort(signal.reason);
    if (own.signal.aborted) break;
    const abort = () => own.abort(signal.reason);
    setMaxListeners(0, signal);
    signal.addEventListener('abort', abort);
    own.signal.addEventListener('abort', () => signal.removeEventListener('abort', abort));
  }
  return own.signal;
}

/** Calls `listener` when the signal aborts, or at once if it has. */
export function onAbort(signal: AbortSignal, listener: () => void): void {
  if (signal.aborted) listener();
  else signal.addEventListener('abort', listener, { once: true });
}

/** Gives `work` a signal that aborts with one of `signals`, or after `limitMs`. Nothing is retained once it has ended. */
export async function withTimeLimit<Result>(
  limitMs: number,
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const own = new AbortController();
  const abort = () => own.abort(signals.find(({ aborted }) => aborted)?.reason);
  const expire = () =>
    own.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError'));
  const timer = setTimeout(expire, limitMs).unref();
  for (const signal of signals) {
    if (signal.aborted) abort();
    setMaxListeners(0, signal);
    signal.addEventListener('abort', abort);
  }
  try {
    return await work(own.signal);
  } finally {
    clearTimeout(timer);
    for (const signal of signals) signal.removeEventListener('abort', abort);
  }
}
