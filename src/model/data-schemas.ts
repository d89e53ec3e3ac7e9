/** The wire forms of `data-identity.ts`. Nodes send some of them, so their sizes are limited. */
import * as z from 'zod';
import {
  CLAIMS_MAX,
  type TaskClaims,
  type TaskData,
  VOLUME_RUNTIMES,
  WAIT_REASONS,
} from './data-identity.js';

export const WAIT_CHARS_MAX = 1_024;

const count = z.int().min(0);
const name = z.string().max(WAIT_CHARS_MAX);

export const versionSchema = z.object({ id: z.string().max(64), generation: count, starts: count });
export const supersededSchema = z.object({ generation: count, hostname: name });
export const markSchema = versionSchema.extend({
  usedAtMs: z.number().optional(),
  hasFiles: z.boolean(),
  superseded: supersededSchema.optional(),
});

export const taskDataSchema: z.ZodType<TaskData> = z.object({
  versions: z.array(versionSchema.extend({ name })).max(CLAIMS_MAX).exactOptional(),
  anonymous: z.array(name).max(CLAIMS_MAX).exactOptional(),
  wait: z
    .object({
      // A later release may know more reasons.
      reason: z.enum(WAIT_REASONS).catch('unknown'),
      volume: name,
      other: name.exactOptional(),
      sharer: name.exactOptional(),
    })
    .exactOptional(),
});

export const taskClaimsSchema: z.ZodType<TaskClaims> = z.object({
  volumes: z.array(
    z.object({
      name,
      runtime: z.enum(VOLUME_RUNTIMES),
      generation: count,
      version: versionSchema.exactOptional(),
      isOpen: z.literal(true).exactOptional(),
      replaces: name.exactOptional(),
    }),
  ),
  sharedWith: z.array(z.string()).exactOptional(),
});
