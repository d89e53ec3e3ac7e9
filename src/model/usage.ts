import * as z from 'zod';

/** What a node or a task uses. A value is absent if it could not be measured. */
export interface Usage {
  /** The processor time per second: 1 is one busy core. */
  readonly cpuCores?: number;
  /** The memory in use, without the page cache that the kernel can reclaim. */
  readonly memoryBytes?: number;
  readonly rxBytesPerSecond?: number;
  readonly txBytesPerSecond?: number;
}

/** The traffic is that of all the task's interfaces, and is absent on the host's own network. */
export interface TaskUsage extends Usage {
  readonly id: string;
  readonly serviceId: string;
  readonly serviceName: string;
  /** The name is that of the slot, such as `web.2`. */
  readonly name: string;
  readonly memoryLimitBytes?: number;
}

/**
 * The answer of `GET /shoal/v1/usage`. The figures cover the whole host, and the traffic is that of the interface
 * with the data path's address.
 */
export interface NodeUsage extends Usage {
  /** The rates are averages over this time. */
  readonly intervalMs: number;
  readonly cpuCount: number;
  readonly memoryTotalBytes: number;
  /** These tasks run on the node. */
  readonly tasks: readonly TaskUsage[];
}

export const amount = z.number().min(0).max(Number.MAX_SAFE_INTEGER);
const usage = {
  cpuCores: amount.optional(),
  memoryBytes: amount.optional(),
  rxBytesPerSecond: amount.optional(),
  txBytesPerSecond: amount.optional(),
};

/** This schema checks what another node has sent. JSON cannot hold the `undefined` that its inferred type allows. */
export const nodeUsage = z.object({
  ...usage,
  intervalMs: amount,
  cpuCount: amount.min(1),
  memoryTotalBytes: amount,
  tasks: z.array(
    z.object({
      id: z.string(),
      serviceId: z.string(),
      serviceName: z.string(),
      name: z.string(),
      ...usage,
      memoryLimitBytes: amount.optional(),
    }),
  ),
}) as z.ZodType<NodeUsage>;
