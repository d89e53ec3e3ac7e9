/** Keeps the node's files as they were before their conversion. */
import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomically } from '../base/io/atomic-file.ts';

export const ORIGINALS_DIR = 'before-migration';
/** The copy of the assignments has environments and old keys, so it does not stay for ever. */
const KEPT_MS = 30 * 24 * 3_600_000;

/** The first copy stays, because a step that is repeated after a crash may find the file changed. */
export function keepOriginal(dataDir: string, name: string): void {
  const [path, copy] = [join(dataDir, name), join(dataDir, ORIGINALS_DIR, name)];
  if (!existsSync(path) || existsSync(copy)) return;
  mkdirSync(join(dataDir, ORIGINALS_DIR), { recursive: true, mode: 0o700 });
  writeFileAtomically(copy, readFileSync(path));
}

export function expireOriginals(dataDir: string, nowMs: number): void {
  const path = join(dataDir, ORIGINALS_DIR);
  const changedMs = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? nowMs;
  if (nowMs - changedMs > KEPT_MS) rmSync(path, { recursive: true });
}
