import { entryOf } from '../../../base/collections.js';
import { parseConstraints, satisfies } from '../../../model/constraint.js';
import { isUnplugged } from '../../../model/devices.js';
import type { TaskObject } from '../../../model/service-model.js';
import type { NodeObject } from '../../../model/swarm-model.js';
import { readSocketRights } from '../../../model/task-socket.js';
import { isTrustedWith } from '../../../model/untrusted.js';
import { chooseOverlapMs, resolveUpdate } from '../../../model/update-config.js';
import type { Draft } from './draft.js';

type Difference = 'none' | 'placement' | 'task';

type Subject = Pick<Draft, 'service' | 'nodeOf'>;

/** Finds tasks that an update must replace. The comparison is cached per spec version. */
export class Outdated {
  readonly #draft: Subject;
  readonly #differences = new Map<number, Difference>();

  constructor(draft: Subject) {
    this.#draft = draft;
  }

  has(task: TaskObject): boolean {
    const difference = entryOf(this.#differences, task.specVersion, () => this.#compare(task));
    if (difference !== 'placement') return difference === 'task';
    // Changed placement does not replace tasks on nodes that satisfy the new constraints.
    const node = this.#draft.nodeOf(task);
    return node === undefined || !isAllowed(this.#draft, node);
  }

  #compare(task: TaskObject): Difference {
    const { service } = this.#draft;
    if (task.specVersion === service.specVersion) return 'none';
    const { placement: before, ...old } = task.spec;
    const { placement: after, ...now } = service.spec.task;
    if (!isSame(old, now) || !isSame(task.ports, service.endpoint.ports)) return 'task';
    // A task keeps the socket with which it has started, and the connections on it.
    if (!isSame(readSocketRights(task.serviceLabels), readSocketRights(service.spec.labels)))
      return 'task';
    return isSame(before, after) ? 'none' : 'placement';
  }
}

/**
 * Returns whether a task of the previous version has served beyond its update's overlap. An older task of its replica
 * is then only a reserve for a stale node, and must not get the traffic back in the next update.
 */
export function hasTakenOver({ service, nowMs }: Draft, task: TaskObject): boolean {
  const { previousSpec: spec, standings } = service;
  if (spec === undefined || standings?.previous !== 'served') return false;
  const takeoverMs = (task.runningAtMs ?? 0) + chooseOverlapMs(spec, 'update', resolveUpdate(spec));
  return task.status.state === 'running' && takeoverMs <= nowMs && isSame(task.spec, spec.task);
}

/** Returns whether the node satisfies the service's present constraints, is trusted with it, and has not lost one of its devices. */
export function isAllowed({ service }: Pick<Draft, 'service'>, node: NodeObject): boolean {
  const { task, labels } = service.spec;
  return (
    satisfiesAll(node, task.placement?.constraints ?? []) &&
    isTrustedWith(node, task, labels) &&
    !isUnplugged(node, task)
  );
}

export function satisfiesAll(node: NodeObject, texts: readonly string[]): boolean {
  const constraints = parseConstraints(texts);
  return (
    typeof constraints === 'string' ||
    constraints.every((constraint) => constraint.isSoft || satisfies(node, constraint))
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
