/** A node answers `GET /shoal/v1/node-report` with what only it knows. Later versions may add optional fields and codes. */
import * as z from 'zod';
import { SEVERITIES } from './codes.js';

export const REPORTED_NOTICES_MAX = 64;
export const REPORTED_PATHS_MAX = 256;
export const REPORTED_PORTS_MAX = 512;
export const NOTICE_CHARS_MAX = 2048;

const name = z.string().max(1024);
const amount = z.number().min(0);

/** A problem that a node finds alone. Ages stand for times, because the clocks of nodes may differ. */
const notice = z.object({
  code: name,
  severity: z.enum(SEVERITIES).optional(),
  /** The text has the form `what is wrong: what to do`. */
  text: z.string().max(NOTICE_CHARS_MAX),
  /** The notice is about this service or network, and other nodes may have the same one. */
  object: z.object({ kind: z.enum(['service', 'network']), name }).optional(),
  /** It is absent if the start is not known. */
  ageMs: amount.optional(),
});
export type Notice = z.infer<typeof notice>;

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
  ageMs: amount,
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

export const nodeReport = z.object({
  version: name,
  notices: z.array(notice).max(REPORTED_NOTICES_MAX),
  paths: z.array(path).max(REPORTED_PATHS_MAX),
  ports: z.array(portCounters).max(REPORTED_PORTS_MAX),
});
export type NodeReport = z.infer<typeof nodeReport>;
