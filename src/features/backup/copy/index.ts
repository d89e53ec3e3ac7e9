/** Crash-consistent copies of live volumes. See docs/reference/backup-consistency.md. */
import { basename, join, resolve } from 'node:path';
import { assert } from '../../../base/assert.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import { reserveBytesOf } from '../../../model/disk-space.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import { IN_PLACE_REMEDY, PAUSE_MS_MAX } from './core/limits.ts';
import {
  type Barrier,
  type CopyOrder,
  type CopySource,
  type CopySummary,
  TREE_NAME,
} from './core/messages.ts';
import {
  createStaging,
  listEntries,
  locateEntry,
  removeIfEmpty,
  removeStaging,
} from './io/staging.ts';
import { Subprocess } from './io/subprocess.ts';

const SPACE_POLL_MS = 1_000;

export interface CopyRequest {
  readonly dataDir: string;
  /** The same key gives the same root. Only one copy of a key can exist at a time. */
  readonly key: string;
  /** All sources are copied at one point in time. */
  readonly sources: readonly CopySource[];
  readonly pauseMsMax?: number | undefined;
  /** Makes it a joint copy, which calls this at each barrier. It must share no writer with the other members. */
  readonly meet?: ((waitMsMax: number, signal: AbortSignal) => Promise<void>) | undefined;
  readonly signal: AbortSignal;
}

export interface VolumeCopy extends CopySummary {
  /** Contains each source under its name. */
  readonly root: string;
  /** Aborts if the disk fills up while the copy exists. The caller must then stop reading, and release it. */
  readonly signal: AbortSignal;
  /** Deletes the copy. */
  release(): Promise<void>;
}

/** Only joint copies overlap, because two others could share a writer and resume it for each other. */
const queue = new OperationQueue();
const setUps = new OperationQueue();
const entriesInUse = new Set<string>();

async function removeUnused(dataDir: string): Promise<void> {
  for (const entry of await listEntries(dataDir))
    if (!entriesInUse.has(entry)) await removeStaging(entry);
  await removeIfEmpty(dataDir);
}

/** Deletes the copies of earlier agents. */
export const removeStaleCopies = (dataDir: string) => queue.run(() => removeUnused(dataDir));

export const copyVolumes = (request: CopyRequest) =>
  queue.run(() => takeCopy(request), request.meet && request.key);

async function takeCopy(request: CopyRequest): Promise<VolumeCopy> {
  const { dataDir, key, pauseMsMax = PAUSE_MS_MAX, signal } = request;
  const sources = request.sources.map((source) => ({ ...source, path: resolve(source.path) }));
  const entry = locateEntry(dataDir, key);
  for (const { name } of sources) assert(name === basename(name), 'a name is one path component');
  assert(!entriesInUse.has(entry), 'the previous copy of this key was released');
  signal.throwIfAborted();
  await setUps.run(() => removeUnused(dataDir));
  entriesInUse.add(entry);
  const remove = () => removeStaging(entry).finally(() => entriesInUse.delete(entry));
  try {
    const staging = await setUps.run(() => createStaging(entry, sources));
    const order = {
      parentPid: process.pid,
      staging,
      sources,
      pauseMsMax,
      isJoint: Boolean(request.meet),
    };
    const summary = await runCopier(order, request);
    const space = watchSpace(staging);
    const release = () => {
      space.stop();
      return remove();
    };
    return { ...summary, root: join(staging, TREE_NAME), signal: space.signal, release };
  } catch (error) {
    // Best effort: the next copy removes what is left.
    await remove().catch(() => {});
    throw error;
  }
}

async function runCopier(order: CopyOrder, { meet, signal }: CopyRequest): Promise<CopySummary> {
  await using copier = new Subprocess<CopyOrder, Barrier | CopySummary>(
    'volume-copier.js',
    (status) => `the copying process ended with ${status}: check the host's free memory`,
  );
  for (;;) {
    const reply = await untilAborted(copier.ask(order), signal);
    if (!('waitMsMax' in reply)) return reply;
    await meet?.(reply.waitMsMax, signal);
  }
}

/** The tasks keep writing during an upload, and a reflink takes more space with each block that they overwrite. */
function watchSpace(staging: string) {
  const full = new AbortController();
  const timer = setInterval(async () => {
    const disk = await measureSpace(staging).catch(() => undefined);
    if (disk === undefined || disk.freeBytes >= reserveBytesOf(disk, 'copy') / 2) return;
    const message = `the disk of the temporary copy ${staging} is almost full: ${IN_PLACE_REMEDY}`;
    full.abort(new Error(message));
  }, SPACE_POLL_MS).unref();
  return { signal: full.signal, stop: () => clearInterval(timer) };
}
