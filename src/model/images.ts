/** This file names the images that travel between nodes, and has the routes by which a client sends one (ADR 57). */
import * as z from 'zod';
import { parseJson } from '../base/json.ts';
import { isBuiltImage } from './image-name.ts';

export { isBuiltImage, parseBuiltImage } from './image-name.ts';

/** Docker's limit is about 125. */
export const LAYERS_MAX = 256;
export const CONFIG_BYTES_MAX = 8 << 20;

/** No registry can have this name (RFC 6761 §6.4), so an engine never pulls another image in place of a built one. */
export const BUILT_HOST = 'shoal.invalid';
const COPY_HOST = `copy.${BUILT_HOST}`;
const NAME_CHARS_MAX = 128;

export const digestSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/);
export const digestHex = (digest: string): string => digest.slice('sha256:'.length);

/** Turns any text into a component of a repository's name. */
export function toComponent(name: string): string {
  const words = name
    .toLowerCase()
    .slice(0, NAME_CHARS_MAX)
    .match(/[a-z0-9]+(?:[._-](?=[a-z0-9]))?/g);
  return words?.join('') ?? 'image';
}

/**
 * Returns the value of `ContainerSpec.Image` for a built image. The tag is the digest of the image's configuration, which
 * lists the digests of the layers. The name is only for readers.
 */
export const formatBuiltImage = (name: string, configDigest: string): string =>
  `${BUILT_HOST}/${toComponent(name)}:${digestHex(configDigest)}`;

/**
 * Returns the tag that an image from another node gets in the engine, where a loaded image cannot have a registry's digest.
 * Returns `undefined` for a moving tag, which never comes from another node.
 */
export function localTagOf(image: string): string | undefined {
  if (isBuiltImage(image)) return image;
  const [named = '', digest = ''] = image.split('@');
  if (!digestSchema.safeParse(digest).success) return undefined;
  const [name = ''] = named.slice(named.lastIndexOf('/') + 1).split(':');
  return `${COPY_HOST}/${toComponent(name)}:${digestHex(digest)}`;
}

/** Returns whether `localTagOf` makes such tags. */
export const isLocalTag = (tag: string): boolean => isBuiltImage(tag.replace(/^copy\./, ''));

export interface ImageConfig {
  /** The form `linux/amd64`. */
  readonly platform: string;
  /** The digests of the uncompressed layers, lowest first. */
  readonly layers: readonly string[];
}

const configJson = z.object({
  os: z.string().max(32),
  architecture: z.string().max(32),
  rootfs: z.object({ diff_ids: z.array(digestSchema).max(LAYERS_MAX).nullish() }),
});

/** Reads an image's configuration (OCI Image Format, config.md). Returns `undefined` if the text is none. */
export function parseImageConfig(text: string): ImageConfig | undefined {
  const { data } = configJson.safeParse(parseJson(text));
  return (
    data && { platform: `${data.os}/${data.architecture}`, layers: data.rootfs.diff_ids ?? [] }
  );
}

/**
 * A client sends an image to a manager in three steps, each a POST. A blob is a configuration or an uncompressed layer.
 * The responses of `blob` and `commit` have empty lines while the work goes on, and then one line of JSON: an `OperationOutcome`.
 */
export const UPLOAD_PATHS = {
  /** The body is `{ digests }`, with the configuration and all layers. The answer is a `MissingBlobs`. */
  missing: '/shoal/v1/images/missing',
  /**
   * The query has `digest`, the blob's whole size as `bytes`, the `offset` from `missing`, and optionally `encoding=gzip`.
   * The body is the blob from that offset on, as one gzip stream if the query says so. The result is `{}`.
   */
  blob: '/shoal/v1/images/blob',
  /** The query has `image`, from `formatBuiltImage`. The result is a `CommittedImage`. */
  commit: '/shoal/v1/images/commit',
} as const;

export interface MissingBlobs {
  /** The manager has the first `offset` bytes from an upload that was interrupted. */
  readonly missing: readonly { readonly digest: string; readonly offset: number }[];
}

export interface CommittedImage {
  readonly nodes: readonly string[];
  /** The warning says why no second node has the image, although the swarm has several. */
  readonly warning?: string;
}
