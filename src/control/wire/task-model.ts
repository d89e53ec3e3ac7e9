import * as z from 'zod';
import type { Parsed } from '../../base/parsed.js';
import { taskClaimsSchema, taskDataSchema } from '../../model/data-schemas.js';
import { predecessorSchema, servingSchema } from '../../model/readiness.js';
import {
  PUBLISHED_PORTS_MAX,
  TASK_STATES,
  type TaskObject,
  type TaskState,
  type TaskStatus,
} from '../../model/service-model.js';
import {
  openPortSchema,
  portConfigSchema,
  taskNetworkSchema,
  taskSpecSchema,
} from '../../model/service-schemas.js';
import type { ConfigId, TaskId, Templating } from '../../model/swarm-model.js';
import {
  configIdSchema,
  genericResourceSchema,
  nodeIdSchema,
  secretIdSchema,
  serviceIdSchema,
  taskIdSchema,
  textSchema,
} from '../../model/value-schemas.js';

/** Status reports per message. */
export const REPORTS_MAX = 1_024;

/** A task as sent to its node. */
export interface AssignedTask extends TaskObject {
  /** Set if the image may have to be pulled. */
  readonly registryAuth?: string;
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
const number = z.number();

const stateSchema: z.ZodType<TaskState> = z.enum(TASK_STATES);

const statusFields = {
  state: stateSchema,
  atMs: number,
  health: z.enum(['none', 'starting', 'healthy', 'unhealthy']).exactOptional(),
  data: taskDataSchema.exactOptional(),
  serving: servingSchema.exactOptional(),
};
const containerStatusFields = { pid: number, exitCode: number.exactOptional() };
const statusSchema: z.ZodType<TaskStatus> = z.object({
  ...statusFields,
  message: text,
  error: text.exactOptional(),
  container: z.object({ id: text, ...containerStatusFields }).exactOptional(),
  ports: z.array(openPortSchema).exactOptional(),
});

/** Sent by nodes, so sizes are limited. Excludes the states that only managers set. */
export const reportSchema: z.ZodType<TaskReport> = z.object({
  taskId: taskIdSchema,
  status: z.object({
    ...statusFields,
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
    container: z.object({ id: textSchema, ...containerStatusFields }).exactOptional(),
    ports: z.array(openPortSchema).max(PUBLISHED_PORTS_MAX).exactOptional(),
  }),
});

export const assignedTaskSchema: z.ZodType<AssignedTask> = z.object({
  id: taskIdSchema,
  version: number,
  createdAtMs: number,
  updatedAtMs: number,
  serviceId: serviceIdSchema,
  serviceName: text,
  serviceLabels: labels,
  slot: number,
  nodeId: nodeIdSchema.exactOptional(),
  spec: taskSpecSchema,
  specVersion: number,
  jobIteration: number.exactOptional(),
  desiredState: stateSchema,
  status: statusSchema,
  startsAtMs: number.exactOptional(),
  runningAtMs: number.exactOptional(),
  endedAtMs: number.exactOptional(),
  networks: z.array(taskNetworkSchema),
  ports: z.array(portConfigSchema),
  assignedResources: z.array(genericResourceSchema).exactOptional(),
  claims: taskClaimsSchema.exactOptional(),
  predecessor: predecessorSchema.exactOptional(),
  registryAuth: text.exactOptional(),
});

const blobFields = {
  name: text,
  templating: z.object({ name: text, options: labels }).exactOptional(),
  data: text,
};
export const assignedSecretSchema = z.object({
  id: secretIdSchema,
  ...blobFields,
  /** Changes with the secret's labels. Older managers send neither this field nor `storage`. */
  version: number.exactOptional(),
  /** `default`: as `ClusterFacts.savesSecrets` says. Absent: in memory. */
  storage: z.enum(['disk', 'memory', 'default']).catch('memory').exactOptional(),
});
export const assignedConfigSchema: z.ZodType<AssignedConfig> = z.object({
  id: configIdSchema,
  ...blobFields,
});
