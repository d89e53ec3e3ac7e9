/** Returns a function whose calls within one synchronous run lead to one call of `run`, directly after it. */
export function oncePerTick(run: () => void): () => void {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    queueMicrotask(() => {
      isDue = false;
      run();
    });
  };
}
