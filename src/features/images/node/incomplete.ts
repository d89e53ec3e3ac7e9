/**
 * With containerd's store, a pull skips the blob of each layer that is already unpacked, such as one from another node
 * (moby issue 49784, up to Docker 29.7). The image runs, but `save` leaves out all blobs of a manifest that lacks one.
 */

import { encodeTar } from '../../../base/tar.js';
import { digestHex } from '../../../model/images.js';
import type { Manifest } from '../io/saved-image.js';
import { digestOfText } from '../wire/manifests.js';

const OCI = 'application/vnd.oci.image';
/** The engine unpacks only manifests of its own platform. */
const NO_PLATFORM = { os: 'unknown', architecture: 'unknown' };

/**
 * Writes an archive (OCI Image Format, image-layout.md) of an index with one manifest for each blob of an image, and
 * without the blobs. An engine that has loaded the index saves it with each blob that it has.
 */
export async function* packBlobIndex(
  { config, layers }: Manifest,
  tag: string,
): AsyncGenerator<Buffer> {
  const files = new Map([['oci-layout', JSON.stringify({ imageLayoutVersion: '1.0.0' })]]);
  const add = (kind: 'manifest' | 'index', fields: object) => {
    const mediaType = `${OCI}.${kind}.v1+json`;
    const text = JSON.stringify({ schemaVersion: 2, mediaType, ...fields });
    const digest = digestOfText(text);
    files.set(`blobs/sha256/${digestHex(digest)}`, text);
    return { mediaType, digest, size: Buffer.byteLength(text) };
  };
  const manifests = [[], ...layers.map((layer) => [layer])].map((own) => ({
    ...add('manifest', { config, layers: own }),
    platform: NO_PLATFORM,
  }));
  const index = {
    ...add('index', { manifests }),
    annotations: { 'io.containerd.image.name': tag },
  };
  files.set('index.json', JSON.stringify({ schemaVersion: 2, manifests: [index] }));
  yield encodeTar(
    [...files].map(([name, text]) => ({ name, mode: 0o644, content: Buffer.from(text) })),
  );
}
