/** A node answers `GET /shoal/v1/node-report` with what only it knows. Later versions may add optional fields and codes. */

import * as z from 'zod';
import { SWARM_ADDRESSES_MAX } from '../../../model/floating-addresses.ts';
import { type DetectedProblem, SEVERITIES } from '../../../model/problem-codes.ts';
import { DEPENDENCIES_MAX } from '../../../model/releases.ts';

export const REPORTED_NOTICES_MAX = 64;
export const REPORTED_PATHS_MAX = 256;
export const REPORTED_PORTS_MAX = 512;
export const REPORTED_OUTCOMES_MAX = 256;
/** The other lists of a report have this limit. */
export const LISTED_MAX = 64;
export const NOTICE_CHARS_MAX = 2048;

const name = z.string().max(1024);
const amount = z.number().min(0);

const text = z.string().max(NOTICE_CHARS_MAX);
const portNumbers = z.array(z.int().min(0).max(65_535)).max(LISTED_MAX);

/** Something began this long ago. Ages stand for times, because the clocks of nodes may differ. */
const age = z.object({
  ageMs: amount,
  /** The node has no record of the start, which may have been earlier. */
  isFirstSeen: z.boolean().optional(),
});
export type Age = z.infer<typeof age>;

const detectedProblem: z.ZodType<DetectedProblem> = z.object({
  code: name,
  severity: z.enum(SEVERITIES).optional(),
  text,
  remedy: text,
  object: z.object({ kind: z.enum(['network', 'port']), name }).optional(),
  since: age.optional(),
});

/** The fields are those of `PathStatus`. */
const path = z.object({
  node: name,
  state: name,
  transport: name,
  cause: name,
  via: name.optional(),
  rttMs: amount.optional(),
  loss: amount.max(1).optional(),
  mtuBytes: amount.optional(),
  since: age,
  lossy: age.optional(),
  slow: age.extend({ usualRttMs: amount }).optional(),
});
export type ReportedPath = z.infer<typeof path>;

/** The counters begin when the port opens. A flow is a TCP connection or a UDP client. */
const portCounters = z.object({
  /** The form is `tcp/80`. */
  port: name,
  service: name,
  flows: amount,
  openFlows: amount,
  bytesUp: amount,
  bytesDown: amount,
  /** These flows reached no task. */
  failures: amount,
  /** The service's labels denied these flows. */
  refused: amount,
  readyTasks: amount,
});
export type PortCounters = z.infer<typeof portCounters>;

/** The fields are those of `PortOutcomes`. A later release may add ways and outcomes. */
const SLICES_MAX = 128;
const outcomes = z.object({
  way: name,
  subject: name,
  port: amount,
  seen: z.array(name).max(LISTED_MAX),
  slices: z
    .array(
      z.object({ ageMs: amount, startAgeMs: amount.optional(), counts: z.record(name, amount) }),
    )
    .max(SLICES_MAX),
});
export type ReportedOutcomes = z.infer<typeof outcomes>;

/** No task of the service on this node listens on its target ports. The fields describe the oldest one. */
const nonListeningTask = z.object({
  service: name,
  listensOn: portNumbers,
  /** The task listens on these ports only at 127.0.0.1 or ::1. */
  onLoopback: portNumbers.optional(),
  since: age,
});
export type NonListeningTask = z.infer<typeof nonListeningTask>;

/** A task still sends to `address`, which was the virtual IP of the service named `server` on the network with this id. */
const staleAddress = z.object({
  task: name,
  server: name,
  network: name,
  address: name,
  since: age,
});
export type StaleAddress = z.infer<typeof staleAddress>;

/** The fields are those of `AddressStatus`. */
const floatingAddress = z.object({
  address: name,
  state: name,
  link: name.optional(),
  obstacle: name.optional(),
  error: text.optional(),
  holder: name.optional(),
  servedCount: z.number().optional(),
  foreignMac: name.optional(),
});
export type ReportedAddress = z.infer<typeof floatingAddress>;

export const REPORTED_ROUTES_MAX = 512;
const routeKey = { networkId: name, prefix: name };
const observedGateways = z
  .array(z.object({ node: name, state: name }))
  .max(LISTED_MAX)
  .readonly();

/** `RouteFacts` of the routes feature describes the fields. */
/** Parts of a routed prefix that subnets on the node hide. */
const hidden = z.array(name).max(LISTED_MAX).readonly().optional();
const networkRoutes = z.object({
  used: z
    .array(z.object({ ...routeKey, selected: name.optional(), gateways: observedGateways, hidden }))
    .max(REPORTED_ROUTES_MAX),
  served: z
    .array(z.object({ ...routeKey, state: name, error: text.optional(), hidden }))
    .max(REPORTED_ROUTES_MAX),
  failures: z
    .array(z.object({ name, conflicts: z.array(name).max(LISTED_MAX), error: text.optional() }))
    .max(LISTED_MAX),
});

const fault = z.object({
  id: name,
  /** The text ends with the names of the nodes. */
  text: name,
  by: name,
  kind: name,
  /** A loss drops this share, and a delay takes this many milliseconds. */
  amount: z.number().optional(),
  planes: z.array(name).max(LISTED_MAX),
  ageMs: amount,
  leftMs: amount,
});
export type ReportedFault = z.infer<typeof fault>;

/** Network policy has denied these flows, or would deny them in the mode `enforce`. */
const refusedFlow = z.object({
  /** The rules of this service have decided. An attachment has only those of its network and the swarm. */
  service: name.optional(),
  /** The other end. */
  peer: name,
  isOutside: z.boolean(),
  /** The text names both ends and the port. */
  text,
  verdict: z.enum(['audited', 'denied']),
  count: amount,
  since: age,
  lastAgeMs: amount,
});
export type RefusedFlow = z.infer<typeof refusedFlow>;

/** A client of a service that enforces rules has used this port, and is `admitted` still, or `revoked`; or it is `denied` again and again. */
const guardedClient = z.object({
  service: name,
  peer: name,
  port: name,
  state: name,
  lastAgeMs: amount,
});
export type GuardedClient = z.infer<typeof guardedClient>;

/** A task of the HTTP proxy runs on this node. */
const DIGEST_PARTS_MAX = 64;
const httpProxy = z.object({
  service: name,
  /** This identifies the routes and certificates that Caddy has loaded. */
  digest: z.array(name).max(DIGEST_PARTS_MAX).optional(),
  /** The kind is `refused` or `silent`. */
  failure: z.object({ kind: name, error: text }).optional(),
  missingNetworks: z.array(name).max(LISTED_MAX),
  since: age,
});

/** A node reports the requests that have ended within this time. */
export const RECENT_REQUESTS_MS = 20_000;
/** The upper bounds of the buckets of latency. One more bucket has all slower requests. */
export const LATENCY_BOUNDS_MS = [1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];

/** An upgrade to WebSocket counts as `2xx`. A request is `unanswered` if its client gave up before the answer began. */
const requestCounts = z.object({
  '2xx': amount,
  '3xx': amount,
  '4xx': amount,
  '5xx': amount,
  unanswered: amount,
});
export type RequestCounts = z.infer<typeof requestCounts>;

/** The HTTP proxy on this node has had these requests for a service within `RECENT_REQUESTS_MS`. */
const serviceRequests = z.object({
  service: name,
  counts: requestCounts,
  /** This many of the `4xx` were 403 or 429. */
  denied: amount,
  /** These requests have waited 10 s or more, in which the service answered nothing. They are not in `counts` yet. */
  stalled: amount,
  /** The number of answers in each bucket of `LATENCY_BOUNDS_MS`. */
  latency: z.array(amount).length(LATENCY_BOUNDS_MS.length + 1),
});
export type ServiceRequests = z.infer<typeof serviceRequests>;

export const nodeReport = z.object({
  version: name,
  /** The problems that the node has detected alone. */
  notices: z.array(detectedProblem).max(REPORTED_NOTICES_MAX),
  /** `cutOff` is present while the node reaches no manager with a quorum. `error` says why it has no session at all. */
  cutOff: z.object({ since: age.optional(), error: text.optional() }).optional(),
  /** Only a manager reports these. Each names two connected managers by node ID, of which `from` cannot dial `to`. */
  oneWayLinks: z
    .array(z.object({ from: name, to: name, ageMs: amount }))
    .max(LISTED_MAX)
    .optional(),
  /** Only a manager reports this: the workers that it has asked cannot dial it. */
  isUnreachedByWorkers: z.boolean().optional(),
  /** This link has the data path address. The overlays were sized for `startMtuBytes`. */
  link: z.object({ name, mtuBytes: amount, startMtuBytes: amount }).optional(),
  /** The value of the label `shoal.uplinks`, which reaches the managers a little later. */
  uplinks: name.optional(),
  faults: z.array(fault).max(LISTED_MAX),
  outcomes: z.array(outcomes).max(REPORTED_OUTCOMES_MAX).optional(),
  deafTasks: z.array(nonListeningTask).max(LISTED_MAX),
  /** These tasks have not bound one of their published UDP ports. */
  unboundUdpTasks: z.array(nonListeningTask).max(LISTED_MAX).optional(),
  /** The ports of these services are closed here, because `shoal.bind` or `--ingress-bind` matches no address. */
  addresslessServices: z.array(name).max(LISTED_MAX).optional(),
  /** The first service of each pair has connected to the second, or has asked for its name. */
  dependencies: z
    .array(z.tuple([name, name]).readonly())
    .max(DEPENDENCIES_MAX)
    .optional(),
  staleAddresses: z.array(staleAddress).max(LISTED_MAX).optional(),
  /** These tasks do not listen on the port of the label `shoal.http.port`. */
  deafRoutes: z.array(nonListeningTask).max(LISTED_MAX).optional(),
  httpProxies: z.array(httpProxy).max(LISTED_MAX).optional(),
  /** Services without recent requests are left out. */
  requests: z.array(serviceRequests).max(REPORTED_PORTS_MAX).optional(),
  refusedFlows: z.array(refusedFlow).max(LISTED_MAX).optional(),
  guardedClients: z.array(guardedClient).max(REPORTED_OUTCOMES_MAX).optional(),
  /** The ids of the node's tasks that fail the check of the label `shoal.check`. */
  failingTasks: z.array(name).max(LISTED_MAX),
  /** The OOM killer has lately ended `count` processes of a task that still runs. */
  oomKills: z
    .array(z.object({ task: name, count: amount, withinMs: amount }))
    .max(LISTED_MAX)
    .optional(),
  /** A brief report has only the paths that are not ordinary, and no ports. */
  paths: z.array(path).max(REPORTED_PATHS_MAX),
  ports: z.array(portCounters).max(REPORTED_PORTS_MAX),
  addresses: z.array(floatingAddress).max(SWARM_ADDRESSES_MAX).optional(),
  networkRoutes: networkRoutes.optional(),
});
export type NodeReport = z.infer<typeof nodeReport>;

/** The fields of an entry of `ingress.ports` in a node's status that its report summarizes. */
interface StatusPort {
  readonly key: string;
  readonly serviceName: string;
  readonly accepted: number;
  readonly active: number;
  readonly bytesUp: number;
  readonly bytesDown: number;
  readonly ends: Readonly<Record<string, number>>;
  readonly refusals: Readonly<Record<string, number>>;
  readonly backends: { readonly ready: number };
}

export function reportPort(port: StatusPort): PortCounters {
  const { no_backend = 0, unreachable = 0, limit = 0 } = port.ends;
  return {
    port: port.key,
    service: port.serviceName,
    flows: port.accepted,
    openFlows: port.active,
    bytesUp: port.bytesUp,
    bytesDown: port.bytesDown,
    failures: no_backend + unreachable + limit,
    refused: Object.values(port.refusals).reduce((a, b) => a + b, 0),
    readyTasks: port.backends.ready,
  };
}
