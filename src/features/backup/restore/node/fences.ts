/** A fence keeps tasks from starting on data that a restore is replacing. `switch.ts` raises and lifts it. */
import { existsSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncFolder, writeFileAtomic } from '../../../../base/io/durable-files.ts';
import { describeWait } from '../../../../model/data-identity.ts';
import { WAIT_CHARS_MAX } from '../../../../model/data-schemas.ts';
import { writeReason } from '../../../../model/task-reasons.ts';
import type { DataCheck } from '../../../../runtime/index.ts';
import { hashName, isBind, trimSlashes } from '../core/staging.ts';

export const locateFence = (dataDir: string, runtime: string, source: string) =>
  join(
    dataDir,
    'restore-fences',
    hashName(isBind(source) ? trimSlashes(source) : `${runtime} ${source}`),
  );

/** The fences in memory: the attempt that holds each, by the path that its file would have. */
export const heldFences = new Map<string, string>();

/** These fences outlast the agent. A successful switch removes them. */
export async function writeFences(paths: readonly string[], attempt: string): Promise<void> {
  for (const path of paths) {
    if (await mkdir(dirname(path), { recursive: true })) await syncFolder(dirname(dirname(path)));
    await writeFileAtomic(path, attempt);
  }
}

export async function removeFences(paths: readonly string[]): Promise<void> {
  const present = paths.filter((path) => existsSync(path));
  for (const path of present) await rm(path, { force: true });
  for (const folder of new Set(present.map((path) => dirname(path)))) await syncFolder(folder);
}

const isFenced = (path: string) => heldFences.has(path) || existsSync(path);

export function checkFences(
  { dataDir, hostname }: { readonly dataDir: string; readonly hostname: string },
  { use, phase }: DataCheck,
) {
  if (phase === 'adopt') return undefined;
  const fenced = [...use.writes, ...use.volumes.map(({ name }) => name)].find((source) =>
    isFenced(locateFence(dataDir, use.runtime, source)),
  );
  if (fenced === undefined) return undefined;
  const wait = { reason: 'restoring', volume: fenced.slice(0, WAIT_CHARS_MAX) } as const;
  const error = writeReason('dataRefused', { node: hostname, why: describeWait(wait) });
  return Promise.resolve({ data: { wait }, error });
}
