/** Refuses a key that a list such as `environment: [A=1, A=2]` sets twice. `YamlTree` does the same for mappings. */
import { splitPair } from '../../base/split-pair.ts';
import { specError } from '../error.ts';
import { entriesOf, MAPPINGS } from './merge.ts';
import { restoreReferences } from './unset.ts';

/** Checks one file before it is merged. An entry that is repeated exactly loses nothing, and passes. */
export function assertNoRepeats(tree: unknown, where = ''): void {
  if (Array.isArray(tree))
    for (const [at, one] of tree.entries()) assertNoRepeats(one, `${where}[${at}]`);
  for (const [key, value] of entriesOf(tree)) {
    // Directly below a section, the key is a name.
    if (key.startsWith('x-') && (where === '' || where.includes('.'))) continue;
    const path = where === '' ? key : `${where}.${key}`;
    if (MAPPINGS.has(key) && Array.isArray(value)) assertOneValueEach(value, path);
    else assertNoRepeats(value, path);
  }
}

function assertOneValueEach(list: readonly unknown[], where: string): void {
  const entries = new Map<string, string>();
  for (const [at, entry] of list.entries()) {
    if (typeof entry !== 'string') continue;
    const [name] = splitPair(entry, null);
    if (entries.getOrInsert(name, entry) !== entry)
      throw specError(
        `${where}[${at}]`,
        `${restoreReferences(name)} is set twice, with different values: remove one of them`,
      );
  }
}
