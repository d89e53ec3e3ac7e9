import * as z from 'zod';
import type { Parsed } from '../base/parsed.ts';

export const amount = z.number().min(0).max(Number.MAX_SAFE_INTEGER);

/** What a node or a task uses. A value is absent if it could not be measured. */
const usage = z.object({
  /** The CPU time per second: 1 is one busy core. */
  cpuCores: amount.exactOptional(),
  /** The memory in use, without the page cache that the kernel can reclaim. */
  memoryBytes: amount.exactOptional(),
  rxBytesPerSecond: amount.exactOptional(),
  txBytesPerSecond: amount.exactOptional(),
});
export type Usage = Parsed<typeof usage>;

/** The traffic is that of all the task's interfaces, and is absent on the host's own network. */
const taskUsage = z.object({
  id: z.string(),
  serviceId: z.string(),
  serviceName: z.string(),
  /** The name is that of the slot, such as `web.2`. */
  name: z.string(),
  ...usage.shape,
  memoryLimitBytes: amount.exactOptional(),
});
export type TaskUsage = Parsed<typeof taskUsage>;

/**
 * The answer of `GET /shoal/v1/usage`. The figures cover the whole host, and the traffic is that of the interface
 * with the data path's address.
 */
export const nodeUsage = usage.extend({
  /** The rates are averages over this time. */
  intervalMs: amount,
  cpuCount: amount.min(1),
  memoryTotalBytes: amount,
  tasks: z.array(taskUsage),
});
export type NodeUsage = Parsed<typeof nodeUsage>;
