import { errorMessage } from '../../base/error.ts';
import { OperationQueue } from '../../base/io/operation-queue.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import type { Logger } from '../../base/logger.ts';
import type { Assignments } from '../../control/index.ts';
import type { EndpointRecord } from '../../dataplane/overlay/index.ts';
import type { HostModePort } from '../../dataplane/services/index.ts';
import type { ContainerPort } from '../../model/container-ports.ts';
import {
  HOST_PORT_ADDRESS_COUNT,
  hostPortAddresses,
  hostPortLinkId,
  hostPortNumberOf,
} from '../../model/host-port-subnet.ts';
import { type TaskObject, taskName } from '../../model/service-model.ts';
import { type AttachmentId, INGRESS_KEY } from '../../model/swarm-model.ts';
import { SHORT_ID_CHARS, type TaskNetworks } from '../../runtime/index.ts';
import { type Assigned, hostTargetPorts, toTargetPorts } from './attachment.ts';
import type { Attachments } from './attachments.ts';

/** Not an `ethN`, so that overlays and egress keep the names that they have in Docker. */
const IFNAME = 'ports0';

export interface HostPortLinksDependencies {
  readonly attachments: Pick<Attachments, 'addAssigned' | 'removeAssigned' | 'list'>;
  readonly log: Pick<Logger, 'warn'>;
  /** The ports that the previous agent has published. */
  readonly inheritedPorts: readonly HostModePort[];
  /** The previous agent's endpoints that are not attached again yet. */
  inherited(): ReadonlyMap<string, { readonly record: EndpointRecord }>;
  assignments(): Pick<Assignments, 'attachments'>;
}

/** A task, or a standalone container. */
interface Owner {
  readonly id: string;
  readonly name: string;
  readonly createdAtMs: number;
  readonly assigned: Pick<Assigned, 'service' | 'hostPorts'>;
}

interface Link {
  readonly owner: Owner;
  readonly netns: string;
  readonly number: number;
  readonly changes: OperationQueue;
  /** The network and MAC of the node's ingress attachment when the link was last created. */
  entry?: string;
}

/**
 * Connects tasks with host-mode ports to the ingress network, whose data path preserves client addresses (ADR 103).
 *
 * A task that also has ingress ports is attached already. Any other gets a link that only this node knows. This is best
 * effort: without a link, the proxy connects from inside the task's namespace. A standalone container with published
 * ports gets such a link too.
 */
export class HostPortLinks {
  readonly #deps: HostPortLinksDependencies;
  readonly #links = new Map<string, Link>();
  readonly #withoutOverlay = new Set<string>();
  #lastNumber = 0;

  constructor(dependencies: HostPortLinksDependencies) {
    this.#deps = dependencies;
  }

  /** `inner` does not see the tasks without an overlay, which have nothing to announce or drain. */
  extend(inner: TaskNetworks): TaskNetworks {
    const innerOf = (id: string) => (this.#withoutOverlay.has(id) ? undefined : inner);
    return {
      wire: async (task, netns, endpoint) => {
        if (task.networks.length === 0) this.#withoutOverlay.add(task.id);
        const link = hasOnlyHostPorts(task) ? this.#register(ownerOf(task), netns) : undefined;
        await innerOf(task.id)?.wire(task, netns, endpoint);
        if (link !== undefined) await this.#reconcile(link);
      },
      unwire: (id) => {
        this.#withoutOverlay.delete(id);
        void this.remove(id);
        inner.unwire(id);
      },
      announce: async (id) => innerOf(id)?.announce(id),
      drain: async (id) => innerOf(id)?.drain(id),
    };
  }

  /** Never rejects. */
  async addContainer(id: string, ports: readonly ContainerPort[], netns: string): Promise<void> {
    const assigned = { hostPorts: toTargetPorts(ports) };
    // The link's identity MAC derives from its name, so that must not follow a `docker rename`.
    const link = this.#register(
      { id, name: id.slice(0, SHORT_ID_CHARS), createdAtMs: Date.now(), assigned },
      netns,
    );
    if (link !== undefined) await this.#reconcile(link);
  }

  async remove(ownerId: string): Promise<void> {
    if (this.#links.delete(ownerId))
      await this.#deps.attachments.removeAssigned(hostPortLinkId(ownerId));
  }

  /** Follows an ingress network that was created, replaced or removed. */
  update(): void {
    for (const link of this.#links.values())
      if (link.entry !== undefined) void this.#reconcile(link);
  }

  /** Returns, by task or container id, the ingress endpoints whose filters admit their owner's host-mode ports. */
  endpoints(): Map<string, HostModePort['ingress']> {
    const { attachments, inherited, inheritedPorts } = this.#deps;
    const networkId = this.#findEntry()?.networkId;
    const ownerIds = [...this.#links.keys(), ...inheritedPorts.map(({ taskId }) => taskId)];
    const owners = new Map(ownerIds.map((id) => [hostPortLinkId(id), id]));
    const awaited = new Set(
      Array.from(inherited(), ([id, { record }]) =>
        record.networkId === networkId ? (record.service?.taskId ?? owners.get(id)) : undefined,
      ),
    );
    const endpoints = new Map<string, HostModePort['ingress']>();
    for (const { taskId, ingress } of inheritedPorts)
      if (awaited.has(taskId)) endpoints.set(taskId, ingress);
    for (const attachment of attachments.list()) {
      const { saved, assigned, answersDatagrams = false, answersDatagrams6 = false } = attachment;
      const ownerId = assigned?.service?.taskId ?? owners.get(saved.id);
      if (!attachment.servesHostPorts || ownerId === undefined || saved.networkId !== networkId)
        continue;
      const [address = '', address6] = saved.addresses.map(withoutPrefix);
      const endpoint = { address, answersDatagrams, answersDatagrams6 };
      endpoints.set(ownerId, { ...endpoint, ...(address6 && { address6 }) });
    }
    return endpoints;
  }

  #findEntry() {
    return this.#deps.assignments().attachments.find(({ key }) => key === INGRESS_KEY);
  }

  #register(owner: Owner, netns: string): Link | undefined {
    const { id } = owner;
    const known = this.#links.get(id);
    if (known?.netns === netns) return known;
    void this.remove(id);
    const number = this.#chooseNumber(id);
    if (number === undefined) {
      this.#warn(owner, `this node has ${HOST_PORT_ADDRESS_COUNT} tasks with host-mode ports`);
      return undefined;
    }
    const link = { owner, netns, number, changes: new OperationQueue() };
    this.#links.set(id, link);
    return link;
  }

  /** An adopted task keeps its number. Others take the next free one, so that an address is reused as late as possible. */
  #chooseNumber(ownerId: string): number | undefined {
    const inherited = this.#deps.inherited();
    const own = inherited.get(hostPortLinkId(ownerId));
    if (own !== undefined) return hostPortNumberOf(own.record);
    const taken = new Set([
      ...Array.from(inherited.values(), ({ record }) => hostPortNumberOf(record)),
      ...Array.from(this.#links.values(), ({ number }) => number),
    ]);
    for (let i = 0; i < HOST_PORT_ADDRESS_COUNT; i++) {
      this.#lastNumber = (this.#lastNumber % HOST_PORT_ADDRESS_COUNT) + 1;
      if (!taken.has(this.#lastNumber)) return this.#lastNumber;
    }
    return undefined;
  }

  /** Never rejects. A failure is retried with the next assignments. */
  #reconcile(link: Link): Promise<void> {
    return link.changes
      .run(() => this.#attach(link))
      .catch((error) => {
        link.entry = '';
        this.#warn(link.owner, errorMessage(error));
      });
  }

  async #attach(link: Link): Promise<void> {
    const { attachments } = this.#deps;
    const { owner, netns, number, entry: before } = link;
    const { name, createdAtMs } = owner;
    const id = hostPortLinkId(owner.id) as AttachmentId;
    const isWanted = () => this.#links.get(owner.id) === link;
    const entry = this.#findEntry();
    link.entry = entry === undefined ? '' : `${entry.networkId} ${entry.mac}`;
    if (link.entry === before) return;
    if (before && isWanted()) await attachments.removeAssigned(id);
    if (entry === undefined || !isWanted()) return;
    const { cidr, mac } = hostPortAddresses(number);
    const { networkId } = entry;
    await attachments.addAssigned({
      object: {
        id,
        networkId,
        name,
        aliases: [],
        addresses: [cidr],
        mac,
        createdAtMs,
      },
      target: { kind: 'netns', path: netns },
      ifname: IFNAME,
      assigned: {
        purpose: 'task',
        ports: toTargetPorts([]),
        ...owner.assigned,
        gatewayMac: entry.mac,
      },
    });
  }

  #warn({ id, assigned }: Owner, error: string): void {
    this.#deps.log.warn(
      { [assigned.service ? 'task' : 'container']: id, error },
      'client addresses not preserved',
    );
  }
}

const hasOnlyHostPorts = ({ ports }: TaskObject) =>
  ports.length > 0 && ports.every(({ publishMode }) => publishMode === 'host');

function ownerOf(task: TaskObject): Owner {
  const { id, serviceId, serviceName, slot, createdAtMs } = task;
  const service = { id: serviceId, name: serviceName, taskId: id, slot, version: task.specVersion };
  return { id, name: taskName(task), createdAtMs, assigned: { service, ...hostTargetPorts(task) } };
}
