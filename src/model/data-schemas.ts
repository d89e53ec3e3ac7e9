/** `data-identity.ts` and `volumes.ts` derive their types from these schemas. Nodes send some, so their sizes are limited. */
import * as z from 'zod';
import { CLAIMS_MAX, VOLUME_RUNTIMES } from './data-values.ts';

export const WAIT_CHARS_MAX = 1_024;
const WAIT_REASONS = [
  ...['missing', 'superseded', 'emptied', 'foreign', 'older', 'damaged'],
  ...['swapped', 'writer', 'restoring', 'unmounted', 'unknown'],
] as const;

const count = z.int().min(0);
const name = z.string().max(WAIT_CHARS_MAX);

export const versionSchema = z.object({
  id: z.string().max(64),
  /** Rises with the first start after each move, and after each choice of a user among the copies. */
  generation: count,
  /** Counts the tasks that have started on the data. */
  starts: count,
});
export const supersededSchema = z.object({ generation: count, hostname: name });
export const markSchema = versionSchema.extend({
  /** The time at which a task last started or ended on the data, by the clock of its node. */
  usedAtMs: z.number().optional(),
  /** The volume had files when the agent last looked at it on behalf of a task. */
  hasFiles: z.boolean(),
  /** The replica has gone on with another copy, which is written in this generation. */
  superseded: supersededSchema.optional(),
});

/** The volumes that hold what a replica writes to its image's `VOLUME` paths. */
const imageVolumesSchema = z
  .array(z.object({ source: z.string().regex(/^[a-zA-Z0-9][\w.-]{0,254}$/), target: name }))
  .max(CLAIMS_MAX);

export const taskDataSchema = z.object({
  /** The versions on which the task has started. */
  versions: z.array(versionSchema.extend({ name })).max(CLAIMS_MAX).exactOptional(),
  /** The targets of the writable bind mounts that hold no lasting data, such as single files, and of those on shares. */
  binds: z
    .object({ transient: z.array(name).max(CLAIMS_MAX), shared: z.array(name).max(CLAIMS_MAX) })
    .exactOptional(),
  imageVolumes: imageVolumesSchema.exactOptional(),
  wait: z
    .object({
      // A later release may know more reasons.
      reason: z.enum(WAIT_REASONS).catch('unknown'),
      /** The name of the volume, or the path of the bind mount. */
      volume: name,
      /** The node of the newer copy, the volume that was replaced, the other writer, the disk, or the error, by the reason. */
      other: name.exactOptional(),
      /** The writer's service, or its container if it is no task: the name that `shoal.volumes.shared-with` needs. */
      sharer: name.exactOptional(),
    })
    .exactOptional(),
});

export const taskClaimsSchema = z.object({
  volumes: z.array(
    z.object({
      name,
      runtime: z.enum(VOLUME_RUNTIMES),
      /** The replica writes in this generation, or in a later one that it finds in the mark. */
      generation: count,
      /** The copy must have this id, and must not be older. */
      version: versionSchema.exactOptional(),
      /** The replica is new, or a user has agreed that it starts without data. The first start ends that. */
      isOpen: z.literal(true).exactOptional(),
      /** The replica last ran with that other volume in this one's place. Only a stored task that already waits has this. */
      replaces: name.exactOptional(),
    }),
  ),
  sharedWith: z.array(z.string()).exactOptional(),
  imageVolumes: imageVolumesSchema.exactOptional(),
});

export const mountDiskSchema = z.object({
  /** The path of a bind mount, or the name of a volume. */
  source: z.string(),
  /** The mount point of its filesystem. */
  disk: z.string(),
});

export const nodeVolumesSchema = z.object({
  volumes: z.array(
    z.object({
      name: z.string(),
      runtime: z.enum(VOLUME_RUNTIMES),
      labels: z.record(z.string(), z.string()),
      isEmpty: z.boolean(),
      mark: z.union([markSchema, z.enum(['damaged', 'unreadable'])]).optional(),
      /** A driver or a mount option decides where the files are, so the agent cannot copy them. */
      isForeign: z.boolean(),
      /** See `describeDevice`. */
      device: z.string().optional(),
      /** These tasks and containers have the volume mounted, or may mount it at any moment. */
      users: z.array(z.string()),
    }),
  ),
  /** Volumes of pinned replicas that are missing or empty although their disk is present. */
  deleted: z.array(z.object({ name: z.string(), runtime: z.enum(VOLUME_RUNTIMES) })).optional(),
  /** Mounts whose recorded disk is not mounted. */
  lostDisks: z.array(mountDiskSchema).optional(),
  runtimes: z.array(z.enum(VOLUME_RUNTIMES)),
  /** The node has a container engine that does not answer, so its volumes are unknown. */
  isEngineAway: z.boolean().optional(),
  /** The format of the node's digests. Managers pass it on to the CLI. */
  digestFormat: z.number().optional(),
  /** The error says why the list is incomplete. */
  error: z.string().optional(),
});
