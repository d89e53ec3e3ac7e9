/** Decides which tasks an update must replace. The updater and every report on an update share this comparison. */
import { fitsPlacement } from '../constraint.ts';
import { isUnplugged } from '../devices.ts';
import type { PortConfig, ServiceObject, TaskObject } from '../service-model.ts';
import type { NodeObject } from '../swarm-model.ts';
import { readSocketRights, withSocketRole } from '../task-socket.ts';
import { isTrustedWith } from '../untrusted.ts';

const ROLE_LABEL = 'shoal.docker-socket';

type Difference = 'none' | 'placement' | 'task';

interface TaskVersion extends Pick<TaskObject, 'spec' | 'serviceLabels'> {
  readonly ports: readonly PortConfig[];
}

interface Subject {
  readonly service: ServiceObject;
  nodeOf(task: TaskObject): NodeObject | undefined;
}

/** Finds tasks that an update must replace. The comparison is cached per spec version. */
export class Outdated {
  readonly #subject: Subject;
  readonly #differences = new Map<number, Difference>();

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  has(task: TaskObject): boolean {
    const { specVersion, spec } = this.#subject.service;
    // A rollback restores a version with its number, but may give its socket a stricter role than its tasks have.
    const hasOtherRole = task.serviceLabels[ROLE_LABEL] !== spec.labels[ROLE_LABEL];
    const difference = hasOtherRole
      ? this.#compare(task)
      : this.#differences.getOrInsertComputed(task.specVersion, (version) =>
          version === specVersion ? 'none' : this.#compare(task),
        );
    if (difference !== 'placement') return difference === 'task';
    // Changed placement does not replace tasks on nodes that satisfy the new constraints.
    const node = this.#subject.nodeOf(task);
    return node === undefined || !isAllowed(this.#subject, node);
  }

  #compare(task: TaskObject): Difference {
    const { service } = this.#subject;
    const { task: spec, labels: serviceLabels } = service.spec;
    return compareVersions(task, { spec, ports: service.endpoint.ports, serviceLabels });
  }
}

const rightsOf = ({ serviceLabels, spec }: TaskVersion) =>
  readSocketRights(withSocketRole(serviceLabels, spec.container));

export function compareVersions(task: TaskVersion, wanted: TaskVersion): Difference {
  const { placement: before, ...old } = task.spec;
  const { placement: after, ...now } = wanted.spec;
  if (!isSame(old, now) || !isSame(task.ports, wanted.ports)) return 'task';
  // A task keeps the socket with which it has started, and the connections on it.
  if (!isSame(rightsOf(task), rightsOf(wanted))) return 'task';
  return isSame(before, after) ? 'none' : 'placement';
}

/** Returns whether the node satisfies the service's present constraints, is trusted with it, and has not lost one of its devices. */
export function isAllowed({ service }: Pick<Subject, 'service'>, node: NodeObject): boolean {
  const { task, labels } = service.spec;
  return (
    fitsPlacement(node, task.placement) &&
    isTrustedWith(node, task, labels) &&
    !isUnplugged(node, task)
  );
}

/** Deep equality of JSON values. */
export function isSame(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (Array.isArray(a) !== Array.isArray(b)) return false;
  const keys = new Set([...Object.keys(a), ...Object.keys(b)]);
  for (const key of keys)
    if (!isSame((a as Record<string, unknown>)[key], (b as Record<string, unknown>)[key]))
      return false;
  return true;
}
