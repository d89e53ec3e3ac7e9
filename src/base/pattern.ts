import { RE2JS } from 're2js';

/** A user's regular expression. Matching takes time linear in the lengths of pattern and subject. */
export interface Pattern {
  test(subject: string): boolean;
}

/** Results kept for each pattern: the scheduler asks about the same names in every pass. */
const RESULTS_MAX = 4_096;

/** JavaScript's `\s` and `\S`, as the content of a character class. Those of RE2 know only ASCII. */
const SPACE = String.raw`\t-\r \xa0\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}`;
const NOT_SPACE = String.raw`\x00-\x08\x0e-\x1f!-\x9f\xa1-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}\x{202a}-\x{202e}\x{2030}-\x{205e}\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}`;
const ANY = String.raw`\x00-\x{10ffff}`;

/** Tokens that mean something else in RE2, outside and inside a character class. */
const OUTSIDE_CLASS: ReadonlyMap<string, string> = new Map([
  ['.', String.raw`[^\n\r\x{2028}\x{2029}]`],
  ['\\s', `[${SPACE}]`],
  ['\\S', `[${NOT_SPACE}]`],
  ['[]', `[^${ANY}]`],
  ['[^]', `[${ANY}]`],
]);
const INSIDE_CLASS: ReadonlyMap<string, string> = new Map([
  ['[', '\\['],
  ['\\b', '\\x08'],
  ['\\s', SPACE],
  ['\\S', NOT_SPACE],
]);

/** A surrogate pair, another escape, or one character. */
const CHARACTER = /\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\u\w{4}|\\c.|\\.|./sy;
const CLASS_START = /\[\^?\]?/y;

/**
 * Compiles a pattern with the syntax and meaning of JavaScript's flag `u`, which stored constraints rely on. Only
 * RE2 executes it, because JavaScript's own engine backtracks.
 *
 * @returns `undefined` if it is invalid, or has back references or lookarounds.
 */
export function compilePattern(source: string, ignoreCase: boolean): Pattern | undefined {
  const compiled = compile(source, ignoreCase);
  if (compiled === undefined) return undefined;
  const results = new Map<string, boolean>();
  return {
    test(subject) {
      const known = results.get(subject);
      if (known !== undefined) return known;
      if (results.size >= RESULTS_MAX) results.clear();
      const result = compiled.test(subject);
      results.set(subject, result);
      return result;
    },
  };
}

function toRe2(source: string): string {
  let result = '';
  let isInClass = false;
  for (let at = 0; at < source.length;) {
    const tokens: RegExp = !isInClass && source[at] === '[' ? CLASS_START : CHARACTER;
    tokens.lastIndex = at;
    const token: string = tokens.exec(source)?.[0] ?? '';
    at += token.length;
    result += (isInClass ? INSIDE_CLASS : OUTSIDE_CLASS).get(token) ?? translateEscape(token);
    if (tokens === CLASS_START) isInClass = !token.endsWith(']');
    else if (token === ']') isInClass = false;
  }
  return result;
}

function translateEscape(token: string): string {
  const hex = (codePoint = 0) => `\\x{${codePoint.toString(16)}}`;
  if (token.startsWith('\\u')) return hex((JSON.parse(`"${token}"`) as string).codePointAt(0));
  if (token.startsWith('\\c')) return hex(token.charCodeAt(2) % 32);
  // RE2 would read `\12` as an octal number.
  if (/^\\[1-9]/.test(token)) throw new SyntaxError('back reference');
  return token;
}

function compile(source: string, ignoreCase: boolean): RE2JS | undefined {
  try {
    // Checks only the syntax.
    RegExp(source, 'u');
    return RE2JS.compile(toRe2(source), ignoreCase ? RE2JS.CASE_INSENSITIVE : 0);
  } catch {
    return undefined;
  }
}

/** Like `compilePattern`. The function returns the first group of the first match, or the whole match without groups. */
export function compileExtractor(source: string) {
  const compiled = compile(source, false);
  if (compiled === undefined) return undefined;
  return (subject: string): string | undefined => {
    const matcher = compiled.matcher(subject);
    return matcher.find()
      ? (matcher.group(Math.min(1, matcher.groupCount())) ?? undefined)
      : undefined;
  };
}
