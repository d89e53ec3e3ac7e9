import { copyFile, link } from 'node:fs/promises';
import { join } from 'node:path';
import { digestHex, parseBuiltImage } from '../../../model/images.ts';
import { BlobStore } from '../../images/node/blob-store.ts';

/** Hard-links the blobs of built images into `directory`, so that a concurrent sweep cannot remove them. */
export async function stageImages(dataDir: string, wanted: readonly string[], directory: string) {
  const store = new BlobStore({
    folder: join(dataDir, 'images'),
    keptConfigs: () => Promise.reject(new Error('a backup deletes no image')),
  });
  const images: string[] = [];
  const digests = new Set<string>();
  for (const image of wanted) {
    const digest = parseBuiltImage(image) ?? '';
    const config = await store.readConfig(digest);
    if (config === undefined || !(await store.hasImage(digest))) continue;
    images.push(image);
    for (const blob of [digest, ...config.layers]) digests.add(blob);
  }
  let bytes = 0;
  for (const digest of digests) {
    // Reading verifies the digest.
    for await (const chunk of store.read(digest)) bytes += chunk.length;
    const [source, target] = [store.pathOf(digest), join(directory, digestHex(digest))];
    await link(source, target).catch(() => copyFile(source, target));
  }
  return { images, bytes };
}
