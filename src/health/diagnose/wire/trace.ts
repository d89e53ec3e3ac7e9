/** `shoal trace` calls `watch` on all nodes, `request` on one, then `sightings` on all. */
import * as z from 'zod';
import { nameField, port, run, textField } from './fields.ts';

/** The client's initial sequence number identifies the connection. */
const sequence = z.uint32().min(2).multipleOf(2);

export const watchRequest = z.object({ run, service: nameField, sequence });
export type WatchRequest = z.infer<typeof watchRequest>;

/** The node's tasks of the service, with the TCP ports that they listen on. */
export const watched = z.array(z.object({ taskId: nameField, listening: z.array(port) }));
export type Watched = z.infer<typeof watched>;

export const TRACE_HTTP_PATH = /^\/[!-~]{0,2000}$/;

export const traceRequest = z.object({
  service: nameField,
  sequence,
  network: nameField.optional(),
  /** Names the service or container whose endpoint is the client. */
  as: nameField.optional(),
  isPublished: z.boolean(),
  port: port.optional(),
  /** Used if neither the request nor the service names a port. */
  listeningPort: port.optional(),
  httpPath: z.string().regex(TRACE_HTTP_PATH).optional(),
});
export type TraceRequest = z.infer<typeof traceRequest>;

export const traced = z.object({
  service: nameField,
  client: textField,
  entry: z.enum(['vip', 'dnsrr', 'published']),
  /** `address` is absent if the name did not resolve. */
  address: nameField.optional(),
  port,
  targetPort: port,
  /** The published port has the mode `host`. */
  isHostMode: z.boolean().optional(),
  /** The service's tasks as the client's node knows them. */
  tasks: z.array(
    z.object({
      taskId: nameField,
      name: nameField,
      node: nameField,
      addresses: z.array(nameField),
      isReady: z.boolean(),
    }),
  ),
  paths: z.array(
    z.object({
      node: nameField,
      state: nameField,
      rttMs: z.number().optional(),
      uplink: nameField.optional(),
      peerUplink: nameField.optional(),
    }),
  ),
  /** `policy` is absent if no policy applies. */
  policy: z
    .object({ verdict: nameField, reason: textField, remedy: textField.optional() })
    .optional(),
  /** The task that the proxy of a published port chose. */
  taskId: nameField.optional(),
  /** `result`: `ok` or an errno name. */
  connect: z.object({ result: nameField, ms: z.number() }).optional(),
  /** `line`: the first of the response; empty without one. */
  http: z.object({ line: textField, ms: z.number() }).optional(),
});
export type Traced = z.infer<typeof traced>;

/** The step `route` traces a connection to an address behind a network route. It involves only the client's node. */
export const routeTraceRequest = traceRequest
  .pick({ sequence: true, httpPath: true })
  .extend({ address: z.union([z.ipv4(), z.ipv6()]), port, as: nameField });
export type RouteTraceRequest = z.infer<typeof routeTraceRequest>;

export const routeTraced = traced
  .pick({ client: true, paths: true, policy: true, connect: true, http: true })
  .extend({
    destination: nameField,
    /** In the label's syntax. */
    route: z.string(),
    hasConflict: z.boolean(),
    /** The link that the packet takes instead, if a local subnet of the client hides the address. */
    bypass: z.string().optional(),
    /** The ID of the gateway node in use. */
    selected: nameField.optional(),
    gateways: z.array(z.object({ node: nameField, state: nameField })),
  });
export type RouteTraced = z.infer<typeof routeTraced>;

/** Segments of the connection's handshake, in the order of their time. */
export const sightings = z.array(
  z.object({
    at: z.enum(['underlay', 'task']),
    kind: z.enum(['request', 'accept', 'reset']),
    server: nameField,
  }),
);
export type TraceObservations = z.infer<typeof sightings>;
