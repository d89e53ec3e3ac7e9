interface Variant {
  /** The scalar's path, such as `.services.a.ports.0`. */
  readonly at: string;
  readonly emptied: unknown;
  /** The scalar is `undefined`, so JSON omits its key. */
  readonly removed: unknown;
}

/** Yields two copies of a tree for each of its scalars: one where it is an empty string, and one without it. */
export function* emptyEachScalar(tree: unknown, at = ''): Generator<Variant> {
  if (typeof tree !== 'object') return yield { at, emptied: '', removed: undefined };
  for (const [key, inner] of Object.entries(tree ?? {})) {
    const put = (value: unknown) =>
      Array.isArray(tree)
        ? tree.toSpliced(Number(key), 1, ...(value === undefined ? [] : [value]))
        : { ...tree, [key]: value };
    for (const one of emptyEachScalar(inner, `${at}.${key}`))
      yield { at: one.at, emptied: put(one.emptied), removed: put(one.removed) };
  }
}
