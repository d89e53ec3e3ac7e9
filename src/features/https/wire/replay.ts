/** The leader asks a node with a proxy to replay recently failed requests against one task of each version (ADR 65). */
import * as z from 'zod';

export const REPLAY_PATH = '/shoal/v1/https/replay';
/** One replay repeats this many failed requests, and adds one for the route's own path. */
export const REPLAYED_REQUESTS = 4;
/** The access log truncates a path at 260 characters, and a truncated path names another resource. */
export const REPLAYABLE = { path: /^\/[!-~]{0,258}$/, host: /^[\w.-]{1,253}$/ };

const failedRequests = z
  .array(
    z.object({
      host: z.string().regex(REPLAYABLE.host),
      path: z.string().regex(REPLAYABLE.path),
      isTls: z.boolean(),
      client: z.string().regex(/^[!-~]{0,64}$/),
    }),
  )
  .max(REPLAYED_REQUESTS);
export type FailedRequest = z.infer<typeof failedRequests>[number];

const target = z.object({
  /** The task's address on the route's network. */
  address: z.union([z.ipv4(), z.ipv6()]),
  /** Selects among the route's ports while an update moves the port. */
  httpPort: z.int().min(1).max(65_535).optional(),
});
export type ReplayTarget = z.infer<typeof target>;

export const replayRequest = z.object({
  service: z.string().max(1024),
  old: target,
  new: target,
  /** Replay these, which failed at another node, instead of the node's own. */
  requests: failedRequests.optional(),
  /** Only return the node's own, for a second node to replay (ADR 101). */
  listsOnly: z.boolean().optional(),
});
export type ReplayRequest = z.infer<typeof replayRequest>;

const count = z
  .int()
  .min(0)
  .max(REPLAYED_REQUESTS + 1);
/** The number of requests that each task failed. */
const failures = z.object({ old: count, new: count });
export type ReplayFailures = z.infer<typeof failures>;
/** `failures` is absent if the node has nothing to replay. */
export const replayResponse = z.object({
  failures: failures.optional(),
  requests: failedRequests.optional(),
});
