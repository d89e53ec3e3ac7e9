/** Schemas of the ids and values that many objects have. */
import * as z from 'zod';
import type {
  AttachmentId,
  ClusterId,
  ConfigId,
  NetworkId,
  NodeId,
  SecretId,
  ServiceId,
  TaskId,
} from './object-values.ts';

/** Largest text field accepted from a peer. */
export const TEXT_CHARS_MAX = 4096;

const ID_PATTERN = /^[0-9a-z]{25}$/;

export function idSchema<Id extends string>(): z.ZodType<Id> {
  return z.custom<Id>((value) => typeof value === 'string' && ID_PATTERN.test(value));
}

export const nodeIdSchema = idSchema<NodeId>();
export const networkIdSchema = idSchema<NetworkId>();
export const clusterIdSchema = idSchema<ClusterId>();
export const attachmentIdSchema = idSchema<AttachmentId>();
export const serviceIdSchema = idSchema<ServiceId>();
export const taskIdSchema = idSchema<TaskId>();
export const secretIdSchema = idSchema<SecretId>();
export const configIdSchema = idSchema<ConfigId>();

export const textSchema = z.string().max(TEXT_CHARS_MAX);

/** The fields of `ObjectMeta`. */
export const metaFields = { version: z.number(), createdAtMs: z.number(), updatedAtMs: z.number() };

export const genericResourceSchema = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('named'), name: textSchema, value: textSchema }),
  z.object({ kind: z.literal('discrete'), name: textSchema, value: z.number() }),
]);
