import { compareNames } from '../../../base/compare-names.ts';
import { SEVERITIES, type Severity } from '../../../model/problem-codes.ts';
import type { Problem } from '../wire/overview.ts';

export { formatSpan } from '../../../base/duration.ts';

const NAMED_MAX = 4;

export const byName = (a: { name: string }, b: { name: string }) => compareNames(a.name, b.name);

/** Returns `a, b and c`, and counts the rest of a long list. */
export function listWords(words: readonly (string | number)[]): string {
  const sorted = [...new Set(words.map(String))].sort(compareNames);
  const parts =
    sorted.length > NAMED_MAX
      ? [...sorted.slice(0, NAMED_MAX - 1), `${sorted.length - NAMED_MAX + 1} more`]
      : sorted;
  return parts.length < 2 ? parts.join('') : `${parts.slice(0, -1).join(', ')} and ${parts.at(-1)}`;
}

export const listNodes = (nodes: readonly { readonly name: string }[]) =>
  listWords(nodes.map(({ name }) => name));

/** Says whether a shell takes the text as one word, and a command not as a flag. */
export const isPlainWord = (text: string) => /^\w[\w.-]{0,127}$/.test(text);

/** Returns the word for an object in a command that users paste. A host chooses its own name, which may be anything. */
export const shellName = ({ id, name }: { readonly id: string; readonly name: string }) =>
  isPlainWord(name) ? name : id;

export const counted = (count: number, noun: string) => `${count} ${noun}${count === 1 ? '' : 's'}`;

/** Returns words such as `2 failures` for each severity that occurs, the worst first. */
export const countProblems = (problems: readonly { readonly severity: Severity }[]): string[] =>
  SEVERITIES.flatMap((severity) => {
    const { length } = problems.filter((one) => one.severity === severity);
    return length === 0 ? [] : counted(length, severity);
  });

/** Every view shows these problems with their whole remedies, except those that `foldFleetRepeats` omits. */
export const isRootFailure = ({ severity, causedBy }: Problem): boolean =>
  severity === 'failure' && causedBy === undefined;
