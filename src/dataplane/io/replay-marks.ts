import { createHash } from 'node:crypto';
import type { EncryptionKey, ReplayMark, ReplayWindow } from '../core/encryption.ts';

const FINGERPRINT_BYTES = 12;

/** A receive key with its replay window, which may be in the addon. */
export interface WindowedKey {
  readonly key: EncryptionKey;
  readonly window: Pick<ReplayWindow, 'newest' | 'refuseUpTo'>;
}

const fingerprints = new WeakMap<EncryptionKey, string>();

/** Keys that have accepted nothing have no mark. */
export function readReplayMarks(keys: readonly WindowedKey[]): ReplayMark[] {
  return keys.flatMap(({ key, window: { newest } }) =>
    newest === undefined ? [] : { key: fingerprint(key), counter: newest.toString() },
  );
}

/** Marks of other keys are ignored. */
export function applyReplayMarks(keys: readonly WindowedKey[], marks: readonly ReplayMark[]): void {
  const counters = new Map(marks.map(({ key, counter }) => [key, counter]));
  for (const { key, window } of keys) {
    const counter = counters.get(fingerprint(key));
    if (counter !== undefined) window.refuseUpTo(BigInt(counter));
  }
}

function fingerprint(key: EncryptionKey): string {
  return fingerprints.getOrInsertComputed(key, () => {
    const hash = createHash('sha256').update('shoal replay mark\0').update(key.secret).digest();
    return hash.toString('base64url', 0, FINGERPRINT_BYTES);
  });
}
