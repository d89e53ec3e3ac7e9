import * as z from 'zod';
import type { Parsed } from '../../base/parsed.ts';
import {
  PUBLISHED_PORTS_MAX,
  type TaskObject,
  type TaskStatus,
} from '../../model/service-model.ts';
import { openPortSchema } from '../../model/service-schemas.ts';
import type { ConfigId, TaskId, Templating } from '../../model/swarm-model.ts';
import { taskContainerSchema, taskSchema, taskStatusSchema } from '../../model/task-schemas.ts';
import {
  configIdSchema,
  secretIdSchema,
  taskIdSchema,
  textSchema,
} from '../../model/value-schemas.ts';

/** Status reports per message. */
export const REPORTS_MAX = 1_024;

/** A task as sent to its node. */
export interface AssignedTask extends TaskObject {
  /** Set if the image may have to be pulled. */
  readonly registryAuth?: string;
  /** The user in `spec` is the managers' default, and not the service's choice. */
  readonly hasDefaultUser?: true;
}

/** A secret or config; `data` is base64. */
export interface AssignedBlob<Id extends string> {
  readonly id: Id;
  readonly name: string;
  readonly templating?: Templating;
  readonly data: string;
}

export type AssignedSecret = Parsed<typeof assignedSecretSchema>;
export type AssignedConfig = AssignedBlob<ConfigId>;

/** Status of a task, as reported by its node. */
export interface TaskReport {
  readonly taskId: TaskId;
  readonly status: TaskStatus;
}

// Schemas for messages of managers check types only: managers have validated and limited the contents.
const text = z.string();
const labels = z.record(text, text);

const CAUSES_MAX = 128;
const CAUSE_NAME_CHARS_MAX = 64;

/** Sent by nodes, so sizes are limited. Excludes the states that only managers set. */
export const reportSchema: z.ZodType<TaskReport> = z.object({
  taskId: taskIdSchema,
  status: taskStatusSchema.extend({
    state: z.enum([
      'accepted',
      'preparing',
      'ready',
      'starting',
      'running',
      'complete',
      'shutdown',
      'failed',
      'rejected',
      'remove',
    ]),
    message: textSchema,
    error: textSchema.exactOptional(),
    causes: z.array(z.string().max(CAUSE_NAME_CHARS_MAX)).max(CAUSES_MAX).exactOptional(),
    container: taskContainerSchema.extend({ id: textSchema }).exactOptional(),
    ports: z.array(openPortSchema).max(PUBLISHED_PORTS_MAX).exactOptional(),
  }),
});

export const assignedTaskSchema = taskSchema.extend({
  registryAuth: text.exactOptional(),
  hasDefaultUser: z.literal(true).exactOptional(),
});

const blobFields = {
  name: text,
  templating: z.object({ name: text, options: labels }).exactOptional(),
  data: text,
};
export const assignedSecretSchema = z.object({
  id: secretIdSchema,
  ...blobFields,
  /** Changes with the secret's labels. */
  version: z.number().exactOptional(),
  /** `default`: as `ClusterFacts.savesSecrets` says. Absent: in memory. */
  storage: z.enum(['disk', 'memory', 'default']).catch('memory').exactOptional(),
});
export const assignedConfigSchema: z.ZodType<AssignedConfig> = z.object({
  id: configIdSchema,
  ...blobFields,
});
