import { attempt } from './attempt.ts';

/** Text of a file that a person wrote, or the reason why it cannot be decoded. */
export type DecodedText =
  { readonly text: string } | { readonly error: string; readonly line?: number };

/**
 * Decodes UTF-8, and UTF-16 with a byte order mark or recognisable by its zero bytes. Other encodings are ambiguous: they
 * are refused, with the first line that is not UTF-8.
 */
export function decodeText(bytes: Uint8Array): DecodedText {
  const encoding = encodingOf(bytes);
  const text = decode(bytes, encoding);
  if (text !== undefined) return { text };
  if (encoding !== 'utf-8')
    return { error: `malformed ${encoding.toUpperCase()}: save it as UTF-8` };
  return { error: 'not UTF-8: save it in that encoding', line: firstMalformedLine(bytes) };
}

const decode = (bytes: Uint8Array, encoding: string) =>
  attempt(() => new TextDecoder(encoding, { fatal: true }).decode(bytes));

function encodingOf(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  const [first, second] = bytes;
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  if (first === 0xfe && second === 0xff) return 'utf-16be';
  // The file has no mark, but an ASCII character beside a zero byte does not occur in text of another encoding.
  if (first !== 0 && second === 0 && bytes.length > 1) return 'utf-16le';
  if (first === 0 && second !== 0 && bytes.length > 1) return 'utf-16be';
  return 'utf-8';
}

const NEWLINE = 10;

function firstMalformedLine(bytes: Uint8Array): number {
  for (let line = 1, start = 0; start < bytes.length; line += 1) {
    const end = bytes.indexOf(NEWLINE, start);
    if (decode(bytes.subarray(start, end < 0 ? bytes.length : end), 'utf-8') === undefined)
      return line;
    if (end < 0) break;
    start = end + 1;
  }
  return 1;
}
