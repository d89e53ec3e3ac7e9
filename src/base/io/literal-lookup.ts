/** Avoids the DNS lookup that `node:dgram` does even for literals. */
export function literalLookup(family: 4 | 6) {
  return (
    host: string,
    _options: unknown,
    done: (error: null, address: string, family: number) => void,
  ): void => done(null, host, family);
}
