/**
 * Older releases send only a sentence where this one sends a code or a field. These functions recover the facts. The
 * phrases are those of the released programs, so they stay as they are when this release changes its wording.
 */
import { readSentence } from '../base/sentence.ts';

/** Release 0.5 names the program that has a published port only in the message. Returns `''` if it was not found. */
export function readOlderPortHolder(message: string): string | undefined {
  if (message.includes('by another program')) return '';
  return /by process \d+ \(([^()]*)\)/.exec(message)?.[1];
}

/** The error of a readiness timeout as release 0.8 wrote it. Its logs replay with these words, so they must not change. */
const OLDER_TIMEOUT_TEXT = 'not ready after {seconds} s: {lack}; it listens on {ports}: {remedy}';

export const isOlderTimeoutText = (text: string): boolean =>
  readSentence(OLDER_TIMEOUT_TEXT, text) !== undefined;
