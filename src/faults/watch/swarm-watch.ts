import { AgentClient, refusalStatus } from '../../cli/client/agent-client.ts';
import type { ServiceJson, TaskJson } from '../../cli/client/docker-json.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { askNodes } from '../../model/io/ask-nodes.ts';
import { PathWatch } from '../core/path-watch.ts';
import type { FaultNode } from '../core/selectors.ts';
import { withoutStack } from '../core/stack-names.ts';

const TIMEOUT_MS = 5_000;

/** Status 503 is expected of a node that a fault has stopped, so its advice to check the node is left out. */
function describeSilence(error: Error): string {
  return refusalStatus(error) === 503 ? 'does not answer' : `does not answer (${error.message})`;
}

export async function faultNodes(client: AgentClient): Promise<readonly FaultNode[]> {
  return client.call('GET', '/shoal/v1/faults/nodes');
}

export type SwarmChange =
  'leader.changes' | 'nodes.down' | 'nodes.up' | 'paths.changed' | 'tasks.replaced';

/** The stack of a lab that exists for one run. */
interface OwnStack {
  readonly name: string;
  /** Its services may end: by exit code 0 if they are not restarted, or because a step removes them or scales them to 0. */
  onCompleted(service: string): void;
}

/** Compares the swarm, as the connected manager sees it, with its state before the faults. */
export class SwarmWatch {
  readonly #client: AgentClient;
  #serviceIds: readonly string[];
  readonly #paths: PathWatch;
  readonly #onChange: (kind: SwarmChange, text: string, task?: string) => void;
  /** Names of the nodes that were ready, by id. */
  readonly #names: ReadonlyMap<string, string>;
  readonly #down = new Set<string>();
  /** The running tasks, by id. */
  #tasks = new Map<string, TaskJson>();
  #leader: string | undefined;
  readonly #stack: OwnStack | undefined;

  constructor(
    socketPath: string,
    nodes: readonly FaultNode[],
    serviceIds: string | readonly string[] | undefined,
    onChange: (kind: SwarmChange, text: string, task?: string) => void,
    stack?: OwnStack,
  ) {
    this.#stack = stack;
    this.#client = new AgentClient(socketPath, TIMEOUT_MS);
    this.#names = new Map(nodes.filter(({ isReady }) => isReady).map(({ id, name }) => [id, name]));
    this.#serviceIds = [serviceIds ?? []].flat();
    this.#paths = new PathWatch(this.#names, (text) => onChange('paths.changed', text));
    this.#onChange = onChange;
  }

  /**
   * Reports changes of nodes, paths and tasks.
   *
   * @param excused The names of services that may lack tasks.
   * @returns What is amiss with nodes and tasks, if anything.
   * @throws CliError
   */
  async observe(excused: readonly string[] = []): Promise<string | undefined> {
    const nodes = await faultNodes(this.#client);
    // Not awaited, because a fault may keep these nodes from responding.
    void askNodes(this.#paths.findChanged(nodes), ({ id }) => this.#readStatus(id).catch(() => {}));
    const ofNodes = this.#observeNodes(nodes);
    const ofTasks = await this.#observeTasks(excused);
    return ofNodes ?? ofTasks;
  }

  /**
   * Asks each node. After faults, no path may be worse than at the last check that passed.
   *
   * @returns What is amiss, if anything.
   */
  async checkNodes(faultIds: readonly string[]): Promise<string | undefined> {
    if (!(await faultNodes(this.#client).catch(() => false)))
      return 'the manager on this node is not running';
    const nodes = Array.from(this.#names, ([id, name]) => ({ id, name }));
    const asked = await askNodes(nodes, ({ id }) =>
      this.#askNode(id, faultIds).catch(describeSilence),
    );
    const amiss = asked.find(({ answer }) => answer);
    if (amiss === undefined) this.#paths.setBaseline();
    return amiss && `${amiss.node.name} ${amiss.answer}`;
  }

  async #askNode(id: string, faultIds: readonly string[]): Promise<string | undefined> {
    const path = `/shoal/v1/nodes/${id}` as const;
    const parts = await this.#client.call('POST', `${path}/faults/control`, { op: 'list' });
    if (parts.some(({ fault }) => faultIds.includes(fault.id))) return 'still has the fault';
    const status = await this.#readStatus(id);
    const { members = [], paths = [] } = status;
    if (!status.managerReachable) return 'has no session with a manager';
    const alive = new Set(
      members.filter(({ state }) => state === 'alive').map((member) => member.id),
    );
    for (const [other, name] of this.#names)
      if (!alive.has(other)) return `does not see ${name} alive`;
    const cut = paths.find(({ node, state }) => state === 'unreachable' && this.#names.has(node));
    if (cut !== undefined) return `has no data path to ${cut.hostname}`;
    return faultIds.length > 0 ? this.#paths.findDegraded(id) : undefined;
  }

  async #readStatus(id: string) {
    const status = await this.#client.call('GET', `/shoal/v1/nodes/${id}/status`);
    this.#paths.update(id, status.paths ?? []);
    return status;
  }

  #observeNodes(nodes: readonly FaultNode[]): string | undefined {
    const leader = nodes.find(({ role }) => role === 'leader');
    // Without a leader, this manager's view is outdated.
    if (leader === undefined) return 'the managers have no leader';
    if (leader.id !== (this.#leader ?? leader.id))
      this.#onChange('leader.changes', `${leader.name} is the leader`);
    this.#leader = leader.id;
    for (const { id, name, isReady } of nodes) {
      if (!this.#names.has(id) || isReady !== this.#down.has(id)) continue;
      if (!this.#down.delete(id)) this.#down.add(id);
      this.#onChange(
        isReady ? 'nodes.up' : 'nodes.down',
        `${name} is ${isReady ? 'ready' : 'down or unreachable'}`,
      );
    }
    const [down] = this.#down;
    return down && `${this.#names.get(down)} is not ready`;
  }

  #releaseIfCompleted({ ID, Spec, ServiceStatus }: ServiceJson, tasks: readonly TaskJson[]): void {
    if ((Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') === 'any') return;
    const completed = tasks.filter(
      ({ ServiceID, Status }) => ServiceID === ID && Status.State === 'complete',
    );
    if (completed.length < (ServiceStatus?.DesiredTasks || 1)) return;
    for (const task of completed) this.#tasks.delete(task.ID);
    this.#serviceIds = this.#serviceIds.filter((id) => id !== ID);
    this.#stack?.onCompleted(Spec.Name);
  }

  async #observeTasks(excused: readonly string[]): Promise<string | undefined> {
    if (this.#serviceIds.length === 0) return undefined;
    const api = new SwarmApi(this.#client);
    const services = await api.allServices();
    if (this.#stack)
      this.#serviceIds = this.#serviceIds.filter((id) => services.some(({ ID }) => ID === id));
    const ids = [...this.#serviceIds];
    const tasks = ids.length === 0 ? [] : await api.tasks({ service: ids });
    for (const service of this.#stack ? services : []) this.#releaseIfCompleted(service, tasks);
    const running = new Map(
      tasks.filter(({ Status }) => Status.State === 'running').map((task) => [task.ID, task]),
    );
    for (const [id, { NodeID = '', ServiceID, Slot }] of this.#tasks) {
      if (running.has(id)) continue;
      const node = this.#names.get(NodeID) ?? NodeID;
      const service = services.find(({ ID }) => ID === ServiceID)?.Spec.Name;
      const text = `task ${id.slice(0, 12)} on ${node} has ended`;
      this.#onChange('tasks.replaced', text, service && `${service}.${Slot || node}`);
    }
    this.#tasks = running;
    const problems = this.#serviceIds.map((id) => {
      const { Spec, ServiceStatus } = services.find(({ ID }) => ID === id) ?? {};
      if (Spec && excused.includes(Spec.Name)) return undefined;
      const { RunningTasks = 0, DesiredTasks = 0 } = ServiceStatus ?? {};
      const own = tasks.filter(({ ServiceID }) => ServiceID === id);
      const isSettled = own.every(
        ({ ID, DesiredState, NodeID }) =>
          (NodeID && !this.#names.has(NodeID)) ||
          running.has(ID) === (DesiredState === 'running' || DesiredState === 'ready'),
      );
      const isScaledAway = this.#stack && Spec?.Mode.Replicated?.Replicas === 0;
      if (isSettled && RunningTasks >= Math.max(DesiredTasks, isScaledAway ? 0 : 1))
        return undefined;
      const error =
        RunningTasks < DesiredTasks && own.findLast(({ Status }) => Status.Err)?.Status.Err;
      const name = withoutStack(Spec?.Name ?? id, this.#stack?.name);
      const subject = this.#serviceIds.length > 1 ? `tasks of ${name}` : 'tasks';
      return `${subject} are starting or stopping, ${RunningTasks} of ${DesiredTasks} run${error ? ` (${error})` : ''}`;
    });
    return problems.find(Boolean);
  }
}
