/**
 * Maps restic snapshots to backups. restic also saves a snapshot when it could not read some files, so a data snapshot
 * proves nothing by itself. A second snapshot with the manifest is the commit record: a backup is good if both exist.
 * They are linked by a tag, because snapshot ids change with `restic copy` and `restic tag`.
 * restic cannot put a stream and files into one snapshot, so the files beside a streamed dump are a third.
 */
import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';
import { DOUBTS, METHODS } from '../../../model/backup/state.ts';

const count = z
  .string()
  .regex(/^\d{1,15}$/)
  .transform(Number);
const word = z.string().regex(/^\w[\w.-]{0,127}$/);
const tagsSchema = z.object({
  backup: word,
  swarm: word,
  era: count,
  item: word,
  run: count,
  at: count,
  method: z.enum(METHODS),
  bytes: count,
  part: z.enum(['data', 'files', 'manifest']),
  /** On the manifest of a backup that has the part `files`. */
  needs: z.literal('files').optional(),
  doubt: z.enum(DOUBTS).optional(),
});
const snapshotsSchema = z
  .array(z.object({ id: z.string().regex(/^[\da-f]{64}$/), tags: z.array(z.string()).nullish() }))
  .nullable();

type Tags = Readonly<z.output<typeof tagsSchema>>;

export interface BackupHeader extends Omit<Tags, 'backup' | 'at' | 'part'> {
  readonly id: string;
  readonly atMs: number;
}

export interface Snapshot extends BackupHeader, Pick<Tags, 'part'> {
  readonly snapshot: string;
}

export interface Backup extends BackupHeader {
  readonly dataSnapshot: string;
  readonly filesSnapshot?: string | undefined;
  readonly manifestSnapshot: string;
}

export function formatTags(header: BackupHeader, part: Tags['part']): string[] {
  const { id, swarm, era, item, run, atMs, method, bytes, needs, doubt } = header;
  const tags: Tags = {
    backup: id,
    swarm,
    era,
    item,
    run,
    at: atMs,
    method,
    bytes,
    part,
    ...(needs && { needs }),
    ...(doubt && { doubt }),
  };
  return ['shoal', ...Object.entries(tags).map(([key, value]) => `${key}=${value}`)];
}

/** Returns Shoal's snapshots in the output of `restic snapshots --json`, or `undefined` if that is malformed. */
export function parseSnapshots(text: string): Snapshot[] | undefined {
  const { success, data } = snapshotsSchema.safeParse(parseJson(text));
  if (!success) return undefined;
  return (data ?? []).flatMap(({ id, tags }) => {
    if (!tags?.includes('shoal')) return [];
    const parsed = tagsSchema.safeParse(Object.fromEntries(tags.map((tag) => tag.split('='))));
    if (!parsed.success) return [];
    const { backup, at, ...rest } = parsed.data;
    return { ...rest, id: backup, atMs: at, snapshot: id };
  });
}

/** A restore takes a backup of a crashing program only on request, or if there is no other. */
export const isUsable = ({ doubt }: Pick<BackupHeader, 'doubt'>) => doubt !== 'crashing';

/** Returns the good backups, newest first. */
export function listGood(snapshots: readonly Snapshot[]): Backup[] {
  const index = (part: Tags['part']) =>
    new Map(snapshots.filter((one) => one.part === part).map((one) => [one.id, one]));
  const [data, files] = [index('data'), index('files')];
  return [...index('manifest').values()]
    .flatMap(({ part: _, needs, snapshot, ...header }) => {
      const dataSnapshot = data.get(header.id)?.snapshot;
      const filesSnapshot = needs && files.get(header.id)?.snapshot;
      if (!dataSnapshot || (needs && !filesSnapshot)) return [];
      return {
        ...header,
        dataSnapshot,
        ...(needs && { filesSnapshot }),
        manifestSnapshot: snapshot,
      };
    })
    .sort((a, b) => b.atMs - a.atMs);
}
