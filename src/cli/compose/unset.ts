/**
 * An unset variable is an error only if its value would be deployed, which is not known until the files are merged and
 * the profiles applied. So interpolation leaves a placeholder with the variable's name. It travels with the text
 * through env files, `extends` and overrides, and `assertAllSet` looks for it in the result.
 */
import { listSome } from '../../base/list-some.ts';
import { specError } from '../error.ts';

/** Unicode reserves these noncharacters for a program's internal use. */
const PLACEHOLDER = /\uFDD0(\w+)\uFDD1/g;
const NAMES_SHOWN_MAX = 200;

export const placeholderOf = (name: string): string => `\uFDD0${name}\uFDD1`;

/** Turns each placeholder back into a reference to its variable. */
export const restoreReferences = (text: string): string =>
  text.replaceAll(PLACEHOLDER, (_all, name: string) => `\${${name}}`);

/** Yields each unset variable in the keys and values of a tree, with its path. */
function* listUnset(tree: unknown, where: string): Generator<[name: string, where: string]> {
  if (typeof tree === 'string')
    for (const [, name = ''] of tree.matchAll(PLACEHOLDER)) yield [name, where];
  else if (Array.isArray(tree))
    for (const [at, one] of tree.entries()) yield* listUnset(one, `${where}[${at}]`);
  else if (typeof tree === 'object' && tree !== null)
    for (const [key, one] of Object.entries(tree)) {
      yield* listUnset(key, where);
      yield* listUnset(one, where === '' ? key : `${where}.${key}`);
    }
}

export const hasUnset = (tree: unknown): boolean => !listUnset(tree, '').next().done;

/**
 * @param where Path of `tree` in the file.
 * @param adviseOn Says how to set a variable.
 * @throws CliError CLI_SPEC with all unset variables in the tree, and the path of the first.
 */
export function assertAllSet(
  tree: unknown,
  where: string,
  adviseOn: (name: string) => string = () => 'set it in the environment or in .env',
): void {
  const paths = new Map<string, string>();
  for (const [name, path] of listUnset(tree, where)) paths.getOrInsert(name, path);
  const [first, ...others] = paths.keys();
  if (first === undefined) return;
  const more =
    others.length === 0
      ? ''
      : `, nor ${others.length > 1 ? 'are' : 'is'} ${listSome(others, NAMES_SHOWN_MAX)}`;
  throw specError(
    restoreReferences(paths.get(first) ?? where),
    `variable ${first} is not set${more}: ${adviseOn(first)}; write \${${first}:-} if it may be empty, or $$${first} for a shell's variable or a literal $`,
  );
}
