import { specError } from '../error.ts';

/** Unquoted text, an escaped character, text in single quotes, or text in double quotes. */
const PART = /([^ \t\r\n'"\\]+)|\\(.)|'([^']*)'|"((?:[^"\\]|\\.)*)"/sy;
const SPACES_AND_COMMENTS = /(?:[ \t\r\n]|#[^\n]*)*/y;

/**
 * Splits a command into arguments as the docker CLI does. Unlike in a POSIX shell, a backslash inside double quotes
 * escapes every character.
 *
 * @throws CliError CLI_SPEC
 */
export function splitWords(text: string, where: string): readonly string[] {
  const words: string[] = [];
  let offset = 0;
  const take = (pattern: RegExp) => {
    pattern.lastIndex = offset;
    const found = pattern.exec(text);
    offset += found?.[0].length ?? 0;
    return found;
  };
  for (take(SPACES_AND_COMMENTS); offset < text.length; take(SPACES_AND_COMMENTS)) {
    const start = offset;
    let word = '';
    for (let part = take(PART); part !== null; part = take(PART))
      word += part[1] ?? part[2] ?? part[3] ?? part[4]?.replaceAll(/\\(.)/gs, '$1');
    if (offset === start) {
      const cause = text[offset] === '\\' ? 'backslash at the end of' : 'unbalanced quotes in';
      throw specError(where, `${cause} '${text}'`);
    }
    words.push(word);
  }
  return words;
}
