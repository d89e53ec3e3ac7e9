/** The fields of a task, from which `service-model.ts` derives their types. The schemas check types only. */

import * as z from 'zod';
import { taskClaimsSchema, taskDataSchema } from './data-schemas.ts';
import { TASK_STATES } from './object-values.ts';
import { predecessorSchema, servingSchema } from './readiness.ts';
import * as schemas from './service-schemas.ts';
import { overdueReportSchema, rulingSchema } from './updates/overdue.ts';
import { switchoverSchema } from './updates/switchover.ts';
import {
  genericResourceSchema,
  metaFields,
  nodeIdSchema,
  serviceIdSchema,
  taskIdSchema,
} from './value-schemas.ts';

export const taskContainerSchema = z.object({
  id: z.string(),
  pid: z.number(),
  /** Present after the container has exited. */
  exitCode: z.number().exactOptional(),
});

export const taskStatusSchema = z.object({
  state: z.enum(TASK_STATES),
  atMs: z.number(),
  health: z.enum(['none', 'starting', 'healthy', 'unhealthy']).exactOptional(),
  data: taskDataSchema.exactOptional(),
  /** It stays after the task has ended. */
  serving: servingSchema.exactOptional(),
  /** What the node observes of a task that stays unready. */
  overdue: overdueReportSchema.exactOptional(),
  /** The task counts as ready, although its ports are closed or it fails all probes. */
  outage: z.enum(['closed', 'errors']).exactOptional(),
  /** How often the node has suspended the task for a successor or a fault. */
  suspensions: z.int().min(1).exactOptional(),
  /**
   * The end of the task's switchover, as its node saw it. `passed`: the task has outlasted the
   * monitor period. `failed`: it ended sooner. `reverted`: it failed, and without a manager the node has gone back to the
   * predecessor.
   */
  switchover: z.enum(['passed', 'failed', 'reverted']).exactOptional(),
  /** Progress, such as `started`, or the reason why the task is pending. */
  message: z.string(),
  /** Why the task failed or cannot be scheduled. */
  error: z.string().exactOptional(),
  /** The error's typed causes. A newer release may know more, so read them with `readCauses`. */
  causes: z.array(z.string()).readonly().exactOptional(),
  container: taskContainerSchema.exactOptional(),
  /** Ports published in host mode. */
  ports: z.array(schemas.openPortSchema).exactOptional(),
});

export const taskSchema = z.object({
  id: taskIdSchema,
  ...metaFields,
  serviceId: serviceIdSchema,
  /** Name at the creation of the task. */
  serviceName: z.string(),
  serviceLabels: z.record(z.string(), z.string()),
  /** Replica number from 1; 0 in global modes. */
  slot: z.number(),
  /** Absent until the task is scheduled. */
  nodeId: nodeIdSchema.exactOptional(),
  spec: schemas.taskSpecSchema,
  specVersion: z.number(),
  jobIteration: z.number().exactOptional(),
  desiredState: z.enum(TASK_STATES),
  status: taskStatusSchema,
  /** If the desired state is `ready`: when it changes to `running` (restart delay), by the leader's clock. */
  startsAtMs: z.number().exactOptional(),
  /** When the managers received the states `running` and a terminal one, by the leader's clock. */
  runningAtMs: z.number().exactOptional(),
  endedAtMs: z.number().exactOptional(),
  /** Allocated when the task is scheduled. */
  networks: z.array(schemas.taskNetworkSchema),
  /** Ports of the service when the task was scheduled; the node opens those in `host` mode. */
  ports: z.array(schemas.portConfigSchema),
  /** Named generic resources of the node that are reserved for the task. */
  assignedResources: z.array(genericResourceSchema).exactOptional(),
  /** What the node checks before it starts a pinned replica. */
  claims: taskClaimsSchema.exactOptional(),
  /** The task is not ready until it serves this too. */
  predecessor: predecessorSchema.exactOptional(),
  /** The leader's response to the latest `status.overdue`. */
  ruling: rulingSchema.exactOptional(),
  /** How the task takes over from an earlier one of its replica. */
  switchover: switchoverSchema.exactOptional(),
});
