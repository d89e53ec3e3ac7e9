/** Release 0.2 has no report. A part of one can be read from its `GET /shoal/v1/status`. */
import * as z from 'zod';
import {
  LISTED_MAX,
  type NodeReport,
  nodeReport,
  REPORTED_NOTICES_MAX,
  REPORTED_PATHS_MAX,
  REPORTED_PORTS_MAX,
  reportPort,
  statusPort,
} from './node-report.ts';

/** That release keeps no trend of a path, so its average has to do. */
const LOSSY_SHARE = 0.2;

const status = z.object({
  version: z.string(),
  managerReachable: z.boolean(),
  managerProblem: z.string().default('it has no session'),
  warnings: z.array(z.string()).default([]),
  paths: z.array(z.looseObject({ loss: z.number().optional() })).default([]),
  ingress: z.object({
    problems: z.array(z.object({ key: z.string(), serviceName: z.string(), message: z.string() })),
    ports: z.array(statusPort),
  }),
});

/** @returns `undefined` if the answer is malformed. */
export function readOlderStatus(json: unknown): NodeReport | undefined {
  const { data } = status.safeParse(json);
  if (data === undefined) return undefined;
  const { version, managerReachable, managerProblem, warnings, paths, ingress } = data;
  // Its times are by its own clock.
  const since = { ageMs: 0, isFirstSeen: true };
  const notices = [
    ...ingress.problems.slice(0, LISTED_MAX / 2).map(({ key, serviceName, message }) => ({
      code: 'port_taken',
      object: { kind: 'port', name: key },
      text: `${key} of ${serviceName} is not open: ${message}`,
      remedy: 'free the port, or publish another',
    })),
    ...warnings.map((text) => ({
      code: 'node_warning',
      text,
      remedy: "do what the warning says; 'shoal doctor' examines the node",
    })),
  ];
  return nodeReport.safeParse({
    version,
    notices: notices.slice(0, REPORTED_NOTICES_MAX),
    ...(!managerReachable && { cutOff: { error: managerProblem } }),
    faults: [],
    failingPorts: [],
    deafTasks: [],
    failingTasks: [],
    paths: paths.slice(0, REPORTED_PATHS_MAX).map((path) => ({
      ...path,
      since,
      lossy: (path.loss ?? 0) >= LOSSY_SHARE ? since : undefined,
    })),
    ports: ingress.ports.slice(0, REPORTED_PORTS_MAX).map(reportPort),
  }).data;
}
