/** Backs up a replica on the node that has its data. */
import { execFile } from 'node:child_process';
import { open, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { AgentParts } from '../../../agent/swarm/node-feature.js';
import { errorMessage } from '../../../base/error.js';
import { withTimeLimit } from '../../../base/io/abort-with.js';
import type { Success } from '../../../model/backup/state.js';
import { checkDataCopy, describeWait } from '../../../model/data-identity.js';
import { Marks } from '../../volumes/storage/marks.js';
import { openEngineStore, openHostStore, type StoredVolume } from '../../volumes/storage/stores.js';
import { copyVolumes, type VolumeCopy } from '../copy/index.js';
import { findPauseLimit } from '../copy/pause-limit.js';
import { Repository } from '../restic/repository.js';
import { DUMP_FILE, type ReplicaSource } from '../wire/manifest.js';
import type { ReplicaRequest } from '../wire/requests.js';
import { keepCopiedPaths, reportDump } from './dump-report.js';
import { withScratch } from './scratch.js';
import { runInTask } from './task-command.js';

const DUMP_HOURS_MAX = 4;
/** Free-space reserve: 10 % of the disk, capped at 2 GiB. */
const RESERVE_BYTES_MAX = 2 ** 31;
const SPACE_CHECK_BYTES = 4 << 20;

type Sources = readonly ReplicaSource[];

export async function saveReplica(
  agent: AgentParts,
  request: ReplicaRequest,
  signal: AbortSignal,
): Promise<Success> {
  const { dataDir, hostname } = agent.config;
  const { item, replica, dump } = request;
  const volumes = await listVolumes(agent, replica);
  const sources = replica.sources.map((one) => ({
    ...one,
    labels: volumes.get(one.source)?.labels,
  }));
  const { nodeId } = agent.node.requireActive().identity;
  const save = (
    content: Pick<Success, 'method' | 'atMs' | 'bytes'>,
    saved: Sources,
    root: string,
    until: AbortSignal,
  ) =>
    new Repository(agent, request.access, until).save(request, { item, ...content }, root, {
      schema: saved.some(({ paths }) => paths) ? 2 : 1,
      hostname,
      nodeId,
      replica: { ...replica, sources: saved },
    });
  if (dump === undefined) {
    const whole = sources.map(({ paths: _, ...source }) => source);
    return withCopy(agent, request, whole, signal, (copy) =>
      save(
        { method: 'files', atMs: Math.floor(copy.takenAtMs), bytes: copy.bytes },
        whole,
        copy.root,
        copy.signal,
      ),
    );
  }
  // The dump is spooled, so a failed one never reaches the repository, and a slow upload holds no database lock.
  return withScratch(dataDir, 'disk', async (directory) => {
    const atMs = Date.now();
    const bytes = await spoolDump(agent, dump, directory, signal);
    const saveDump = async (root: string, filesBytes: number, until: AbortSignal) => {
      const saved = await keepCopiedPaths(root, sources);
      const located = saved.map((one) => ({
        ...one,
        path: one.source.startsWith('/') ? one.source : volumes.get(one.source)?.folder,
      }));
      const report = await reportDump(bytes, located, until);
      const content = { method: 'dump', atMs, bytes: bytes + filesBytes } as const;
      return { ...(await save(content, saved, root, until)), dump: report };
    };
    const copied = sources.filter(({ isCopied, paths }) => isCopied || paths);
    if (copied.length === 0) return saveDump(directory, 0, signal);
    // The files are copied after the dump, so they include the newest uploads to which it refers.
    return withCopy(agent, request, copied, signal, async (copy) => {
      // The copy may be on another filesystem.
      await promisify(execFile)('mv', ['--', join(directory, DUMP_FILE), copy.root], {
        signal: copy.signal,
      });
      return saveDump(copy.root, copy.bytes, copy.signal);
    });
  });
}

async function withCopy(
  agent: AgentParts,
  request: ReplicaRequest,
  sources: Sources,
  signal: AbortSignal,
  save: (copy: VolumeCopy) => Promise<Success>,
): Promise<Success> {
  const { dataDir } = agent.config;
  const { item, replica } = request;
  const volumes = await listVolumes(agent, replica);
  const locateAll = (known: typeof volumes) =>
    Promise.all(
      sources.map(async ({ name, source, paths }) => ({
        name,
        only: paths,
        path: await locate(request, source, known.get(source)),
      })),
    );
  const located = await locateAll(volumes);
  const pauseMsMax = await findPauseLimit(agent, located);
  const copy = await copyVolumes({ dataDir, key: item, sources: located, pauseMsMax, signal });
  try {
    // The volume of a stopped service may have been pruned or replaced during the copy.
    await locateAll(await listVolumes(agent, replica));
    const saved = await save({ ...copy, signal: AbortSignal.any([signal, copy.signal]) });
    return { ...saved, pauseMs: copy.pauseMs };
  } finally {
    await copy.release();
  }
}

async function listVolumes(
  { config, engine }: AgentParts,
  { runtime, sources }: ReplicaRequest['replica'],
) {
  const store =
    runtime === 'host'
      ? openHostStore(join(config.dataDir, 'host'))
      : engine && openEngineStore(engine);
  const volumes = sources.every(({ source }) => source.startsWith('/')) ? [] : await store?.list();
  return new Map(volumes?.map((volume) => [volume.name, volume]));
}

/** Refuses data on which the replica would not start, so that an emptied or outdated volume never becomes a good backup. */
async function locate(
  { claims }: ReplicaRequest,
  source: string,
  volume: StoredVolume | undefined,
) {
  if (source.startsWith('/')) return source;
  const remedy = "restore the data, or give up its pin with 'shoal volume release'";
  if (volume === undefined) throw new Error(`volume ${source} does not exist: ${remedy}`);
  if (volume.isForeign)
    throw new Error(
      `volume ${source} has a driver or mount options, so its files cannot be copied: set the label shoal.backup.dump or shoal.backup.exclude`,
    );
  const claim = claims.find(({ name }) => name === source);
  const wait = claim && checkDataCopy(claim, await new Marks().read(volume));
  if (wait !== undefined) throw new Error(`${describeWait(wait)}: ${remedy}`);
  return volume.folder;
}

async function spoolDump(
  agent: AgentParts,
  dump: NonNullable<ReplicaRequest['dump']>,
  directory: string,
  signal: AbortSignal,
): Promise<number> {
  const file = await open(join(directory, DUMP_FILE), 'wx', 0o600);
  let bytes = 0;
  let nextCheckBytes = SPACE_CHECK_BYTES;
  const output = async (chunk: Buffer) => {
    await file.appendFile(chunk);
    bytes += chunk.length;
    if (bytes < nextCheckBytes) return;
    nextCheckBytes = bytes + SPACE_CHECK_BYTES;
    const { bavail, blocks, bsize } = await statfs(directory);
    if (bavail * bsize < Math.min(RESERVE_BYTES_MAX, (blocks * bsize) / 10))
      throw new Error(`it does not fit on the disk of ${agent.config.dataDir}: free some space`);
  };
  try {
    await withTimeLimit(DUMP_HOURS_MAX * 3_600_000, [signal], (limited) =>
      runInTask(agent, { ...dump, output }, limited),
    );
    if (bytes === 0)
      throw new Error('it is empty: shoal.backup.dump must write to standard output');
    return bytes;
  } catch (error) {
    const isLate = (error as Error).name === 'TimeoutError';
    throw new Error(
      `the dump failed: ${isLate ? `it took more than ${DUMP_HOURS_MAX} hours` : errorMessage(error)}`,
    );
  } finally {
    await file.close();
  }
}
