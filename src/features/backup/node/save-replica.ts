/** Backs up a replica on the node that has its data. */

import { join } from 'node:path';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { Success } from '../../../model/backup/state.ts';
import { MountDisks } from '../../volumes/storage/mount-disks.ts';
import { openEngineStore, openHostStore, type StoredVolume } from '../../volumes/storage/stores.ts';
import { copyVolumes, type VolumeCopy } from '../copy/index.ts';
import { findPauseLimit } from '../copy/pause-limit.ts';
import type { Producer } from '../restic/pipe.ts';
import { Repository, type Tree } from '../restic/repository.ts';
import { DUMP_FILE, type Manifest, type ReplicaSource } from '../wire/manifest.ts';
import type { ReplicaRequest } from '../wire/requests.ts';
import { findBarriers } from './barriers.ts';
import { runDump } from './dump.ts';
import { keepCopiedPaths, reportDump } from './dump-report.ts';
import { InPlaceRead, type LiveSource } from './in-place.ts';
import { locateSource } from './locate-source.ts';
import { bindMounted, whileMounted } from './mounted-volumes.ts';
import { withScratch } from './scratch.ts';
import { surveySources } from './survey-sources.ts';
import { isListening } from './task-ports.ts';

type Sources = readonly ReplicaSource[];

/** A replica's files, ready for restic. */
interface Files {
  readonly copy: Omit<VolumeCopy, 'release' | 'files'>;
  /** All sources, with only the paths that exist. */
  readonly saved: Sources;
  readonly tree: Tree;
  /** Call it after the upload. */
  conclude(): Promise<Pick<Success, 'bytes' | 'pauseMs'> & Pick<Manifest, 'changes'>>;
}

const isBesideDump = ({ isCopied, paths }: ReplicaSource) => Boolean(isCopied || paths);

export const saveReplica = (agent: AgentParts, request: ReplicaRequest, signal: AbortSignal) =>
  whileMounted(agent, request.replica.sources, () => saveMounted(agent, request, signal));

async function saveMounted(
  agent: AgentParts,
  request: ReplicaRequest,
  signal: AbortSignal,
): Promise<Success> {
  const { replica } = request;
  const volumes = await listVolumes(agent, replica);
  const sources = replica.sources.map((one) => ({
    ...one,
    labels: volumes.get(one.source)?.labels,
  }));
  const located = sources.map((one) => ({ ...one, path: findPath(one.source, volumes) }));
  const disks = new MountDisks(agent.config.dataDir);
  for (const { source, path, needsMount } of located) {
    if (needsMount || request.claims.some(({ name }) => name === source)) continue;
    await locateSource(agent.config, request.item, { source, volume: volumes.get(source) });
    // Best effort: a full disk must not keep the data from being saved.
    if (path) await disks.record(source, path).catch(() => {});
  }
  const filled = await surveySources(located, request.filled ?? []);
  // The manifest records this survey, not the earlier one.
  return { ...(await saveSources(agent, { ...request, filled }, sources, signal)), filled };
}

function findPath(source: string, volumes: ReadonlyMap<string, StoredVolume>) {
  const volume = volumes.get(source);
  return source.startsWith('/') ? source : (volume?.boundTo ?? volume?.folder);
}

function saveSources(
  agent: AgentParts,
  request: ReplicaRequest,
  sources: Sources,
  signal: AbortSignal,
): Promise<Success> {
  const { dump } = request;
  if (dump !== undefined) return streamDump(agent, request, dump, sources, signal);
  const whole = sources.map(({ paths: _, ...source }) => source);
  return saveFiles(agent, request, whole, signal);
}

/** A dump that fails may leave a data snapshot, but never gets the manifest that makes it a backup. */
async function streamDump(
  agent: AgentParts,
  request: ReplicaRequest,
  dump: NonNullable<ReplicaRequest['dump']>,
  sources: Sources,
  signal: AbortSignal,
): Promise<Success> {
  let bytes = 0;
  const produce: Producer = async (write, limited) => {
    bytes = await runDump(agent, dump, write, limited);
  };
  let details: Partial<Success> = {};
  const success = await new Repository(agent, request.access, signal).saveLive(
    request,
    { item: request.item, method: 'dump', atMs: Date.now(), bytes: 0 },
    { name: DUMP_FILE, produce },
    async ({ fileBytes }, addFiles) => {
      if (fileBytes !== bytes)
        throw new Error(
          `restic saved ${fileBytes} of the dump's ${bytes} bytes: repeat the backup`,
        );
      // The files are read after the dump, so they include the newest uploads to which it refers.
      return withFiles(agent, request, sources, signal, async ({ copy, saved, tree, conclude }) => {
        const isSplit = saved.some(isBesideDump);
        if (isSplit) await addFiles(tree, copy.signal);
        const files = await conclude();
        details = { ...files, dump: await describeDump(agent, request, bytes, saved, signal) };
        const manifest = describeManifest(agent, request, saved, details);
        return {
          bytes: bytes + files.bytes,
          manifest: { schema: isSplit ? 2 : 1, ...manifest } as const,
        };
      });
    },
  );
  return { ...details, ...success };
}

/** Saves all sources as one snapshot. */
function saveFiles(
  agent: AgentParts,
  request: ReplicaRequest,
  sources: Sources,
  signal: AbortSignal,
): Promise<Success> {
  return withFiles(agent, request, sources, signal, async ({ copy, saved, tree, conclude }) => {
    const content = {
      item: request.item,
      method: 'files',
      atMs: Math.floor(copy.takenAtMs),
      bytes: copy.bytes,
      ...(request.doubt && { doubt: request.doubt }),
    } as const;
    let details: Partial<Success> = {};
    const repository = new Repository(agent, request.access, copy.signal);
    const success = await repository.saveLive(request, content, tree, async () => {
      const files = await conclude();
      details = files;
      const manifest = describeManifest(agent, request, saved, details);
      return { bytes: files.bytes, manifest: { schema: 1, ...manifest } };
    });
    return { ...details, ...success };
  });
}

/** Copies the files that no dump replaces, and adds those that are read in place. */
async function withFiles<Result>(
  agent: AgentParts,
  request: ReplicaRequest,
  sources: Sources,
  signal: AbortSignal,
  save: (files: Files) => Promise<Result>,
): Promise<Result> {
  const { item } = request;
  const hasFiles = (source: ReplicaSource) => !request.dump || isBesideDump(source);
  const located = await locateAll(agent, request, sources.filter(hasFiles));
  const copied = located.filter(({ isInPlace }) => !isInPlace);
  const live = new Map(located.flatMap((one) => (one.isInPlace ? [[one.name, one.path]] : [])));
  return withCopy(agent, request, copied, signal, async (copy) => {
    const { root } = copy;
    // The volume of a stopped service may have been pruned or replaced during the copy.
    await locateAll(agent, request, copied);
    const saved = await keepCopiedPaths(root, sources, live);
    const inPlace = await locateAll(
      agent,
      request,
      saved.filter((one) => one.isInPlace && hasFiles(one)),
    );
    const read = inPlace.length > 0 ? new InPlaceRead(inPlace) : undefined;
    const conclude = async () => {
      const pause = located.length > 0 && { pauseMs: copy.pauseMs };
      if (read === undefined) return { bytes: copy.bytes, ...pause };
      const { bytes, changes } = await read.survey(copy.signal);
      await locateAll(agent, request, inPlace);
      const output = changes.examples.join(', ');
      if (changes.count > 0)
        agent.log.warn({ item, count: changes.count, output }, 'files changed during a backup');
      return { bytes: copy.bytes + bytes, changes, ...pause };
    };
    return save({ copy, saved, conclude, tree: (await read?.attach(root)) ?? { root } });
  });
}

const describeManifest = (
  { config, node }: AgentParts,
  { replica, filled, dump: command }: ReplicaRequest,
  sources: Sources,
  { changes, dump }: Partial<Success>,
) => ({
  hostname: config.hostname,
  nodeId: node.requireActive().identity.nodeId,
  replica: { ...replica, sources },
  changes,
  dump,
  filled,
  isServer: command?.taskId ? isListening({ node }, command.taskId) : undefined,
});

async function describeDump(
  agent: AgentParts,
  { replica }: ReplicaRequest,
  bytes: number,
  sources: Sources,
  signal: AbortSignal,
) {
  const volumes = await listVolumes(agent, replica);
  const located = sources.map((one) => ({ ...one, path: findPath(one.source, volumes) }));
  return reportDump(bytes, located, signal);
}

/** Without sources, the copy is an empty directory, and nothing is paused. */
async function withCopy<Result>(
  agent: AgentParts,
  { item: key, token }: ReplicaRequest,
  located: readonly LiveSource[],
  signal: AbortSignal,
  save: (copy: Files['copy']) => Promise<Result>,
): Promise<Result> {
  const { dataDir } = agent.config;
  if (located.length === 0)
    return withScratch(dataDir, 'disk', (root) =>
      save({ root, signal, takenAtMs: Date.now(), pauseMs: 0, bytes: 0 }),
    );
  const sources = located.map(({ name, path, paths }) => ({ name, path, only: paths }));
  const pauseMsMax = await findPauseLimit(agent, located);
  const barriers = token === undefined ? undefined : await findBarriers(token, signal);
  const meet = barriers?.meet.bind(barriers);
  const copy = await copyVolumes({ dataDir, key, sources, pauseMsMax, meet, signal });
  try {
    return await save({ ...copy, signal: AbortSignal.any([signal, copy.signal]) });
  } finally {
    await copy.release();
  }
}

async function locateAll(
  agent: AgentParts,
  request: ReplicaRequest,
  sources: Sources,
): Promise<LiveSource[]> {
  const volumes = await listVolumes(agent, { ...request.replica, sources });
  return Promise.all(
    sources.map(async (one) => ({
      ...one,
      path: await locate(agent, request, one.source, volumes.get(one.source)),
    })),
  );
}

async function listVolumes(
  { config, engine }: AgentParts,
  { runtime, sources }: ReplicaRequest['replica'],
) {
  const store =
    runtime === 'host'
      ? openHostStore(join(config.dataDir, 'host'))
      : engine && bindMounted(openEngineStore(engine));
  const volumes = sources.every(({ source }) => source.startsWith('/')) ? [] : await store?.list();
  return new Map(volumes?.map((volume) => [volume.name, volume]));
}

/** Refuses data on which the replica would not start, so that an emptied or outdated volume never becomes a good backup. */
async function locate(
  { config }: AgentParts,
  { item, claims }: ReplicaRequest,
  source: string,
  volume: StoredVolume | undefined,
): Promise<string> {
  if (volume?.isForeign && volume.boundTo === undefined)
    throw new Error(
      `volume ${source} has a driver or mount options, so its files cannot be copied: set the label shoal.backup.dump or shoal.backup.exclude`,
    );
  const claim = volume?.boundTo ? undefined : claims.find(({ name }) => name === source);
  const path = await locateSource(config, item, { source, volume, claim });
  if (path !== undefined) return path;
  throw new Error(
    `volume ${source} does not exist: restore the data, or give up its pin with 'shoal volume release'`,
  );
}
