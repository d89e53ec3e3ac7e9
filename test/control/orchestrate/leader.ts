import { Prng } from '../../../src/base/prng.ts';
import {
  Orchestrator,
  type OrchestratorConfig,
} from '../../../src/control/orchestrate/core/orchestrator.ts';
import type { CommandGroup, ViewChange } from '../../../src/control/orchestrate/core/view.ts';
import type { ServiceObject } from '../../../src/model/service-model.ts';
import type { NodeId, NodeObject, ServiceId, TaskId } from '../../../src/model/swarm-model.ts';
import {
  buildState,
  buildTask,
  describeGroups,
  NOW_MS,
  type Sketch,
  type TaskSketch,
} from './sketches.ts';

/** An orchestrator on a sketched state. Its commands are not applied, so a test makes each change itself. */
export class Leader {
  readonly core: Orchestrator;
  nowMs = NOW_MS;
  /** The commands of the last pass. */
  groups: readonly CommandGroup[] = [];
  readonly #state: ReturnType<typeof buildState>;
  readonly #visited = new Set<ServiceId>();

  constructor(sketch: Sketch, config: Partial<OrchestratorConfig> = {}) {
    this.#state = buildState(sketch);
    const { view } = this.#state;
    const tasksOfService = (id: ServiceId) => {
      this.#visited.add(id);
      return view.tasksOfService(id);
    };
    let count = 0;
    const newTaskId = () => `created${++count}` as TaskId;
    this.core = new Orchestrator(
      { newTaskId, prng: new Prng(1), ...config },
      { ...view, tasksOfService },
      NOW_MS,
    );
  }

  /** Returns a leader that has made its first pass. */
  static start(sketch: Sketch): Leader {
    const leader = new Leader(sketch);
    leader.pass();
    return leader;
  }

  /** The time until the next pass, if one is planned. */
  get waitMs(): number | undefined {
    const atMs = this.core.nextDeadlineMs();
    return atMs === undefined ? undefined : atMs - this.nowMs;
  }

  /** Runs the next pass, and describes its commands. */
  pass(): string {
    this.nowMs += Math.max(0, this.waitMs ?? 0);
    this.#visited.clear();
    this.core.step({ kind: 'timeout' }, this.nowMs);
    this.groups = this.core.takeReady().groups;
    this.core.step({ kind: 'settled', refused: [] }, this.nowMs);
    return describeGroups(this.groups, this.nowMs).join(', ');
  }

  /** Runs the next pass, and names the services whose tasks it has read. */
  visit(): string {
    this.pass();
    return [...this.#visited].sort().join();
  }

  refuse(...group: CommandGroup): void {
    this.core.step({ kind: 'settled', refused: [{ group, reason: 'refused' }] }, this.nowMs);
  }

  notify(change: ViewChange): this {
    this.core.step({ kind: 'changes', changes: [change] }, this.nowMs);
    return this;
  }

  /** Changes these fields of a node, or removes it. */
  setNode(id: string, fields: Partial<NodeObject> | undefined): this {
    return this.notify({ table: 'node', ...change(this.#state.nodes, id as NodeId, fields) });
  }

  setService(id: string, fields: Partial<ServiceObject> | undefined): this {
    const rows = change(this.#state.services, id as ServiceId, fields);
    return this.notify({ table: 'service', ...rows });
  }

  setTask(sketch: TaskSketch, service = 'web'): this {
    const after = buildTask(sketch, this.#state.services.get(service as ServiceId));
    return this.notify({ table: 'task', ...change(this.#state.tasks, after.id, after) });
  }

  deleteTask(id: string): this {
    return this.notify({ table: 'task', ...change(this.#state.tasks, id as TaskId, undefined) });
  }
}

function change<Id, Row extends object>(
  table: Map<Id, Row>,
  id: Id,
  fields: Partial<Row> | undefined,
) {
  const before = table.get(id);
  if (fields === undefined) table.delete(id);
  else table.set(id, { ...before, ...fields } as Row);
  return { before, after: table.get(id) };
}
