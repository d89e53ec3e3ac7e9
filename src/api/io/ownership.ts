/** Decides whether the object in a deployer's request belongs to one of its stacks (ADR 66). */

import { errorCode } from '../../base/error.ts';
import { type Caller, isInstanceName, mayChangeStack } from '../../model/access.ts';
import { NAMESPACE_LABEL, type TaskObject, taskName } from '../../model/service-model.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { type ApiBackend, requireManager } from '../core/backend.ts';
import { resolve } from '../core/references.ts';
import type { OwnedKind, RouteMatch } from '../core/route-table.ts';
import { roleRefusal } from '../wire/errors.ts';
import { isOwnObject } from '../wire/redact.ts';
import { requirePlainTasks } from './deployer.ts';
import { findService } from './routes/services.ts';

export interface OwnerSources {
  readonly backend: ApiBackend;
  /** Returns the task in which a deployer has created this command through this agent. */
  taskOfExec(id: string): string | undefined;
}

interface StackObject {
  readonly id: string;
  readonly version: number;
  readonly spec: { readonly name: string; readonly labels: Labels };
}

/** @throws ApiError API_FORBIDDEN */
export function requireOwnStack(caller: Caller, stack: string): void {
  if (mayChangeStack(caller, stack)) return;
  const other = isInstanceName(caller.stacks, stack) ? ', or in a fleet the grant sites' : '';
  throw roleRefusal(caller, `change stack ${stack}`, `the role deployer of ${stack}${other}`);
}

/**
 * Resolves the reference in a request, once.
 *
 * @param version The version that an update names.
 * @returns The full id of the object, on which the route then acts. For a container it is the id of its task.
 * @throws ApiError API_FORBIDDEN; SwarmError if the object does not exist.
 */
export function resolveOwned(
  { backend, taskOfExec }: OwnerSources,
  caller: Caller,
  kind: Exclude<OwnedKind, 'volume'>,
  { id: ref = '', stack = '' }: RouteMatch['params'],
  version: number,
): string {
  const manager = requireManager(backend);
  const requireOwn = (what: string, labels: Labels) => {
    if (isOwnObject(caller, labels)) return;
    const owner = labels[NAMESPACE_LABEL];
    throw roleRefusal(
      caller,
      `change ${what}`,
      `the role ${owner ? `deployer of ${owner}` : 'admin'}`,
    );
  };
  const ofObject = (noun: string, { id, spec, version: evaluated }: StackObject) => {
    requireOwn(`${noun} ${spec.name}`, spec.labels);
    // The store would accept the next version, which may belong to another stack.
    if (version > evaluated)
      throw new SwarmError({ code: 'SWARM_OUT_OF_SEQUENCE' }, 'update out of sequence');
    return id;
  };
  const ofNamed = (noun: 'network' | 'secret' | 'config', objects: readonly StackObject[]) =>
    ofObject(
      noun,
      resolve(noun, ref, objects, ({ spec }) => [spec.name]),
    );
  const ofTask = (task: TaskObject | undefined) => {
    const service = task && manager.service(task.serviceId);
    if (task === undefined || service === undefined)
      throw roleRefusal(
        caller,
        `use ${kind} ${ref}, which is outside its stacks`,
        'the role admin',
      );
    ofObject('service', service);
    // A task keeps the labels and the spec with which it was created.
    requireOwn(`task ${taskName(task)}`, task.serviceLabels);
    const { serviceName: name, serviceLabels: labels, spec } = task;
    requirePlainTasks(backend, caller, { name, labels, task: spec });
    // Labels such as those of the policy also apply to the tasks that already run.
    requirePlainTasks(backend, caller, { name, labels: service.spec.labels, task: spec });
    return task.id;
  };
  switch (kind) {
    case 'stack':
      requireOwnStack(caller, stack);
      return ref;
    case 'service':
    case 'plain service': {
      const service = findService(backend, ref);
      const id = ofObject('service', service);
      if (kind === 'plain service') requirePlainTasks(backend, caller, service.spec);
      return id;
    }
    case 'network':
      return ofNamed(kind, backend.networks());
    case 'secret':
      return ofNamed(kind, manager.secrets());
    case 'config':
      return ofNamed(kind, manager.configs());
    case 'task':
      return ofTask(manager.task(ref));
    case 'container':
      return ofTask(findByContainer(manager.tasks(), ref));
    case 'exec':
      ofTask(manager.task(taskOfExec(ref) ?? ''));
      return ref;
  }
}

/** Only the store says which container is a task: an image or a spec can give a container any label. */
function findByContainer(tasks: readonly TaskObject[], ref: string): TaskObject | undefined {
  try {
    return resolve('task', ref, tasks, (task) => [
      taskName(task),
      task.status.container?.id.slice(0, ref.length) ?? '',
    ]);
  } catch (error) {
    if (errorCode(error) === 'SWARM_NOT_FOUND') return undefined;
    throw error;
  }
}
