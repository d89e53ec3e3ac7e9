/** Returns a function whose calls lead to one call of `run` through `defer`: by default directly after the synchronous run. */
export function oncePerTick(run: () => void, defer: (run: () => void) => unknown = queueMicrotask) {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    defer(() => {
      isDue = false;
      run();
    });
  };
}
