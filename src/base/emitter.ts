/** The listeners of one event. */
export class Emitter<Args extends unknown[] = []> {
  readonly #listeners = new Set<(...args: Args) => void>();

  /** May be passed on without its object. @returns Removes the listener. */
  readonly on = (listener: (...args: Args) => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** A listener that is added meanwhile gets only later events. */
  emit(...args: Args): void {
    for (const listener of [...this.#listeners])
      if (this.#listeners.has(listener)) listener(...args);
  }
}
