import { randomBytes } from 'node:crypto';
import { join, resolve } from 'node:path';
import {
  ApiError,
  apiNotFound,
  badRequest,
  type ContainerNetworks,
  type ContainerPlan,
  conflict,
  type EngineAnswer,
  forbidden,
  type OverlayEndpoint,
} from '../../api/index.ts';
import { attempt } from '../../base/attempt.ts';
import { errorMessage } from '../../base/error.ts';
import { KeyedQueue } from '../../base/io/operation-queue.ts';
import { networkNotFound } from '../../model/swarm-error.ts';
import {
  type EngineSocket,
  sandboxName,
  splitCreate,
  TASK_LABEL,
  type UserContainer,
  UserContainers,
  userPorts,
} from '../../runtime/index.ts';
import { NAMES_FOLDER } from '../host/locations.ts';
import { findNetwork } from '../swarm/networks.ts';
import { engineFilesOf } from '../tasks/runtimes.ts';
import { ContainerInterfaces, type ContainerInterfacesOptions } from './container-interfaces.ts';
import { CONTAINERS_MAX, ContainerRecords, type RequestedNetwork } from './container-records.ts';
import { ContainerViews, taskSandboxOf } from './container-views.ts';
import { followBridges, prepareTaskBridge, refuseRestrictedTask } from './task-bridges.ts';

/** Events after which a container's interfaces may have to change. Podman says `remove` for `destroy`. */
const RELEVANT_EVENTS = /^(?:start|die|destroy|remove|rename)$/;
/** Network modes in which the container shares its namespace. */
const SHARED_NAMESPACE = /^(?:host$|container:)/;
const RETRY_MS = 30_000;

export interface EngineNetworksOptions
  extends Omit<ContainerInterfacesOptions, 'engine' | 'records'> {
  readonly socketPath: EngineSocket;
  readonly owner: string;
  readonly dataDir: string;
  /** The pause before a failed update is repeated. */
  readonly retryMs?: number;
}

/**
 * Connects containers that users create in this host's engine to overlay networks.
 *
 * A container created on an overlay shares the namespace of a sandbox container, so that its interfaces exist
 * before it starts. One that is connected later gets interfaces in its own namespace. Interfaces are created
 * whenever the container starts, and removed when it exits.
 */
export class EngineNetworks implements ContainerNetworks {
  readonly #options: EngineNetworksOptions;
  readonly #engine: UserContainers;
  readonly #records: ContainerRecords;
  readonly #interfaces: ContainerInterfaces;
  readonly #views: ContainerViews;
  /** Operations on one container are serialized. */
  readonly #operations = new KeyedQueue<string>();
  readonly #retries = new Map<string, NodeJS.Timeout>();
  /** Sandboxes whose containers are being created, and have no record yet. */
  readonly #planned = new Set<string>();
  #isClosed = false;

  constructor(options: EngineNetworksOptions) {
    const { socketPath, owner, dataDir, log } = options;
    this.#options = options;
    this.#records = new ContainerRecords(join(dataDir, 'containers.json'), () =>
      log.error('containers.json is corrupt: containers lose their overlay networks'),
    );
    const namesDir = resolve(dataDir, NAMES_FOLDER);
    this.#engine = new UserContainers(
      { socketPath, owner, namesDir },
      {
        onConnected: () => void this.#reconcileAll(),
        onEvent: ({ id, action }) => {
          if (this.#records.get(id) !== undefined && RELEVANT_EVENTS.test(action))
            void this.settle(id);
        },
      },
    );
    const parts = { engine: this.#engine, records: this.#records };
    this.#interfaces = new ContainerInterfaces({ ...options, ...parts });
    this.#views = new ContainerViews({
      ...parts,
      node: options.node,
      interfaces: this.#interfaces,
      hiddenDirs: [namesDir, engineFilesOf(dataDir, owner)],
    });
  }

  open(): void {
    this.#engine.start();
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#retries.values()) clearTimeout(timer);
    this.#engine.close();
  }

  overlay(ref: string): { readonly id: string; readonly name: string } | undefined {
    const { active } = this.#options.node;
    const networks = active?.manager?.networks() ?? active?.assignments.networks ?? [];
    // A reference that is ambiguous among overlays may still name one of the engine's networks.
    const found = attempt(() => findNetwork(networks, ref));
    return found && { id: found.id, name: found.spec.name };
  }

  plan(body: unknown, asked: ReadonlyMap<string, OverlayEndpoint>): ContainerPlan | undefined {
    const overlays = new Map<string, RequestedNetwork>();
    for (const [ref, endpoint] of asked) {
      const network = this.overlay(ref);
      if (network !== undefined) overlays.set(network.id, requestedNetwork(network, endpoint));
    }
    if (overlays.size === 0) return undefined;
    if (this.#records.size >= CONTAINERS_MAX)
      throw conflict(
        `this node has the maximum of ${CONTAINERS_MAX} containers on overlay networks: remove one first`,
      );
    const token = randomBytes(8).toString('hex');
    const name = sandboxName(token);
    const split = splitCreate(body, name, (ref) => this.overlay(ref) !== undefined);
    const { sandboxOptions: said, endpoints } = split;
    const ports = userPorts(said);
    if (typeof ports === 'string') throw badRequest(ports);
    const wishes = [...overlays.values()];
    return async (send) => {
      const sandbox = { name, said, endpoints, ...((await this.#engine.isPodman()) && { token }) };
      this.#planned.add(name);
      try {
        const answer = await this.#engine.createContainer(sandbox, split, send);
        const { Id: id } = (answer.json ?? {}) as { readonly Id?: string };
        const created = id === undefined ? undefined : await this.#engine.find(id);
        if (created === undefined) {
          await this.#engine.removeSandbox(name);
          return answer;
        }
        const record = { id: created.id, name: created.name, sandbox, ports, wishes };
        await this.#operations.run(record.id, async () => {
          this.#records.set(record);
          await this.#engine.ensureSandbox(name, sandbox.token ?? record.id, said);
          await this.#interfaces.joinEngineNetworks(record);
        });
        return answer;
      } finally {
        this.#planned.delete(name);
      }
    };
  }

  async find(ref: string): Promise<string | undefined> {
    if (this.#records.size === 0) return undefined;
    if (this.#records.get(ref) !== undefined) return ref;
    const found = await this.#engine.find(ref);
    return found !== undefined && this.#records.get(found.id) !== undefined ? found.id : undefined;
  }

  start(id: string, start: () => Promise<EngineAnswer>): Promise<EngineAnswer> {
    return this.#operations.run(id, async () => {
      const record = this.#records.get(id);
      if (record === undefined) return start();
      try {
        if (record.sandbox !== undefined) await this.#interfaces.create(record);
        const answer = await start();
        await this.#reconcile(id);
        return answer;
      } catch (error) {
        await this.#interfaces.remove(record);
        const container = await this.#engine.find(id);
        if (container?.autoRemove === true && !container.isAlive) await this.#engine.remove(id);
        throw error;
      }
    });
  }

  async prepareAttach(ref: string): Promise<void> {
    const id = await this.find(ref);
    if (id === undefined) return;
    await this.#operations.run(id, async () => {
      const record = this.#records.get(id);
      if (record !== undefined) await this.#interfaces.prepareAttach(record);
    });
  }

  async connect(ref: string, networkId: string, endpoint: OverlayEndpoint): Promise<void> {
    const container = await this.#mustFind(ref);
    const network = this.overlay(networkId);
    if (network === undefined) throw networkNotFound(networkId);
    await this.#operations.run(container.id, async () => {
      const before = this.#records.get(container.id);
      if (before === undefined && taskSandboxOf(container.labels, container.networkMode))
        throw forbidden(
          `a task gets its overlays from its service: use 'docker service update --network-add ${network.name} SERVICE'`,
        );
      if (before?.sandbox === undefined && SHARED_NAMESPACE.test(container.networkMode))
        throw forbidden(
          'container sharing network namespace with another container or host cannot be connected to any other network',
        );
      const { id, name } = container;
      const record = before ?? { id, name, ports: [], wishes: [] };
      if (record.wishes.some((requested) => requested.networkId === network.id))
        throw forbidden(`endpoint with name ${name} already exists in network ${network.name}`);
      const wishes = [...record.wishes, requestedNetwork(network, endpoint)];
      this.#records.set({ ...record, wishes });
      try {
        if (container.isAlive) await this.#interfaces.create({ ...record, wishes });
      } catch (error) {
        if (before === undefined) this.#records.delete(id);
        else this.#records.set(before);
        throw error;
      }
    });
  }

  async disconnect(ref: string, networkId: string): Promise<void> {
    const container = await this.#mustFind(ref);
    await this.#operations.run(container.id, async () => {
      const record = this.#records.get(container.id);
      if (!record?.wishes.some((requested) => requested.networkId === networkId))
        throw new ApiError(
          { code: 'API_NOT_ATTACHED' },
          `container ${container.id} is not connected to network ${this.overlay(networkId)?.name ?? networkId}`,
        );
      for (const attachment of this.#interfaces.attachments(container.id))
        if (attachment.networkId === networkId) await this.#interfaces.detach(attachment);
      const wishes = record.wishes.filter((requested) => requested.networkId !== networkId);
      if (wishes.length > 0 || record.sandbox !== undefined)
        this.#records.set({ ...record, wishes });
      else {
        this.#records.delete(record.id);
        await this.#interfaces.restoreResolver(record);
      }
    });
    if (this.#records.get(container.id)?.wishes.length === 0) await this.settle(container.id);
  }

  async sandboxOf(ref: string): Promise<string | undefined> {
    const container = ref === '' ? undefined : await this.#engine.find(ref);
    return container && this.#sandboxOf(container);
  }

  #sandboxOf({ id, labels, networkMode }: UserContainer): string | undefined {
    return this.#records.get(id)?.sandbox?.name ?? taskSandboxOf(labels, networkMode);
  }

  async sandboxEndpoint(ref: string, network: string, endpoint: unknown): Promise<unknown> {
    const container = await this.#mustFind(ref);
    const sandbox = this.#sandboxOf(container);
    if (sandbox !== undefined && this.#records.get(container.id) === undefined) {
      refuseRestrictedTask(this.#options.node.active?.assignments, container.labels[TASK_LABEL]);
      await prepareTaskBridge(this.#engine, sandbox);
    }
    return this.#engine.namedEndpoint(container, network, endpoint);
  }

  settleSandbox(sandbox: string): Promise<void> {
    return this.#runWithRetries(sandbox, () => followBridges(this.#engine, sandbox));
  }

  addToInspect(inspected: unknown): Promise<unknown> {
    return this.#views.inspect(inspected);
  }

  addToList(list: readonly unknown[]): Promise<readonly unknown[]> {
    return this.#views.list(list);
  }

  async #mustFind(ref: string): Promise<UserContainer> {
    const container = await this.#engine.find(ref);
    if (container !== undefined) return container;
    throw apiNotFound(`No such container: ${ref}`);
  }

  /** Makes the interfaces match the container's state. */
  async #reconcile(id: string): Promise<void> {
    const saved = this.#records.get(id);
    if (saved === undefined) return;
    const container = await this.#engine.find(id);
    const record = { ...saved, name: container?.name ?? saved.name };
    if (record.name !== saved.name) this.#records.set(record);
    if (container?.isAlive === true) {
      if (this.#options.node.active !== undefined) await this.#interfaces.create(record);
      return;
    }
    await this.#interfaces.remove(record);
    if (container?.awaitsSandbox === true) {
      await this.#interfaces.create(record);
      await this.#engine.startContainer(id);
    }
    if (container !== undefined) return;
    if (record.sandbox !== undefined) await this.#engine.removeSandbox(record.sandbox.name);
    this.#records.delete(id);
  }

  settle(id: string): Promise<void> {
    return this.#runWithRetries(id, () => this.#reconcile(id));
  }

  /**
   * Follows a change that the engine has already made, so it never rejects, and repeats a failed update. The engine may
   * be busy, and after a reboot the managers may return later than the engine.
   */
  #runWithRetries(container: string, update: () => Promise<void>): Promise<void> {
    clearTimeout(this.#retries.get(container));
    this.#retries.delete(container);
    return this.#operations.run(container, update).catch((error) => {
      const { retryMs = RETRY_MS, log } = this.#options;
      const retry = () => void this.#runWithRetries(container, update);
      if (!this.#isClosed && !this.#retries.has(container))
        this.#retries.set(container, setTimeout(retry, retryMs).unref());
      const detail = { container, error: errorMessage(error) };
      log.warn(detail, 'updating the networks of a container failed');
    });
  }

  /** Runs after each connection to the engine, because events may have been missed. */
  async #reconcileAll(): Promise<void> {
    for (const { id } of this.#records.all()) await this.settle(id);
    try {
      const sandboxes = await this.#engine.sandboxes();
      const known = new Set([
        ...this.#planned,
        ...this.#records.all().map(({ sandbox }) => sandbox?.name),
      ]);
      for (const name of sandboxes) if (!known.has(name)) await this.#engine.removeSandbox(name);
    } catch (error) {
      const detail = { error: errorMessage(error) };
      this.#options.log.warn(detail, 'removing unused sandboxes failed');
    }
  }
}

const requestedNetwork = (
  network: { readonly id: string; readonly name: string },
  { aliases, ip }: OverlayEndpoint,
): RequestedNetwork => ({
  networkId: network.id,
  networkName: network.name,
  aliases: [...aliases],
  ...(ip !== undefined && { ip }),
});
