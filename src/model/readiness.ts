/** What nodes and managers tell each other about the ports that tasks serve (ADR 62). */

import * as z from 'zod';
import type { Parsed } from '../base/parsed.ts';
import { readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

export const WARNING_CHARS_MAX = 512;
/** A task reports this many ports of each protocol, the lowest first. */
export const SERVED_PORTS_MAX = 32;

const port = z.int().min(1).max(65_535);
const ports = z.array(port).max(SERVED_PORTS_MAX).readonly();
const common = {
  /** The ports that a successor is expected to open too. Those that a probe covers are left out. */
  tcp: ports,
  udp: ports,
  /** The probes of the host names got a status below 500. */
  answersWell: z.literal(true).exactOptional(),
  /** With `answersWell`: the highest of those statuses. */
  httpStatus: z.int().min(0).max(999).exactOptional(),
  /** How long the task took to open its ports and pass its probes. */
  startupMs: z.int().min(0).exactOptional(),
  /** Ports that only one replica serves at a time. In a task's status, that replica is another one. */
  standbyPorts: ports.exactOptional(),
};

export const servingSchema = z.object({
  ...common,
  /** The port that the task has for host names without a port of their own. */
  httpPort: port.exactOptional(),
  /** What the task lacks although it counts as ready. */
  warning: z.string().max(WARNING_CHARS_MAX).exactOptional(),
});
export const predecessorSchema = z.object({
  ...common,
  /** No task of the service goes on serving, so holding flows back from the successor would help no client. */
  isLast: z.literal(true).exactOptional(),
  /** The replaced task is broken, and `answersWell` describes an earlier version. */
  isBroken: z.literal(true).exactOptional(),
});

export type TaskServing = Parsed<typeof servingSchema>;
/** What the task served that an update replaces. */
export type Predecessor = Parsed<typeof predecessorSchema>;

/** `shoal.ready-timeout=off` disables every rule that stops or reverts a deployment because of how its tasks respond. */
export const usesHeuristics = (labels: Labels): boolean =>
  readLabel('shoal.ready-timeout', labels) > 0;

/** Returns the labels from which routes are derived: those of the spec, and the ports that the tasks really have. */
export function withTaskPorts(service: {
  readonly spec: { readonly labels: Labels };
  readonly httpPorts?: readonly number[];
}): Labels {
  const { httpPorts } = service;
  const { labels } = service.spec;
  if (httpPorts === undefined) return labels;
  // Readers of `shoal.http.port` get the detected port too.
  const detected = labels['shoal.http.port'] === undefined && {
    'shoal.http.port': `${httpPorts[0]}`,
    'shoal.http.port-detected': 'true',
  };
  return { ...labels, ...detected, 'shoal.http.task-ports': httpPorts.join() };
}

export function withoutDetectedPort(labels: Labels): Labels {
  const { 'shoal.http.port': _, ...others } = labels;
  return 'shoal.http.port-detected' in labels ? others : labels;
}

/** Returns the ports to which requests go. There are several while an update moves the port. */
export const readHttpPorts = (labels: Labels): readonly number[] =>
  readLabel('shoal.http.task-ports', labels) ?? [readLabel('shoal.http.port', labels)];
