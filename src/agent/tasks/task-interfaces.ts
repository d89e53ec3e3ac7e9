import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import { attempt } from '../../base/attempt.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import type { ClientCounts } from '../../dataplane/io/index.ts';
import { type TaskObject, taskName } from '../../model/service-model.ts';
import type { AttachmentId } from '../../model/swarm-model.ts';
import type { EndpointState, TaskNetworks } from '../../runtime/index.ts';
import { hostTargetPorts, toTargetPorts } from '../network/attachment.ts';
import type { Attachments } from '../network/attachments.ts';
import type { NodeAcknowledgements } from '../peers/acknowledgements.ts';
import { BatchGate } from './batch-gate.ts';
import type { NodeChecks } from './task-checks.ts';

/**
 * Delay between publishing an endpoint record and starting the program. Records reach other nodes in about
 * 20 ms. A program that starts sooner may lose its first packet, which TCP retransmits only after 1 s.
 */
export const RECORD_HEAD_START_MS = 50;
/** Timeout for live nodes to apply a published change, which takes about 20 ms. */
const ACKNOWLEDGED_MS_MAX = 5000;
const CLIENTS_POLL_MS = 100;
/** A task that is ready waits for others of its service that were attached less than this long ago. */
const SIBLING_MS_MAX = 1000;
/** A service may have no other task, and then its clients wait too. So its first task on a node waits only this long. */
const FIRST_TASK_MS_MAX = 100;

/**
 * Lets the tasks that change together write their records, so that all wait for the same version. No timer runs
 * meanwhile, which would send the records ahead of the question about them.
 */
const afterOtherTasks = () => new Promise((resolve) => process.nextTick(resolve));

export interface TaskInterfacesDependencies {
  readonly attachments: Pick<
    Attachments,
    'addAssigned' | 'removeAssigned' | 'setEndpointState' | 'list'
  >;
  /** Whether the swarm has other members. */
  hasOthers(): boolean;
  readonly acknowledgements: Pick<NodeAcknowledgements, 'published' | 'drained'>;
  /** The hostname under which the task resolves on this network. */
  hostnameOn?(task: TaskObject, networkId: string): string | undefined;
  /** Published ports of a service. */
  portsOf(serviceId: string): readonly { readonly protocol: string; readonly targetPort: number }[];
  /** Counts the TCP connections to the namespace's listeners. @throws Error if the namespace is gone. */
  countClients(netns: string): ClientCounts;
  /** Timeout for connections to end before a task of this service is stopped. */
  drainMs(serviceId: string): number;
  /** The HTTP proxy reaches the service through its VIP, whose flows no node counts for a drain. */
  isRouted?(serviceId: string): boolean;
  readonly checks: Pick<NodeChecks, 'add' | 'remove'>;
  /** `onUnwire` is also called for a task that only the previous agent had attached. */
  onUnwire?(taskId: string): void;
  /** The gossip topic of a task's endpoint on a network. */
  topicOf(networkId: string, serviceId: string): string;
  /** Resolves when resolvers are open and the records of these topics have arrived. */
  usable(topics: readonly string[]): Promise<void>;
}

interface Wired {
  /** Set by `drain`; stops a concurrent `announce` from making the task ready again. */
  isDraining: boolean;
  /** A new task is `attaching`, then `starting`, and `ready` while it waits for its announcement. */
  stage: 'attaching' | 'starting' | 'ready' | 'announced';
  /** The task has become `starting` or `ready` at this time. */
  stageMs: number;
  readonly serviceId: string;
  readonly netns: string;
  readonly address: string | undefined;
  readonly attachments: readonly string[];
  readonly networks: readonly string[];
}

/** Attaches this node's tasks to their networks, and controls whether they receive work. */
export class TaskInterfaces implements TaskNetworks {
  readonly #deps: TaskInterfacesDependencies;
  readonly #wired = new Map<string, Wired>();
  /** Tasks that pass together share gossip messages, table updates and confirmations. */
  readonly #gates = { wire: new BatchGate(), announce: new BatchGate(() => this.#isMoreComing()) };

  constructor(dependencies: TaskInterfacesDependencies) {
    this.#deps = dependencies;
  }

  /** Interface names depend only on the task, so that interfaces left by a previous agent are reused. */
  async wire(task: TaskObject, netns: string, endpoint: EndpointState): Promise<void> {
    const wired: Wired = {
      isDraining: false,
      stage: endpoint === 'starting' ? 'attaching' : 'announced',
      stageMs: 0,
      serviceId: task.serviceId,
      netns,
      address: task.networks[0]?.addresses.map(withoutPrefix)[0],
      attachments: task.networks.map(({ attachmentId }) => attachmentId),
      networks: task.networks.map(({ networkId }) => networkId),
    };
    this.#wired.set(task.id, wired);
    await this.#wire(task, wired, endpoint).finally(() => {
      if (wired.stage === 'attaching') wired.stage = 'starting';
      wired.stageMs = performance.now();
    });
  }

  async #wire(task: TaskObject, wired: Wired, endpoint: EndpointState): Promise<void> {
    // Adopted tasks already run.
    if (endpoint === 'starting') await this.#gates.wire.pass();
    if (this.#wired.get(task.id) !== wired) return;
    for (const [index, network] of task.networks.entries()) {
      await this.#attach(task, network, index, wired.netns, endpoint);
      // `unwire` was called during the await.
      if (this.#wired.get(task.id) !== wired) {
        for (const id of wired.attachments) void this.#deps.attachments.removeAssigned(id);
        return;
      }
    }
    // Tables and names are published at the end of the event loop turn.
    await setImmediate();
    if (this.#deps.hasOthers()) await delay(RECORD_HEAD_START_MS);
    await this.#deps.usable(this.#topicsOf(wired));
    if (endpoint === 'ready') this.#startChecks(task.id);
  }

  unwire(id: string): void {
    const attachments = this.#wired.get(id)?.attachments ?? [];
    this.#wired.delete(id);
    this.#deps.onUnwire?.(id);
    this.#deps.checks.remove(id);
    for (const attachment of attachments) {
      // Removal is queued; stop new work immediately.
      this.#deps.attachments.setEndpointState(attachment, 'draining');
      void this.#deps.attachments.removeAssigned(attachment);
    }
  }

  /** Makes the task ready. Resolves when all nodes send it work. */
  async announce(id: string): Promise<void> {
    const wired = this.#wired.get(id);
    if (wired === undefined) return;
    wired.stage = 'ready';
    wired.stageMs = performance.now();
    await this.#gates.announce.pass();
    wired.stage = 'announced';
    // The task may have been stopped or replaced during the await.
    if (wired.isDraining || this.#wired.get(id) !== wired) return;
    this.#setEndpoint(id, 'ready');
    this.#startChecks(id);
    await afterOtherTasks();
    await this.#deps.acknowledgements.published(this.#topicsOf(wired), ACKNOWLEDGED_MS_MAX);
  }

  /** Takes an announced task out of load balancing while `work` runs. Its open connections stay. */
  async withoutClients<Result>(id: string, work: () => Promise<Result>): Promise<Result> {
    const wired = this.#wired.get(id);
    if (wired === undefined || wired.isDraining) return work();
    this.#deps.checks.remove(id);
    this.#setEndpoint(id, 'starting');
    try {
      await afterOtherTasks();
      await this.#deps.acknowledgements.published(this.#topicsOf(wired), ACKNOWLEDGED_MS_MAX);
      return await work();
    } finally {
      if (this.#wired.get(id) === wired) await this.announce(id);
    }
  }

  /**
   * Stops new work for the task, then waits for its connections to end, up to the service's drain timeout.
   *
   * Idle connections must end too: they cannot be told apart from those that the program has not accepted yet,
   * which would be reset when it exits.
   */
  async drain(id: string): Promise<void> {
    const wired = this.#wired.get(id);
    if (wired !== undefined) wired.isDraining = true;
    this.#deps.checks.remove(id);
    this.#setEndpoint(id, 'draining');
    await afterOtherTasks();
    const drainMs = this.#deps.drainMs(wired?.serviceId ?? '');
    const endMs = performance.now() + drainMs;
    await this.#deps.acknowledgements.drained({
      taskId: id,
      topics: wired ? this.#topicsOf(wired) : [],
      confirmMs: ACKNOWLEDGED_MS_MAX,
      drainMs,
      hasClients: this.#watchClients(wired?.netns ?? ''),
    });
    if (wired === undefined || !this.#deps.isRouted?.(wired.serviceId)) return;
    // The namespace is gone if the task has exited.
    const isBusy = () => attempt(() => this.#deps.countClients(wired.netns).open > 0);
    while (performance.now() < endMs && isBusy()) await delay(CLIENTS_POLL_MS);
  }

  #topicsOf({ networks, serviceId }: Wired): readonly string[] {
    return networks.map((id) => this.#deps.topicOf(id, serviceId));
  }

  /** Returns whether a further task is likely to be ready soon. Another service's program may take long to start. */
  #isMoreComing(): boolean {
    const tasks = this.#wired
      .values()
      .filter(({ isDraining }) => !isDraining)
      .toArray();
    const ready = tasks.filter(({ stage }) => stage === 'ready');
    const waiting = new Set(ready.map(({ serviceId }) => serviceId));
    const isServed = (id: string) =>
      tasks.some(({ stage, serviceId }) => stage === 'announced' && serviceId === id);
    const nowMs = performance.now();
    const overdue = ready.filter(({ stageMs }) => nowMs - stageMs >= FIRST_TASK_MS_MAX);
    if (!overdue.every(({ serviceId }) => isServed(serviceId))) return false;
    return tasks.some(
      ({ stage, serviceId, stageMs }) =>
        stage === 'attaching' ||
        (stage === 'starting' && nowMs - stageMs < SIBLING_MS_MAX && waiting.has(serviceId)),
    );
  }

  /** A short connection leaves a closed socket behind for a minute. */
  #watchClients(netns: string): () => boolean {
    let closedBefore = 0;
    return () => {
      // The namespace is gone if the task has exited, which is handled elsewhere.
      const { open = 0, closed = closedBefore } =
        attempt(() => this.#deps.countClients(netns)) ?? {};
      const hasNew = closed > closedBefore;
      closedBefore = closed;
      return open > 0 || hasNew;
    };
  }

  #startChecks(id: string): void {
    const { isDraining, serviceId, netns, address } = this.#wired.get(id) ?? { isDraining: true };
    if (isDraining || address === undefined) return;
    this.#deps.checks.add(id, { serviceId, netns, address });
  }

  #setEndpoint(id: string, state: EndpointState): void {
    for (const attachment of this.#wired.get(id)?.attachments ?? [])
      this.#deps.attachments.setEndpointState(attachment, state);
  }

  async #attach(
    task: TaskObject,
    { attachmentId, networkId, addresses, mac, aliases }: TaskObject['networks'][number],
    index: number,
    netns: string,
    endpointState: EndpointState,
  ): Promise<void> {
    const { attachments } = this.#deps;
    const existing = attachments.list().find(({ saved }) => saved.id === attachmentId);
    if (existing !== undefined && existing.netns !== netns)
      await attachments.removeAssigned(attachmentId);
    const { serviceId, serviceName, id: taskId, slot, createdAtMs } = task;
    const hostname = this.#deps.hostnameOn?.(task, networkId);
    await attachments.addAssigned({
      object: {
        id: attachmentId as AttachmentId,
        networkId,
        name: taskName(task),
        aliases,
        addresses,
        mac,
        createdAtMs,
      },
      target: { kind: 'netns', path: netns },
      ifname: `eth${index}`,
      assigned: {
        purpose: 'task',
        ...(hostname && { hostname }),
        service: { id: serviceId, name: serviceName, taskId, slot, version: task.specVersion },
        ports: toTargetPorts(this.#deps.portsOf(serviceId)),
        ...hostTargetPorts(task),
        endpointState,
      },
    });
    attachments.setEndpointState(attachmentId, endpointState);
  }
}
