import * as z from 'zod';
import type { Parsed } from '../../../base/parsed.ts';
import { VOLUME_RUNTIMES } from '../../../model/data-values.ts';

export const MANIFEST_FILE = 'manifest.json';
export const STATE_FILE = 'swarm.snapshot';
export const DUMP_FILE = 'dump';

export const CHANGE_LIMITS = { pathChars: 256, examples: 3 } as const;

const innerPath = z
  .string()
  .refine((path) => path.split('/').every((name) => !['', '.', '..'].includes(name)));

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
      /** Otherwise these files and directories are saved beside a dump. They are relative to the source, and disjoint. */
      paths: z.array(innerPath).optional(),
      /** Its files are read while they change. */
      isInPlace: z.boolean().optional(),
      /** It is a shared volume whose files exist on a node only while the engine has it mounted. */
      needsMount: z.boolean().optional(),
      labels: z.record(z.string(), z.string()).optional(),
    }),
  ),
});

export type ReplicaSource = Parsed<typeof replicaSchema>['sources'][number];

/** What happened to the sources that were read in place. Any of these files may be incomplete or missing. */
export const changesSchema = z.object({
  /** The files and directories that changed during the read. A deletion changes its directory. */
  count: z.int().min(0),
  /** A few of them, as the task sees them. */
  examples: z.array(z.string().max(CHANGE_LIMITS.pathChars)).max(CHANGE_LIMITS.examples),
});
export type Changes = Parsed<typeof changesSchema>;

export const readBackSchema = z.object({ bytes: z.int().min(0), skippedBytes: z.int().min(0) });

/** The report is stored for each item, so a node cannot make it large. */
export const REPORT_LIMITS = { pathChars: 512, copied: 128, largest: 3, filled: 32 } as const;
const reportedPaths = z.array(z.string().max(REPORT_LIMITS.pathChars));
export const filledSchema = z
  .array(
    z.object({
      name: z.string().max(255),
      disk: z.string().max(REPORT_LIMITS.pathChars).optional(),
      backup: z.string().max(64).optional(),
    }),
  )
  .max(REPORT_LIMITS.filled);

export const dumpReportSchema = z.object({
  bytes: z.number(),
  copied: reportedPaths.max(REPORT_LIMITS.copied),
  replacedBytes: z.number(),
  serverBytes: z.number(),
  largest: reportedPaths.max(REPORT_LIMITS.largest),
});

/** What a restore needs to know about a data snapshot, beyond its tags. */
export const manifestSchema = z.object({
  /** 2 if a source has `paths`, or its files are a separate snapshot. With 1, the data snapshot has everything. */
  schema: z.literal([1, 2]),
  hostname: z.string(),
  nodeId: z.string(),
  images: z.array(z.string()).optional(),
  replica: replicaSchema.optional(),
  changes: changesSchema.optional(),
  readBack: readBackSchema.optional(),
  /** Whether the task that wrote the dump had a TCP port. Absent if that is unknown. */
  isServer: z.boolean().optional(),
  /** These two let a restored state recover the run's result: see `leader/inherited.ts`. */
  dump: dumpReportSchema.optional(),
  filled: filledSchema.optional(),
});
export type Manifest = Parsed<typeof manifestSchema>;
