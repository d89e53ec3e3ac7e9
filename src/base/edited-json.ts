import { errorMessage } from './error.ts';
import { decodeText } from './text-encoding.ts';

/** Each alternative also matches if it is not closed, which keeps the scan linear. */
const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"?|(?:\/\/|#)[^\n]*|\/\*(?:[^*]|\*(?!\/))*(?:\*\/)?/g;
const STRING_OR_TRAILING_COMMA = /"(?:[^"\\]|\\.)*"?|,(?=\s*[\]}])/g;

/** Keeps all positions, for error messages. */
const blankUnlessString = (token: string): string =>
  token.startsWith('"') ? token : token.replace(/[^\n]/g, ' ');

/** Parses JSON that a person has edited: allows a byte order mark, comments and trailing commas. An empty file gives `undefined`. */
export function parseEditedJson(
  bytes: Uint8Array,
): { readonly value: unknown } | { readonly error: string; readonly line?: number } {
  const decoded = decodeText(bytes);
  if ('error' in decoded) return decoded;
  const text = decoded.text
    .replace(/\r\n?/g, '\n')
    .replace(STRING_OR_COMMENT, blankUnlessString)
    .replace(STRING_OR_TRAILING_COMMA, blankUnlessString);
  try {
    return { value: text.trim() === '' ? undefined : JSON.parse(text) };
  } catch (cause) {
    // V8 reports either a position or an excerpt, and only in its message.
    const [error = '', position] = errorMessage(cause)
      .replace(/\s+/g, ' ')
      .split(/ at position (\d+)/);
    return { error, ...(position && { line: text.slice(0, Number(position)).split('\n').length }) };
  }
}
