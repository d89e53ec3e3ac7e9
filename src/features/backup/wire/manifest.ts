import * as z from 'zod';
import type { Parsed } from '../../../base/parsed.js';
import { VOLUME_RUNTIMES } from '../../../model/data-values.js';

export const MANIFEST_FILE = 'manifest.json';
export const STATE_FILE = 'swarm.snapshot';
export const DUMP_FILE = 'dump';

export const replicaSchema = z.object({
  service: z.string(),
  slot: z.int().min(0),
  runtime: z.enum(VOLUME_RUNTIMES),
  image: z.string().optional(),
  restoreCommand: z.string().optional(),
  sources: z.array(
    z.object({
      /** The top-level entry in the data snapshot. */
      name: z.string().regex(/^\w[\w.-]{0,254}$/),
      /** A volume's name, or the absolute path of a bind mount. */
      source: z.string(),
      target: z.string().optional(),
      /** Its files are saved even if the backup is a dump. */
      isCopied: z.boolean().optional(),
      labels: z.record(z.string(), z.string()).optional(),
    }),
  ),
});

/** What a restore needs to know about a data snapshot, beyond its tags. */
export const manifestSchema = z.object({
  schema: z.literal(1),
  hostname: z.string(),
  nodeId: z.string(),
  images: z.array(z.string()).optional(),
  replica: replicaSchema.optional(),
});
export type Manifest = Parsed<typeof manifestSchema>;
