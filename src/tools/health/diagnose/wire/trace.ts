/** `shoal trace` calls `watch` on all nodes, `request` on one, then `sightings` on all. */
import * as z from 'zod';
import { name, port, run, text } from './fields.js';

/** The client's initial sequence number identifies the connection. */
const sequence = z.uint32().min(2).multipleOf(2);

export const watchRequest = z.object({ run, service: name, sequence });
export type WatchRequest = z.infer<typeof watchRequest>;

/** The node's tasks of the service, with the TCP ports that they listen on. */
export const watched = z.array(z.object({ taskId: name, listening: z.array(port) }));
export type Watched = z.infer<typeof watched>;

export const HTTP_PATH = /^\/[!-~]{0,2000}$/;

export const traceRequest = z.object({
  service: name,
  sequence,
  network: name.optional(),
  /** Names the service or container whose endpoint is the client. */
  as: name.optional(),
  isPublished: z.boolean(),
  port: port.optional(),
  /** Used if neither the request nor the service names a port. */
  listeningPort: port.optional(),
  httpPath: z.string().regex(HTTP_PATH).optional(),
});
export type TraceRequest = z.infer<typeof traceRequest>;

export const traced = z.object({
  service: name,
  client: text,
  entry: z.enum(['vip', 'dnsrr', 'published']),
  /** This is absent if the name did not resolve. */
  address: name.optional(),
  port,
  targetPort: port,
  /** These are the service's tasks as the client's node knows them. */
  tasks: z.array(
    z.object({ taskId: name, name, node: name, addresses: z.array(name), isReady: z.boolean() }),
  ),
  paths: z.array(z.object({ node: name, state: name, rttMs: z.number().optional() })),
  /** This is absent if no policy applies, and if the client's agent is older than policy. */
  policy: z.object({ verdict: name, reason: text, remedy: text.optional() }).optional(),
  /** The task that the proxy of a published port chose. */
  taskId: name.optional(),
  /** `result`: `ok` or an errno name. */
  connect: z.object({ result: name, ms: z.number() }).optional(),
  /** `line`: the first of the response; empty without one. */
  http: z.object({ line: text, ms: z.number() }).optional(),
});
export type Traced = z.infer<typeof traced>;

/** Segments of the connection's handshake, in the order of their time. */
export const sightings = z.array(
  z.object({
    at: z.enum(['underlay', 'task']),
    kind: z.enum(['request', 'accept', 'reset']),
    /** Address of the task. */
    server: name,
  }),
);
export type Sightings = z.infer<typeof sightings>;
