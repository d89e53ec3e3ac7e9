import type { OpenAlert } from '../../../model/alerts/state.ts';

export interface FiringAlert extends OpenAlert {
  readonly remedy: string;
  readonly evidence: readonly string[];
}

export interface Message {
  readonly firing: readonly FiringAlert[];
  readonly resolved: readonly OpenAlert[];
  readonly notice?: 'test' | 'restored' | 'resumed' | undefined;
}

export function toPublicAlert({ key, code, severity, object, summary, sinceMs, nodes }: OpenAlert) {
  return { key, code, severity, object, summary, sinceMs, nodes };
}

const encoder = new TextEncoder();

export const countBytes = (text: string) => encoder.encode(text).length;

/** Limits the size in UTF-8, without splitting a character. */
export function truncate(text: string, bytesMax: number): string {
  // A UTF-16 code unit takes at most three bytes, so most strings need no encoding.
  if (3 * text.length <= bytesMax || countBytes(text) <= bytesMax) return text;
  const { read } = encoder.encodeInto(text, new Uint8Array(bytesMax - countBytes('…')));
  return `${text.slice(0, read)}…`;
}
