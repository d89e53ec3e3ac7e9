/** Requests from a manager to the node that runs restic. */
import * as z from 'zod';
import type { Parsed } from '../../../base/parsed.ts';
import { nodeAccessSchema, VERIFY_MODES } from '../../../model/backup/settings.ts';
import { DOUBTS, METHODS } from '../../../model/backup/state.ts';
import { taskClaimsSchema } from '../../../model/data-schemas.ts';
import {
  changesSchema,
  dumpReportSchema,
  filledSchema,
  readBackSchema,
  replicaSchema,
} from './manifest.ts';

const runSchema = z.object({
  access: nodeAccessSchema,
  verify: z.enum(VERIFY_MODES),
  /** The user's mode is `rotate`, for which `verify` is `sample`. */
  rehearses: z.boolean().optional(),
  swarm: z.string(),
  era: z.int(),
  run: z.int(),
});
export type RunContext = Omit<Parsed<typeof runSchema>, 'access'>;

export const replicaRequest = runSchema.extend({
  item: z.string(),
  doubt: z.enum(DOUBTS).optional(),
  /** Names the barriers of a joint copy. */
  token: z.string().optional(),
  replica: replicaSchema,
  /** What earlier backups of the item have found. */
  filled: filledSchema.optional(),
  claims: taskClaimsSchema.shape.volumes,
  dump: z
    .object({ containerId: z.string(), command: z.string(), taskId: z.string().optional() })
    .optional(),
});
export type ReplicaRequest = Parsed<typeof replicaRequest>;

export const replicaResponse = z.object({
  id: z.string().max(64),
  atMs: z.int().min(0).max(8e15),
  method: z.enum(METHODS),
  bytes: z.number(),
  doubt: z.enum(DOUBTS).optional(),
  pauseMs: z.number().optional(),
  changes: changesSchema.optional(),
  filled: filledSchema.optional(),
  readBack: readBackSchema.optional(),
  dump: dumpReportSchema.optional(),
});

export const barrierRequest = z.object({ token: z.string(), barrier: z.int().min(0) });
export const barrierResponse = z.object({ hasWaited: z.boolean() });

export const probeResponse = z.object({ id: z.string().regex(/^[\da-f]{64}$/) });
