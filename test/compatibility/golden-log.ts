import { readFileSync } from 'node:fs';
import { brotliDecompressSync } from 'node:zlib';
import type { Command } from '../../src/control/store/core/command.ts';

/** Commands from an empty state on, with the results of the release that introduced their feature level. */
export interface GoldenLog {
  readonly steps: readonly { readonly command: Command; readonly result: string }[];
  /** Hash of the final snapshot, which includes the history and the texts of refusals. */
  readonly snapshot: string;
}

export function readLogs(level: number): GoldenLog[] {
  const bytes = readFileSync(`test/compatibility/level-${level}.json.br`);
  return JSON.parse(brotliDecompressSync(bytes).toString());
}

/** A log entry as releases up to 0.9 wrote it. */
export const encodeCommand = (dedupe: string, command: object): Uint8Array =>
  Buffer.from(`\x01${JSON.stringify([[dedupe, command]])}`);
