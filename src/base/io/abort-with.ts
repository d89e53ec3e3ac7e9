import { setMaxListeners } from 'node:events';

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
