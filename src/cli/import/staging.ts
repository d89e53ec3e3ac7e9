// The forms of a service between import and cutover. Progress is recorded in labels, so that a command that was
// interrupted can be repeated.
import { parseJson } from '../../base/json.js';
import type { Ports, Spec } from './inventory.js';

/** On the imported service until its cutover: a `Pending` as JSON. */
const PENDING_LABEL = 'com.docker.shoal.import';
/** On Docker's service once it has given up its ports. Its previous spec is the original. */
const MOVED_LABEL = 'com.docker.shoal.moved';
/** Stops a global service, which has no number of replicas. */
const NO_NODE = 'node.id==stopped-by-shoal-import';

/** What the cutover restores. */
export interface Pending {
  readonly ports: Ports;
  /** The service must not run in both swarms at once. */
  readonly isExclusive: boolean;
  readonly mode: Spec['Mode'];
  /** Hash of Docker's spec; detects a deployment after the import. */
  readonly digest: string;
}

export function pendingOf({ Labels }: Spec): Pending | undefined {
  const pending = parseJson(Labels?.[PENDING_LABEL] ?? '') as Pending | undefined;
  return Array.isArray(pending?.ports) ? pending : undefined;
}

export const isMoved = ({ Labels }: Spec) => Labels?.[MOVED_LABEL] !== undefined;

export const constraintsOf = ({ TaskTemplate }: Spec) =>
  (TaskTemplate.Placement?.Constraints ?? []).filter((one) => one !== NO_NODE);

export function withConstraints(spec: Spec, Constraints: readonly string[]): Spec {
  const Placement = { ...spec.TaskTemplate.Placement, Constraints };
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement } };
}

/** Without ports; an exclusive service also without tasks. */
function standby(spec: Spec, { isExclusive }: Pending, labels: Spec['Labels']): Spec {
  const closed = {
    ...spec,
    Labels: { ...spec.Labels, ...labels },
    EndpointSpec: { ...spec.EndpointSpec, Ports: [] },
  };
  if (!isExclusive) return closed;
  if ('Global' in spec.Mode) return withConstraints(closed, [...constraintsOf(spec), NO_NODE]);
  return { ...closed, Mode: { Replicated: { Replicas: 0 } } };
}

/** The imported service before its cutover. */
export const staged = (spec: Spec, pending: Pending) =>
  standby(spec, pending, { [PENDING_LABEL]: JSON.stringify(pending) });

/** Docker's service after the cutover. */
export const moved = (spec: Spec, pending: Pending) =>
  standby(spec, pending, { [MOVED_LABEL]: 'true' });

/** The imported service with its ports and tasks. */
export function activated(spec: Spec, { ports, isExclusive, mode }: Pending): Spec {
  const open = { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports: ports } };
  return isExclusive ? { ...withConstraints(open, constraintsOf(spec)), Mode: mode } : open;
}

export function completed(spec: Spec): Spec {
  const { [PENDING_LABEL]: _, ...Labels } = spec.Labels ?? {};
  return { ...spec, Labels };
}
