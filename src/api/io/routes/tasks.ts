import { type TaskObject, taskName } from '../../../model/service-model.ts';
import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { type Filters, parseFilters } from '../../core/filters.ts';
import { resolve } from '../../core/references.ts';
import { selectTasks, stackOfFilters, TASK_FILTERS } from '../../core/selection.ts';
import { isOwnObject, redact, showLabels } from '../../wire/redact.ts';
import { taskJson } from '../../wire/task-json.ts';
import { type Call, type Reply, type Route, readingRoute } from '../call.ts';
import { cacheJson, jsonList } from '../json-cache.ts';
import type { LogStreams } from '../logs.ts';
import { findSwarmNode } from './nodes.ts';
import { findService } from './services.ts';

export function taskRoutes(backend: ApiBackend, logs: LogStreams): Route[] {
  const networkOf = (id: string) => backend.manager?.network(id);
  const cachedJson = cacheJson<TaskObject>((task) => taskJson(task, networkOf));
  /** The cache has only whole answers. */
  const textOf = ({ caller }: Call, task: TaskObject) => {
    const attached = task.networks.map(({ networkId }) => networkOf(networkId));
    if (isOwnObject(caller, task.serviceLabels)) return cachedJson(task, attached);
    const whole = taskJson(task, networkOf);
    return JSON.stringify({ ...whole, Spec: redact(whole.Spec) });
  };

  const find = (ref: string): TaskObject => {
    const manager = requireManager(backend);
    return manager.task(ref) ?? resolve('task', ref, manager.tasks(), (task) => [taskName(task)]);
  };

  function list(call: Call): Reply {
    const filters = parseFilters(call.query.get('filters'), TASK_FILTERS);
    const tasks = selectTasks(tasksByReferences(backend, filters), filters, (one) =>
      showLabels(call.caller, one),
    );
    return jsonList(tasks.map((task) => textOf(call, task)));
  }

  return [
    readingRoute('GET', '/tasks', list),
    readingRoute('GET', '/tasks/:id', (call) => {
      return { kind: 'json-text', text: textOf(call, find(call.param('id'))) };
    }),
    readingRoute('GET', '/tasks/:id/logs', (call) => {
      const task = find(call.param('id'));
      return logs(call, { taskId: task.id }, task.spec.container.tty === true);
    }),
  ];
}

/**
 * Applies the filters `service`, `node` and `_up-to-date`.
 *
 * @throws SwarmError SWARM_NOT_FOUND for an unknown service or node.
 */
function tasksByReferences(backend: ApiBackend, filters: Filters): readonly TaskObject[] {
  const manager = requireManager(backend);
  const services = filters.get('service')?.map((ref) => findService(backend, ref).id);
  const nodes = filters.get('node')?.map((ref) => findSwarmNode(backend, ref).id as string);
  let tasks =
    services === undefined
      ? manager.tasks(stackOfFilters(filters))
      : [...new Set<string>(services)].flatMap((id) => manager.tasksOfService(id));
  if (nodes !== undefined)
    tasks = tasks.filter(({ nodeId }) => nodeId !== undefined && nodes.includes(nodeId));
  if (!filters.has('_up-to-date')) return tasks;
  return tasks.filter((task) => {
    const service = manager.service(task.serviceId);
    if (service === undefined) return false;
    // The docker CLI would otherwise wait for ever for a replica that was rolled back alone.
    return manager.isUpToDate(service, task) || task.skips?.specVersion === service.specVersion;
  });
}
