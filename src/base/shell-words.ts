/** Returns `text` as one word of a POSIX shell, in quotes only if it needs them. */
export const quoteWord = (text: string): string =>
  /^[\w@%+:,./-]+$|^-[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/** Returns the line of a POSIX shell that runs `words`. */
export const quoteWords = (words: readonly string[]): string => words.map(quoteWord).join(' ');
