/**
 * Caches the JSON of immutable objects. A waiting CLI polls the same tasks five times a second, and most of
 * them have not changed.
 */
export function cacheJson<T extends object>(toJson: (object: T) => unknown) {
  const entries = new WeakMap<T, { readonly text: string; readonly from: readonly unknown[] }>();
  /** @param from Other objects that the JSON depends on; a different one invalidates the entry. */
  return (object: T, from: readonly unknown[] = []): string => {
    const entry = entries.get(object);
    if (entry?.from.length === from.length && entry.from.every((one, at) => one === from[at]))
      return entry.text;
    const text = JSON.stringify(toJson(object));
    entries.set(object, { text, from });
    return text;
  };
}

export const jsonList = (texts: readonly string[]) =>
  ({ kind: 'json-text', text: `[${texts.join(',')}]` }) as const;
