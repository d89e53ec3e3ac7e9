import { attempt } from './attempt.ts';

/** The caller puts the file's name before an error, which has the cause and the remedy. */
export type DecodedText = { readonly text: string } | { readonly error: string };

/** Decodes a text file that a person wrote. It must be UTF-8, and may have a byte order mark. */
export function decodeText(bytes: Uint8Array): DecodedText {
  const text = attempt(() => new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  if (text === undefined) return { error: 'not UTF-8 text: save it as UTF-8' };
  // UTF-16 without a mark is valid UTF-8, with a NUL beside each ASCII character.
  if (text.includes('\0'))
    return { error: 'not UTF-8 text (it has NUL bytes, as UTF-16 does): save it as UTF-8' };
  return { text };
}
