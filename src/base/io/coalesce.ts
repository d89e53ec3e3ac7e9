/**
 * Returns a function that requests a background run of `pass`. Runs never overlap, and never start synchronously. All
 * requests that arrive before a run starts share it, so at most one run is queued behind the current one. A failed run
 * does not affect later ones.
 *
 * A request resolves when its run has ended, so `pass` may request another run but must not await it.
 *
 * @param onError Handles the error of a run. Without it, the requests of that run reject.
 */
export function coalesce(
  pass: () => Promise<void>,
  onError?: (error: unknown) => void,
): () => Promise<void> {
  let last = Promise.resolve();
  let isQueued = false;
  const start = () => {
    isQueued = false;
    return pass();
  };
  return () => {
    if (!isQueued) last = last.then(start, start).catch(onError);
    isQueued = true;
    return last;
  };
}
