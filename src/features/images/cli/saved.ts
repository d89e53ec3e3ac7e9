import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type BuiltImage,
  type LocalEngine,
  lastLine,
  platformOf,
} from '../../../cli/local-engine.ts';
import { withoutVariant } from '../core/platform.ts';
import { type SavedImage, unpackSavedImage } from '../io/saved-image.ts';

/**
 * Unpacks an image of the local engine into a temporary folder, which exists while `use` runs. Only the archive has
 * the digest of the configuration: with containerd's store the engine's `Id` is another.
 */
export async function withSavedImage<Result>(
  engine: LocalEngine,
  image: BuiltImage,
  platform: string,
  use: (saved: SavedImage) => Promise<Result>,
): Promise<Result> {
  const wanted = withoutVariant(platform);
  // Docker 28 tells no platform for an incomplete image.
  const isForeign = image.Os !== '' && platformOf(image) !== wanted;
  const cannotWrite = ({ message }: Error) =>
    engine.failure(
      `cannot save the image to ${tmpdir()}: ${message}: set TMPDIR to a directory with space for it`,
    );
  await using folder = await mkdtempDisposable(join(tmpdir(), 'shoal-image-')).catch((error) =>
    Promise.reject(cannotWrite(error)),
  );
  let saved: SavedImage | undefined;
  let failure: NodeJS.ErrnoException | undefined;
  // Only containerd's store can have a second platform under one id.
  const flags = isForeign ? [`--platform=${platform}`] : [];
  const ended = await engine.run(['save', ...flags, image.Id], {
    read: async (archive) => {
      saved = await unpackSavedImage(archive, folder.path).catch((error) => {
        failure = error;
        return undefined;
      });
    },
  });
  if (failure?.syscall !== undefined) throw cannotWrite(failure);
  if (isForeign && saved?.platform !== wanted)
    throw engine.failure(
      `has the image for ${platformOf(image)}, but the nodes need ${wanted}: pull or build it with --platform ${wanted}`,
    );
  if (saved === undefined)
    throw engine.failure(
      `cannot save the image: ${ended.stderr.trim() ? lastLine(ended) : failure?.message}`,
    );
  return await use(saved);
}
