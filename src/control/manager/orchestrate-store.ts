import type { ServicePins } from '../../model/pins.js';
import type { ServiceObject, TaskObject } from '../../model/service-model.js';
import type { Labels, NodeId, NodeObject, ServiceId, TaskId } from '../../model/swarm-model.js';
import type { OrchestrateCommand, View, ViewChange } from '../orchestrate/index.js';
import {
  type CommandBody,
  isTaskTableFull,
  ONLY_ROW,
  type ReadonlyState,
  type StoreChange,
} from '../store/index.js';

export class StoreView implements View {
  readonly #state: ReadonlyState;

  constructor(state: ReadonlyState) {
    this.#state = state;
  }

  get taskHistoryRetentionLimit(): number {
    return this.#state.row('cluster', ONLY_ROW)?.spec.taskHistoryRetentionLimit ?? 0;
  }

  get isTaskTableFull(): boolean {
    return isTaskTableFull(this.#state);
  }

  get clusterLabels(): Labels {
    return this.#state.row('cluster', ONLY_ROW)?.spec.labels ?? {};
  }

  node(id: NodeId): NodeObject | undefined {
    return this.#state.row('node', id);
  }

  nodes(): Iterable<NodeObject> {
    return this.#state.rows('node');
  }

  service(id: ServiceId): ServiceObject | undefined {
    return this.#state.row('service', id);
  }

  services(): Iterable<ServiceObject> {
    return this.#state.rows('service');
  }

  task(id: TaskId): TaskObject | undefined {
    return this.#state.row('task', id);
  }

  tasks(): Iterable<TaskObject> {
    return this.#state.rows('task');
  }

  tasksOfService(id: ServiceId): Iterable<TaskObject> {
    return this.#rows(this.#state.tasksOfService(id));
  }

  tasksOnNode(id: NodeId): Iterable<TaskObject> {
    return this.#rows(this.#state.tasksOnNode(id));
  }

  pinsOf(serviceName: string): ServicePins | undefined {
    return this.#state.row('pin', serviceName);
  }

  allPins(): Iterable<ServicePins> {
    return this.#state.rows('pin');
  }

  networkDriver(id: string): string | undefined {
    return this.#state.row('network', id)?.spec.driver;
  }

  networkLabels(id: string) {
    return this.#state.row('network', id)?.spec.labels ?? {};
  }

  *#rows(ids: Iterable<TaskId>): Iterable<TaskObject> {
    for (const id of ids) {
      const task = this.#state.row('task', id);
      if (task !== undefined) yield task;
    }
  }
}

/** The changes that are relevant for the orchestrator. */
export function viewChanges(changes: readonly StoreChange[]): readonly ViewChange[] {
  return changes.flatMap((change): readonly ViewChange[] => {
    const { table } = change;
    if (table === 'cluster') return [{ table }];
    if (table !== 'node' && table !== 'service' && table !== 'task' && table !== 'pin') return [];
    const { before, after } = change;
    return [{ table, ...(before && { before }), ...(after && { after }) } as ViewChange];
  });
}

export function commandOf(command: OrchestrateCommand): CommandBody {
  switch (command.kind) {
    case 'task_status': {
      const { id, status } = command;
      return { kind: 'task_status', reports: [{ taskId: id, status }] };
    }
    case 'task_assign': {
      const { assignedResources = [], ...rest } = command;
      return assignedResources.length > 0 ? { ...rest, assignedResources } : rest;
    }
    default:
      return command;
  }
}
