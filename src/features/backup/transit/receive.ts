/** Takes a backup from an untrusted node. The node supplies the files; the id, the tags and the manifest are the manager's. */
import { sumOf } from '../../../base/collections.ts';
import type { Success } from '../../../model/backup/state.ts';
import { type Backup, type BackupHeader, formatTags } from '../core/catalog.ts';
import { ListingCensus } from '../core/listing-census.ts';
import { TreeCheck } from '../core/tree-check.ts';
import { DamageError } from '../restic/check.ts';
import { newBackupId } from '../restic/repository.ts';
import { listEntries, readAll, readListing } from '../restic/verify.ts';
import type { Manifest } from '../wire/manifest.ts';
import type { ReplicaRequest } from '../wire/requests.ts';
import { findBackup, Transit, type TransitParts } from './transit.ts';

type Order = Omit<ReplicaRequest, 'access'>;

const rejection = (cause: string) =>
  new Error(
    `the untrusted node's upload was rejected, because ${cause}: if this persists, inspect the node`,
  );

/**
 * @param previousId The item's last good backup.
 * @param save Has the node save the replica.
 */
export function receiveBackup(
  parts: TransitParts,
  order: Order,
  previousId: string | undefined,
  save: (request: ReplicaRequest, signal: AbortSignal) => Promise<Success>,
  signal: AbortSignal,
): Promise<Success> {
  return Transit.open(parts, signal, async (transit) => {
    // Best effort: a damaged backup must not prevent the next one, for which the node then uploads everything.
    if (previousId) await seed(transit, previousId, parts.node.id).catch(() => {});
    const atMs = Date.now();
    // The node rehearses the restore, because a manager must not extract its files. The manager does the full read.
    const rehearses = order.rehearses === true || order.verify === 'full';
    const {
      readBack: rehearsed,
      doubt: _,
      ...reported
    } = await transit.offer('append', (access) =>
      save({ ...order, access, verify: 'sample', rehearses }, transit.signal),
    );
    const upload = /^\w+$/.test(reported.id)
      ? await findBackup(transit.local, reported.id)
      : undefined;
    if (upload?.item !== order.item || upload.run !== order.run)
      throw rejection('it lacks the requested backup');
    const manifest = rebuildManifest(parts, order, await transit.local.readManifest(upload));
    const { swarm, era, run, item } = order;
    const content = {
      id: newBackupId(),
      atMs,
      method: order.dump ? 'dump' : 'files',
      bytes: upload.bytes,
      ...(order.doubt && { doubt: order.doubt }),
    } as const;
    const header = { ...content, swarm, era, run, item };
    const stored = await importSnapshots(transit, upload, header);
    const isFull = order.verify === 'full';
    if (rehearses)
      for (const one of stored) await (isFull ? readAll : readListing)(transit.main.run, one);
    const readBack = isFull
      ? { bytes: sumOf(stored, ({ fileBytes }) => fileBytes), skippedBytes: 0 }
      : rehearsed;
    const needs = upload.filesSnapshot ? 'files' : undefined;
    await transit.main.commit({ ...header, needs }, { ...manifest, readBack });
    return { ...reported, ...content, ...(readBack && { readBack }) };
  });
}

/** Lets the node upload only what has changed. A backup that another node took of the same item is not its to read. */
async function seed(transit: Transit, id: string, nodeId: string): Promise<void> {
  const previous = await findBackup(transit.main, id);
  if (previous && (await transit.main.readManifest(previous)).nodeId === nodeId)
    await transit.fetch(previous);
}

function rebuildManifest({ node }: TransitParts, { replica }: Order, claimed: Manifest): Manifest {
  const sources = replica.sources.map((source) => {
    const { paths, labels } =
      claimed.replica?.sources.find(({ name }) => name === source.name) ?? {};
    return { ...source, labels, paths: paths?.filter((path) => source.paths?.includes(path)) };
  });
  const { schema, changes, dump, filled, isServer } = claimed;
  return {
    schema,
    changes,
    dump,
    filled,
    isServer,
    hostname: node.description.hostname,
    nodeId: node.id,
    replica: { ...replica, sources },
  };
}

/** Checks the node's snapshots, and copies them under the header's tags. Returns the copies. */
async function importSnapshots(transit: Transit, upload: Backup, header: BackupHeader) {
  const { local, main } = transit;
  // A copy skips the blobs that its target has. A snapshot that only named another node's blob would gain its contents.
  await local.check('1/1').catch((error) => {
    throw error instanceof DamageError ? rejection('it is incomplete or damaged') : error;
  });
  const sizes = new Map<string, number>();
  for (const part of ['data', 'files'] as const) {
    const snapshot = upload[`${part}Snapshot`];
    if (snapshot === undefined) continue;
    const [census, tree] = [new ListingCensus(), new TreeCheck()];
    await listEntries(local.run, snapshot, (line) => {
      census.addLine(line);
      tree.addLine(line);
    });
    if (!tree.isSafe) throw rejection('its file names are not safe to restore');
    sizes.set(part, census.fileBytes);
    await local.run(['tag', `--set=${formatTags(header, part).join()}`, snapshot]);
  }
  await transit.store(header.id);
  const copies = await main.listSnapshots(header.id);
  return Array.from(sizes, ([part, fileBytes]) => {
    const snapshot = copies.find((one) => one.part === part)?.snapshot;
    if (snapshot === undefined) throw rejection('restic did not copy it');
    return { snapshot, fileBytes };
  });
}
