/** Returns `a, b or c`. */
export const listChoices = (words: readonly string[]) =>
  `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`;

/** Returns `a, b and 3 more`, with at most `max` of the words. */
export function listSome(words: readonly string[], max: number): string {
  const more = words.length > max ? ` and ${words.length - max} more` : '';
  return words.slice(0, max).join(', ') + more;
}
