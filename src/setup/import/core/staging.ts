// The forms of a service between import and cutover. Progress is recorded in labels, so that a command that was
// interrupted can be repeated.
import { createHash } from 'node:crypto';
import { parseJson } from '../../../base/json.ts';
import type { PortsJson, ServiceJson, ServiceSpecJson } from '../../../cli/client/docker-json.ts';
import {
  IMPORT_CONSTRAINT_LABEL,
  IMPORT_PENDING_LABEL,
  NO_NODE,
} from '../../../model/import-pin.ts';

/** Docker's service gets this label once it has given up its ports. Its previous spec is the original. */
const MOVED_LABEL = 'com.docker.shoal.moved';
/** No image has this file. */
const NO_PROGRAM = '/shoal-import-check/this-failure-is-intended';

/** The cutover restores these settings. */
export interface Pending {
  readonly ports: PortsJson;
  /** The service must not run in both swarms at once. */
  readonly isExclusive: boolean;
  readonly mode: ServiceSpecJson['Mode'];
  /** Hash of Docker's spec; detects a deployment after the import. */
  readonly digest: string;
  /** Keep the tasks that Docker starts during the cutover at their data. */
  readonly dockerConstraints?: readonly string[];
}

/** Assigned port numbers count as part of the spec, because a return to Docker writes them into it. */
export function digestSpec({ Spec, Endpoint }: ServiceJson): string {
  const Ports = Endpoint?.Ports ?? [];
  const spec =
    Ports.length === 0 ? Spec : { ...Spec, EndpointSpec: { ...Spec.EndpointSpec, Ports } };
  return createHash('sha256').update(JSON.stringify(spec)).digest('base64url');
}

export function pendingOf({ Labels }: ServiceSpecJson): Pending | undefined {
  const pending = parseJson(Labels?.[IMPORT_PENDING_LABEL] ?? '') as Pending | undefined;
  return Array.isArray(pending?.ports) ? pending : undefined;
}

export const isMoved = ({ Labels }: ServiceSpecJson) => Labels?.[MOVED_LABEL] !== undefined;

export const constraintsOf = ({ TaskTemplate }: ServiceSpecJson) =>
  (TaskTemplate.Placement?.Constraints ?? []).filter((one) => one !== NO_NODE);

export function withConstraints(
  spec: ServiceSpecJson,
  Constraints: readonly string[],
): ServiceSpecJson {
  const Placement = { ...spec.TaskTemplate.Placement, Constraints };
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement } };
}

const constrained = (spec: ServiceSpecJson, more: readonly string[] = []) =>
  more.length === 0 ? spec : withConstraints(spec, [...constraintsOf(spec), ...more]);

/** Replaces the constraint of an earlier import. If it is the same, the operator's changes stay. */
export function withDataConstraint(
  spec: ServiceSpecJson,
  constraint: string | undefined,
): ServiceSpecJson {
  const before = spec.Labels?.[IMPORT_CONSTRAINT_LABEL];
  if (constraint === undefined || constraint === before) return spec;
  const others = (spec.TaskTemplate.Placement?.Constraints ?? []).filter(
    (one) => one !== before && one !== constraint,
  );
  const Labels = { ...spec.Labels, [IMPORT_CONSTRAINT_LABEL]: constraint };
  return withConstraints({ ...spec, Labels }, [...others, constraint]);
}

/** Pins take the place of the constraint that an earlier import has added. */
export function withPinLabel(spec: ServiceSpecJson): ServiceSpecJson {
  const { [IMPORT_CONSTRAINT_LABEL]: before, ...others } = spec.Labels ?? {};
  const pinned = { ...spec, Labels: { ...others, 'shoal.volumes': 'pinned' } };
  const kept = (spec.TaskTemplate.Placement?.Constraints ?? []).filter((one) => one !== before);
  return before === undefined ? pinned : withConstraints(pinned, kept);
}

/** Returns the spec without ports, and for an exclusive service also without tasks. */
function standby(
  spec: ServiceSpecJson,
  { isExclusive }: Pending,
  labels: ServiceSpecJson['Labels'],
): ServiceSpecJson {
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
export const staged = (spec: ServiceSpecJson, pending: Pending) =>
  standby(spec, pending, { [IMPORT_PENDING_LABEL]: JSON.stringify(pending) });

/** Docker's service after the cutover. */
export const moved = (spec: ServiceSpecJson, pending: Pending) =>
  standby(constrained(spec, pending.dockerConstraints), pending, { [MOVED_LABEL]: 'true' });

/**
 * Returns the update that gives a moved service back to Docker. A rollback would assign new port numbers, and any node.
 */
export function returned(
  { Spec: spec, PreviousSpec }: ServiceJson,
  pending: Pending,
): ServiceSpecJson | 'rollback' {
  if (!isMoved(spec)) return spec;
  const { ports: Ports, dockerConstraints = [] } = pending;
  // The service was updated in Docker after the cutover had begun.
  if (PreviousSpec === undefined || isMoved(PreviousSpec))
    return withoutLabel(activated(spec, pending), MOVED_LABEL);
  const { EndpointSpec } = PreviousSpec;
  const hasAssigned = EndpointSpec?.Ports?.some(
    (one) => !one.PublishedPort && one.PublishMode !== 'host',
  );
  if (!hasAssigned && dockerConstraints.length === 0) return 'rollback';
  const numbered = hasAssigned
    ? { ...PreviousSpec, EndpointSpec: { ...EndpointSpec, Ports } }
    : PreviousSpec;
  return constrained(numbered, dockerConstraints);
}

/** A returned service without the constraints that led it to its data. Docker replaces no task for that. */
export function released(
  spec: ServiceSpecJson,
  { dockerConstraints = [] }: Pending,
): ServiceSpecJson {
  const constraints = constraintsOf(spec);
  const own = constraints.slice(0, constraints.length - dockerConstraints.length);
  const isHeld =
    dockerConstraints.length > 0 &&
    constraints.slice(own.length).join() === dockerConstraints.join();
  return isHeld ? withConstraints(spec, own) : spec;
}

/** The imported service with its ports and tasks. */
export function activated(
  spec: ServiceSpecJson,
  { ports, isExclusive, mode }: Pending,
): ServiceSpecJson {
  const open = { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports: ports } };
  return isExclusive ? { ...withConstraints(open, constraintsOf(spec)), Mode: mode } : open;
}

/**
 * An exclusive service whose tasks are scheduled, get their image and bind mounts, and then fail to start. They have no
 * volumes: a volume driver might take one away from Docker's task.
 *
 * @param id Tells the tasks from those of other rehearsals.
 */
export function rehearsal(spec: ServiceSpecJson, pending: Pending, id: string): ServiceSpecJson {
  const ports = pending.ports.filter(({ PublishMode }) => PublishMode === 'host');
  const { TaskTemplate, ...rest } = activated(spec, { ...pending, ports });
  const Mounts = (TaskTemplate.ContainerSpec.Mounts ?? []).filter(({ Type }) => Type === 'bind');
  const ContainerSpec = {
    ...TaskTemplate.ContainerSpec,
    Command: [NO_PROGRAM],
    Args: [id],
    Mounts,
  };
  const UpdateConfig = { ...rest.UpdateConfig, Parallelism: 0, FailureAction: 'continue' };
  return {
    ...rest,
    // No spec of Docker has this digest, so no import takes the rehearsal for the service.
    Labels: { ...rest.Labels, [IMPORT_PENDING_LABEL]: JSON.stringify({ ...pending, digest: '' }) },
    TaskTemplate: { ...TaskTemplate, ContainerSpec, RestartPolicy: { Condition: 'none' } },
    UpdateConfig,
  };
}

export const withoutRehearsal = ({ Spec, PreviousSpec }: ServiceJson): ServiceSpecJson =>
  pendingOf(Spec)?.digest === '' ? (PreviousSpec ?? Spec) : Spec;

export const completed = (spec: ServiceSpecJson) => withoutLabel(spec, IMPORT_PENDING_LABEL);

function withoutLabel(spec: ServiceSpecJson, key: string): ServiceSpecJson {
  const { [key]: _, ...Labels } = spec.Labels ?? {};
  return { ...spec, Labels };
}
