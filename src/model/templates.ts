import { attempt } from '../base/attempt.ts';
import { errorMessage } from '../base/error.ts';
import { TemplateError, type Value } from '../base/template/value.ts';
import {
  type ContainerSpec,
  type Mount,
  type ServiceSpec,
  type TaskObject,
  taskName,
} from './service-model.ts';
import type { NodeId, ServiceId, TaskId } from './swarm-model.ts';
import { ExpansionBudget, expandTemplate, templateMap } from './template-dialect.ts';

export interface TemplateNode {
  readonly id: string;
  readonly hostname: string;
  readonly os: string;
  readonly architecture: string;
}

export type TemplatedTask = Pick<
  TaskObject,
  'id' | 'serviceId' | 'serviceName' | 'serviceLabels' | 'slot' | 'nodeId'
> & { readonly spec: Pick<TaskObject['spec'], 'container'> };

/** Values of `.Service`, `.Node` and `.Task`, with Docker's field names. */
export function templateContext(task: TemplatedTask, node: TemplateNode): Value {
  return templateMap({
    Service: templateMap({
      ID: task.serviceId,
      Name: task.serviceName,
      Labels: templateMap(task.serviceLabels),
    }),
    Node: templateMap({
      ID: node.id,
      Hostname: node.hostname,
      Platform: templateMap({ Architecture: node.architecture, OS: node.os }),
    }),
    Task: templateMap({
      ID: task.id,
      Name: taskName(task),
      Slot: task.slot > 0 ? `${task.slot}` : node.id,
    }),
  });
}

/** Stands for a value that differs between the tasks of a replica. Any use of it fails the expansion. */
const VARYING: Value = {
  kind: 'named',
  json: null,
  get value(): string {
    throw new TemplateError('the value depends on the task');
  },
  get text(): string {
    throw new TemplateError('the value depends on the task');
  },
};

/** Managers expand the name of a volume for each replica, in many commands, so its budget is small. */
const REPLICA_BUDGET = { steps: 1000, chars: 16 << 10 };

/** Expands a template if its result is the same for all tasks of a replica, and otherwise returns it unchanged. */
export function expandForReplica(
  source: string,
  { name, labels }: Pick<ServiceSpec, 'name' | 'labels'>,
  slot: number,
): string {
  if (!source.includes('{{')) return source;
  const context = templateMap({
    Service: templateMap({ Name: name, Labels: templateMap(labels), ID: VARYING }),
    Task: templateMap({ Slot: `${slot}`, ID: VARYING, Name: VARYING }),
    Node: VARYING,
  });
  const budget = new ExpansionBudget(REPLICA_BUDGET.steps, REPLICA_BUDGET.chars);
  return attempt(() => expandTemplate(source, context, { budget })) ?? source;
}

export function withErrorContext<Result>(what: string, work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw new Error(`${what}: ${errorMessage(error)}`, { cause: error });
  }
}

/** @throws Error with Docker's message and the reason. */
export function expandContainer(task: TemplatedTask, node: TemplateNode): ContainerSpec {
  const { container } = task.spec;
  const context = templateContext(task, node);
  const budget = new ExpansionBudget();
  const expand = (text: string) => expandTemplate(text, context, { budget, isPublic: true });
  const expandHidden = (text: string) => expandTemplate(text, context, { budget });
  const { env, mounts, hostname } = container;
  return {
    ...container,
    ...(env !== undefined && {
      env: withErrorContext('expanding env failed', () =>
        env.map((one) => expandVariable(one, expandHidden)),
      ),
    }),
    ...(mounts !== undefined && {
      mounts: withErrorContext('expanding mounts failed', () =>
        mounts.map((one) => expandMount(one, expand)),
      ),
    }),
    ...(hostname !== undefined && {
      hostname: withErrorContext('expanding hostname failed', () => expand(hostname)),
    }),
  };
}

/** Expands the value, not the name. */
function expandVariable(entry: string, expand: (text: string) => string): string {
  const at = entry.indexOf('=');
  const name = entry.slice(0, at);
  return at < 0 ? entry : `${name}=${withErrorContext(name, () => expand(entry.slice(at + 1)))}`;
}

function expandMount(mount: Mount, expand: (text: string) => string): Mount {
  const { source, target, volume } = mount;
  const expandAll = (labels: Readonly<Record<string, string>>) =>
    Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, expand(value)]));
  return {
    ...mount,
    target: expand(target),
    ...(source !== undefined && { source: expand(source) }),
    ...(volume && {
      volume: {
        ...volume,
        ...(volume.labels && { labels: expandAll(volume.labels) }),
        ...(volume.driver && {
          driver: {
            ...volume.driver,
            ...(volume.driver.options && { options: expandAll(volume.driver.options) }),
          },
        }),
      },
    }),
  };
}

/**
 * Validates the templates of a service by expanding them with sample values.
 *
 * @throws Error with Docker's message and the reason.
 */
export function checkTemplates(spec: ServiceSpec): void {
  // As long as a real id, so that `slice` accepts the same bounds.
  const id = 'x'.repeat(25);
  expandContainer(
    {
      id: id as TaskId,
      serviceId: id as ServiceId,
      serviceName: spec.name,
      serviceLabels: spec.labels,
      slot: 1,
      nodeId: id as NodeId,
      spec: spec.task,
    },
    { id, hostname: id, os: 'linux', architecture: 'architecture' },
  );
}
