/** `power-cut-check.js DIR`: opens a copy of a manager's data and sends the result to the parent process. */
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.ts';
import { openVault } from '../../src/control/index.ts';
import { openRaftStorage } from '../../src/control/raft/index.ts';
import { inspectSnapshot } from '../../src/control/store/index.ts';

export type OpenResult =
  | { readonly lastIndex: number; readonly entries: number; readonly ms: number }
  | { readonly error: string };

async function open(copy: string): Promise<OpenResult> {
  const startMs = performance.now();
  const keys = await openVault(copy);
  const storage = await openRaftStorage({ dir: join(copy, 'control'), keys, log: silentLogger });
  const { restart } = storage;
  const reader = await storage.openSnapshot();
  if (reader !== undefined) {
    inspectSnapshot(await reader.read(0, reader.sizeBytes));
    await reader.close();
  }
  const lastIndex = restart.entries.at(-1)?.index ?? restart.snapshot.index;
  await storage.close();
  return { lastIndex, entries: restart.entries.length, ms: performance.now() - startMs };
}

open(process.argv[2] ?? '').then(
  (result) => process.send?.(result),
  (error: NodeJS.ErrnoException) =>
    process.send?.({ error: `${error.code ?? error.name}: ${error.message}` }),
);
