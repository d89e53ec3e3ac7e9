/**
 * What a node must remember about its part in a group's switch, so that it can apply the managers' decision after a crash,
 * and bring the previous data back after a failed start.
 *
 * The journal is written before the fence files, and those before the first rename. It has a say only while all those
 * files name its holder, so a late or repeated decision never touches data on which a task may run.
 */
import { existsSync, lstatSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import * as z from 'zod';
import { readFileIfAny, syncFolder, writeFileAtomic } from '../../../../base/io/durable-files.ts';
import { parseJson } from '../../../../base/json.ts';
import type { SwitchDecision } from '../../../../model/backup/group-switches.ts';
import { VOLUME_RUNTIMES } from '../../../../model/data-values.ts';
import { Marks, readStoredMark } from '../../../volumes/storage/marks.ts';
import { isEmptyFolder, type VolumeStore } from '../../../volumes/storage/stores.ts';
import { hashName, OWN_ENTRY } from '../core/staging.ts';
import { removeFences, writeFences } from './fences.ts';

const path = z.string().startsWith('/');
const inode = z.string().regex(/^\d+$/);
const owner = z.object({ uid: z.int(), gid: z.int(), mode: z.int() });

/** Files are recognized by their inodes, so the way back is the same from every point of a switch, or of its undo. */
const placeSchema = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('whole'),
    target: path,
    restored: inode,
    /** Where the previous data goes, if there is any. */
    kept: path,
    previous: inode.optional(),
    volume: z
      .object({
        name: z.string(),
        keptName: z.string(),
        /** Of a volume that was empty. Without this and `previous`, the volume did not exist. */
        owner: owner.optional(),
        hadFiles: z.boolean().optional(),
      })
      .optional(),
  }),
  z.object({
    kind: z.literal('entries'),
    target: path,
    kept: path,
    owner,
    /** The previous entries that are replaced. */
    previous: z.array(inode),
    staying: z.array(z.string()),
  }),
]);
export type Place = z.output<typeof placeSchema>;

const journalSchema = z.object({
  schema: z.literal(1),
  /** The attempt that has installed the data. */
  attempt: z.string(),
  /** The attempt that has raised the fences: that one, or one that reverts it. */
  holder: z.string(),
  runtime: z.enum(VOLUME_RUNTIMES),
  fences: z.array(path).min(1),
  /** The fences that an earlier attempt had left. They stay unless the restored data does. */
  inherited: z.array(path),
  places: z.array(placeSchema),
});
export type Journal = z.output<typeof journalSchema>;

export const locateJournal = (dataDir: string, item: string) =>
  join(dataDir, 'restore-journals', hashName(item));

export const readInode = (file: string | Buffer) =>
  lstatSync(file, { bigint: true, throwIfNoEntry: false })?.ino.toString();

/** Names are bytes, because they need not be UTF-8. */
export const within = (directory: string, name: Buffer) =>
  Buffer.concat([Buffer.from(`${directory}/`), name]);

export async function writeJournal(file: string, journal: Journal): Promise<void> {
  if (await mkdir(dirname(file), { recursive: true })) await syncFolder(dirname(dirname(file)));
  await writeFileAtomic(file, JSON.stringify(journal));
}

async function readJournal(file: string): Promise<Journal | undefined> {
  const bytes = await readFileIfAny(file);
  if (bytes === undefined) return undefined;
  const { data } = journalSchema.safeParse(parseJson(bytes.toString()));
  if (data !== undefined) return data;
  throw new Error(`${file} is damaged: repeat the restore`);
}

/** Returns the journal of that attempt, if its previous data can still return. */
export async function requireRevertible(file: string, attempt: string): Promise<Journal> {
  const journal = await readJournal(file);
  if (journal?.attempt !== attempt) throw new Error('another restore has replaced the data since');
  for (const place of journal.places) {
    const isKept =
      place.kind === 'whole'
        ? readInode(place.target) === place.restored &&
          (place.previous === undefined || readInode(place.kept) === place.previous)
        : place.previous.length === 0 || existsSync(place.kept);
    if (!isKept) throw new Error(`${place.kept} was removed or moved`);
  }
  return journal;
}

/** Prepares a revert: from here on, the tasks wait for its decision even if the agent dies. */
export async function holdForRevert(file: string, attempt: string, holder: string): Promise<void> {
  const journal = await requireRevertible(file, attempt);
  await writeJournal(file, { ...journal, holder, inherited: [] });
  await writeFences(journal.fences, holder);
}

/** Leaves the data that the decision calls for, and removes the holder's fence files. */
export async function resolveJournal(
  file: string,
  holder: string,
  decision: SwitchDecision,
  openStore: (runtime: Journal['runtime']) => VolumeStore,
): Promise<void> {
  const journal = await readJournal(file);
  if (journal?.holder !== holder) return;
  const own = [];
  for (const fence of journal.fences)
    if ((await readFileIfAny(fence))?.toString() === holder) own.push(fence);
  const isRestored = (decision === 'commit') === (journal.attempt === holder);
  if (isRestored) return removeFences(own);
  if (own.length === journal.fences.length)
    for (const place of journal.places.toReversed())
      await (place.kind === 'whole'
        ? putBackWhole(place, openStore(journal.runtime))
        : putBackEntries(place));
  await removeFences(own.filter((fence) => !journal.inherited.includes(fence)));
  await rm(file);
}

async function move(from: string, to: string): Promise<void> {
  await rename(from, to);
  for (const one of [from, to]) await syncFolder(dirname(one));
}

async function setOwner(target: string, { uid, gid, mode }: z.output<typeof owner>) {
  await chown(target, uid, gid);
  await chmod(target, mode & 0o7777);
}

/** A task may have written to the restored data, so that is kept in the place of the previous data. */
async function putBackWhole(place: Place & { kind: 'whole' }, store: VolumeStore): Promise<void> {
  const { target, kept, previous, volume } = place;
  const aside = `${kept}.restored`;
  if (readInode(target) === place.restored) {
    if (previous === undefined)
      await move(target, volume ? await store.create(volume.keptName, {}) : kept);
    else if (readInode(kept) === previous) await move(target, aside);
    else throw new Error(`${kept}, which had the previous data, was removed: repeat the restore`);
  }
  if (previous !== undefined && readInode(kept) === previous) await move(kept, target);
  if (readInode(aside) !== undefined) await move(aside, kept);
  if (volume === undefined) return;
  if (previous === undefined) {
    await mkdir(target, { recursive: true });
    if (volume.owner) await setOwner(target, volume.owner);
    else if (await isEmptyFolder(target)) return store.remove(volume.name);
  }
  const marks = new Marks();
  const mark = readStoredMark(await marks.read({ folder: target, isForeign: false }));
  if (mark && volume.hadFiles !== undefined && mark.hasFiles !== volume.hadFiles)
    await marks.write(target, { ...mark, hasFiles: volume.hadFiles });
}

async function putBackEntries(place: Place & { kind: 'entries' }): Promise<void> {
  const { target, kept, staying } = place;
  const previous = new Set(place.previous);
  const isPrevious = (file: Buffer) => previous.has(readInode(file) ?? '');
  const aside = `${kept}.restored`;
  for (const name of await readdir(target, 'buffer')) {
    const [file, text] = [within(target, name), name.toString()];
    if (staying.includes(text) || OWN_ENTRY.test(text) || isPrevious(file)) continue;
    await mkdir(aside, { recursive: true, mode: 0o700 });
    await rename(file, within(aside, name));
  }
  for (const name of existsSync(kept) ? await readdir(kept, 'buffer') : [])
    if (isPrevious(within(kept, name))) await rename(within(kept, name), within(target, name));
  await setOwner(target, place.owner);
  await syncFolder(target);
}
