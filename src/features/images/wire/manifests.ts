/** The manifests of a registry prove which configuration a digest stands for. These pure functions check that chain. */
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';
import { digestSchema } from '../../../model/images.ts';

/** A chain has an index and a manifest, or one manifest for each variant of a processor. */
export const MANIFESTS_MAX = 6;
/** A whole chain must fit into one answer of a node. A manifest of 127 layers has about 30 kB. */
export const CHAIN_BYTES_MAX = 200_000;

export const platformJson = z.object({ os: z.string(), architecture: z.string() });
const blobJson = z.object({ digest: digestSchema });
/** A document that is both an index and a manifest is refused, because engines read it differently. */
const documentJson = z.union([
  z.object({
    manifests: z.array(
      z.object({
        digest: z.string(),
        platform: platformJson.nullish(),
      }),
    ),
    config: z.never().optional(),
    layers: z.undefined().catch(undefined).optional(),
  }),
  z.object({
    config: blobJson,
    layers: z.array(blobJson).optional().catch(undefined),
    manifests: z.never().optional(),
  }),
]);

export const parseManifest = (text: string) => documentJson.safeParse(parseJson(text)).data;

export interface ManifestChain {
  /** The registry's exact texts, from the one that the service names downwards. */
  readonly manifests: readonly string[];
  /** The image has several configurations on a platform if its index lists variants of the processor. */
  readonly configs: readonly string[];
}

export const digestOfText = (text: string): string =>
  `sha256:${createHash('sha256').update(text).digest('hex')}`;

export const pinOf = (image: string): string => image.split('@')[1] ?? '';

/**
 * Follows a pinned image's digest through any texts, which it knows only by their hashes (OCI Image Format, image-index.md
 * and manifest.md).
 *
 * @returns The chain, or else the digest of the next text that it needs, or neither if no text can help.
 */
export function followChain(
  image: string,
  platform: string,
  texts: readonly string[],
): { readonly chain?: ManifestChain; readonly missing?: string } {
  const byDigest = new Map(texts.map((text) => [digestOfText(text), text]));
  const manifests: string[] = [];
  const configs: string[] = [];
  const digests = new Set([pinOf(image)]);
  for (const digest of digests) {
    if (digests.size > MANIFESTS_MAX || !digestSchema.safeParse(digest).success) return {};
    const text = byDigest.get(digest);
    if (text === undefined) return { missing: digest };
    const data = parseManifest(text);
    if (data === undefined) return {};
    manifests.push(text);
    if (data.config) configs.push(data.config.digest);
    for (const { digest: next, platform: its } of data.manifests ?? [])
      if (!its || `${its.os}/${its.architecture}` === platform) digests.add(next);
  }
  const fits = Buffer.byteLength(JSON.stringify(manifests)) <= CHAIN_BYTES_MAX;
  return configs.length > 0 && fits ? { chain: { manifests, configs } } : {};
}
