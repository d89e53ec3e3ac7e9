/** Nodes ask each other for images by these routes. ADR 57 has the reasons. */
import * as z from 'zod';
import { digestSchema, localTagOf } from '../../../model/images.ts';
import { MANIFESTS_MAX } from './manifests.ts';

export const PEER_PATHS = {
  /** A manager answers these four. */
  sources: '/shoal/v1/images/sources',
  grant: '/shoal/v1/images/grant',
  kept: '/shoal/v1/images/kept',
  pulled: '/shoal/v1/images/pulled',
  /** Any node answers these four. */
  manifests: '/shoal/v1/images/manifests',
  offer: '/shoal/v1/images/offer',
  content: '/shoal/v1/images/content',
  copy: '/shoal/v1/images/copy',
} as const;

/** A node answers with this status if it is busy or its work goes on. The caller asks again. */
export const STATUS_LATER = 202;
/** The answer of `content` gives the whole size of the uncompressed blob in this header. */
export const BYTES_HEADER = 'shoal-blob-bytes';
export const NEAR_MAX = 256;
const NODES_MAX = 64;

const nodeId = z.string().max(64);
const byteCount = z.coerce.number().int().min(0);
const encoding = z.literal('gzip').optional();
/** The name becomes part of a path of the engine's API. */
const image = z
  .string()
  .max(512)
  .regex(/^[\w[][\w.:@/[\]-]*$/)
  .refine((name) => !name.includes('..') && localTagOf(name) !== undefined, 'it is not pinned');
const pulledImage = image.refine((name) => name.includes('@'), 'it is not from a registry');
const platform = z.string().max(80);
const manifests = z.array(z.string()).max(MANIFESTS_MAX);

export const manifestsRequest = z.object({ image: pulledImage, platform });
/** A node whose turn it was sends the manifests, or an empty list if it has failed. */
export const pulledRequest = manifestsRequest.extend({ manifests: manifests.optional() });
export type Pulled = z.infer<typeof pulledRequest>;
export const sourcesRequest = z.object({ image, near: z.array(nodeId).max(NEAR_MAX) });
export const copyRequest = z.object({ image });
export const grantRequest = z.object({ image, nodeId });
export const offerRequest = z.object({
  image,
  platform: platform.optional(),
  /** The node saves the image if its engine does not tell the digest of the configuration. */
  needsConfig: z.boolean().optional(),
});
export const contentRequest = z.object({
  image,
  digest: digestSchema,
  offset: byteCount,
  encoding,
});
export const blobRequest = z.object({
  digest: digestSchema,
  bytes: byteCount,
  offset: byteCount.default(0),
  encoding,
});

export const sourcesAnswer = z.object({
  /** These nodes have run the image, or are managers. */
  holders: z.array(nodeId).max(NODES_MAX),
  /** These nodes of the asker's site have tasks with the image that do not run yet. */
  rivals: z.array(nodeId).max(NODES_MAX),
  /** These nodes may have the image too. */
  others: z.array(nodeId).max(NODES_MAX),
});
export type ImageSources = z.infer<typeof sourcesAnswer>;

export const manifestsAnswer = z.object({ manifests });
/** The node whose turn it is reads the manifests from the registry. */
export const pulledAnswer = z.object({ manifests, isYourTurn: z.boolean() });
export type PulledAnswer = z.infer<typeof pulledAnswer>;

export const CANDIDATES_MAX = 256;
/** `candidates` are images that the node wants to remove from its engine. */
export const keptRequest = z.object({
  candidates: z.array(z.string().max(1024)).max(CANDIDATES_MAX).default([]),
});
export const keptAnswer = z.object({
  images: z.array(z.string()),
  /** The candidates that must stay. */
  needed: z.array(z.string()),
});

export const offerAnswer = z.object({
  /** A node that is `claiming` asks its site whether it may fetch the image from another site, which is then `fetching`. */
  state: z.enum(['none', 'claiming', 'fetching', 'has']),
  config: digestSchema.optional(),
  /** The node can send the image without saving it from its engine first. */
  isStored: z.boolean().optional(),
  /** The node has the registry's manifests for the platform, with or without the image. */
  hasManifests: z.boolean().optional(),
  /** The node has received a part of the image. */
  hasBegun: z.boolean().optional(),
});
export type Offer = z.infer<typeof offerAnswer>;

export const TIMES = {
  /** A node has this long for an answer, and a transfer may pause as long. */
  answerMs: 30_000,
  /** Slow work is answered with `STATUS_LATER` after this time. */
  holdMs: 10_000,
  /** A node that waits asks again after this time at first, and after 32 times as long at last. */
  pauseMs: 250,
  /** A task's status shows the progress this often, and each change is a write of the managers. */
  progressMs: 3_000,
};
export type Times = typeof TIMES;
