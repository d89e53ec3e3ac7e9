import { attempt } from '../../base/attempt.ts';
import { splitWords } from '../compose/words.ts';

// Bash splits its words at `=` and `:`, keeps their quotes, and inserts a candidate as it is. So its script passes the whole
// line, and gets text that is quoted for the cursor's position.

/** This stands for the cursor, so that the last word is found even if it is empty. */
const CURSOR = '\0';

interface BashLine {
  /** The words after the command's name, without quotes. The last one ends at the cursor. */
  readonly words: readonly string[];
  /** Returns the text that bash must insert for a whole word. */
  readonly insertion: (word: string) => string;
}

const QUOTINGS: readonly (readonly [string, (text: string) => string])[] = [
  ['', (text) => text.replace(/[^\w@%+=:,./\u0080-\uffff-]/g, '\\$&')],
  ["'", (text) => text.replaceAll("'", "'\\''")],
  ['"', (text) => text.replace(/[$`"\\]/g, '\\$&').replaceAll('!', '"\\!"')],
];

/** @param line Ends at the cursor. @param replaced Is the end of the line that bash will replace. */
export function readBashLine(line: string, replaced: string): BashLine | undefined {
  for (const [quote, quoteText] of QUOTINGS) {
    const words = splitToCursor(line, quote);
    const kept = splitToCursor(line.slice(0, line.length - replaced.length), quote)?.at(-1);
    if (words !== undefined && kept !== undefined)
      return { words: words.slice(1), insertion: (word) => quoteText(word.slice(kept.length)) };
  }
  return undefined;
}

/** Returns `undefined` unless `quote` closes the line's open quote. */
function splitToCursor(line: string, quote: string): readonly string[] | undefined {
  const words = attempt(() => splitWords(line + CURSOR + quote, ''));
  return words?.at(-1)?.endsWith(CURSOR) ? words.map((one) => one.replace(CURSOR, '')) : undefined;
}
