/** Decides which pulled images belong to Shoal alone, and which ones the swarm still needs (ADR 85). */
import { groupBy } from '../../../base/collections.ts';
import { familiarImageName } from '../../../model/image-name.ts';
import { isLocalTag } from '../../../model/images.ts';

export interface PulledImage {
  /** The reference that was pulled. */
  readonly image: string;
  readonly id: string;
  /** False if the pull only moved a tag that somebody else had put into the engine. */
  readonly ownsName: boolean;
  readonly atMs: number;
}

export interface NamedImage {
  readonly id: string;
  /** Its tags, and its references of the form `REPOSITORY@DIGEST`. */
  readonly names: readonly string[];
}

/** Gives the different spellings of a reference one key: its digest if it has one, or else its short name. */
export function imageKey(image: string): string {
  if (isLocalTag(image)) return `sha256:${image.slice(-64)}`;
  return image.split('@')[1] ?? familiarImageName(image);
}

/** Returns the names that refer to one of the `needed` images. */
export function filterNeeded(names: readonly string[], needed: readonly string[]): string[] {
  const keys = new Set(needed.map(imageKey));
  return names.filter((name) => keys.has(imageKey(name)));
}

function repositoryOf(image: string): string {
  const tagged = familiarImageName(image.split('@')[0] ?? '');
  return tagged.slice(0, tagged.lastIndexOf(':'));
}

/** A pull also adds digest references to its repository: that of a tag, and that of the platform's manifest. */
const explainsName = ({ image, ownsName }: PulledImage, name: string) =>
  name.includes('@')
    ? repositoryOf(name) === repositoryOf(image)
    : ownsName && familiarImageName(name) === familiarImageName(image);

/** Returns the images that Shoal pulled before `beforeMs` and that nobody else has named, oldest first. */
export function listOwnImages(
  present: readonly NamedImage[],
  pulled: readonly PulledImage[],
  beforeMs: number,
): NamedImage[] {
  const pullsById = groupBy(pulled, ({ id }) => id);
  return present
    .flatMap((image) => {
      const pulls = pullsById.get(image.id);
      if (pulls === undefined) return [];
      const atMs = Math.max(...pulls.map((pull) => pull.atMs));
      const isOwn = image.names.every((name) => pulls.some((pull) => explainsName(pull, name)));
      return isOwn && atMs < beforeMs ? { image, atMs } : [];
    })
    .sort((a, b) => a.atMs - b.atMs)
    .map(({ image }) => image);
}
