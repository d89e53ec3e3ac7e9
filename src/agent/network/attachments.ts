import { randomUUID } from 'node:crypto';
import { basename } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type {
  AttachRequest,
  AttachTarget,
  DetachRequest,
  LocalAttachment,
} from '../../api/index.ts';
import { AgentError, errorMessage } from '../../base/error.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { OperationQueue } from '../../base/io/operation-queue.ts';
import { QueueLimits } from '../../base/io/queue-limits.ts';
import { untilAborted } from '../../base/io/until-aborted.ts';
import type { ManagerSession } from '../../control/index.ts';
import { configureInterface } from '../../data-process/configure-interface.ts';
import { currentIdentityOf, identifyNamespace } from '../../data-process/namespaces.ts';
import { freeLinkName, linkNames, type TargetPorts } from '../../dataplane/io/index.ts';
import type { EndpointRecord } from '../../dataplane/overlay/index.ts';
import { invalidRequest, networkNotFound, SwarmError } from '../../model/swarm-error.ts';
import type { AttachmentId, AttachmentObject, NetworkId } from '../../model/swarm-model.ts';
import { writeReason } from '../../model/task-reasons.ts';
import type { Log } from '../host/log.ts';
import type { SavedAttachment, StateFile } from '../host/state-file.ts';
import { type Assigned, type Attachment, matches, netnsOf, viewAttachment } from './attachment.ts';
import { assertHostAddress } from './attachment-checks.ts';
import { checkGuestRequest, guestFieldsOf } from './attachment-guests.ts';
import { followMulticast } from './attachment-multicast.ts';
import { CompletionBarrier } from './completion-barrier.ts';
import type { HostClient } from './host-client.ts';
import { linkOf, type PortLinks } from './port-links.ts';
import { enableTransparentProxy } from './transparent-proxy.ts';

/** Attachments of one node. Each has a TAP, a port and an endpoint record. */
const ATTACHMENTS_MAX = 1024;

/** This limit and the next bound the size of an endpoint record. */
const ALIASES_MAX = 32;
/** UTF-8 bytes of the name and all aliases together. */
const NAME_BYTES_MAX = 1024;

const RELEASE_WAIT_MS = 3000;
/** A task's attachment fails if neither it nor an operation before it ends for this long. */
const STALL_MS_MAX = 30_000;

export interface AttachableNetwork {
  readonly id: NetworkId;
  readonly name: string;
  readonly vni: number;
  readonly attachable: boolean;
  readonly mtuBytes: number;
  readonly subnets: readonly { readonly subnet: string; readonly gateway: string }[];
  readonly isIngress: boolean;
  readonly isMulticastDefault?: boolean;
}

export interface AttachmentDependencies {
  readonly state: StateFile;
  readonly log: Log;
  readonly links: Pick<PortLinks, 'open' | 'keep' | 'setMtu' | 'delete'>;
  readonly host: Pick<HostClient, 'acceptReplies'>;
  /** @param reference Id, name or unique prefix of an id. */
  network(reference: string): AttachableNetwork | undefined;
  /** Returns the same MTU as `network`, but never throws. */
  mtuBytes(id: string): number | undefined;
  /** The managers allocate and release the addresses. */
  readonly session: Pick<ManagerSession, 'attach' | 'detach'>;
  /** Called before the interface is configured; `list()` already contains the attachment. */
  addPort(attachment: Attachment): Promise<void>;
  /** Called when the interface is up, and when fields of the endpoint record change. */
  changed(attachment: Attachment): void;
  /** Called after the attachment was removed from `list()`. */
  removePort(attachment: Attachment): void;
}

/** An attachment whose address the managers have allocated already. */
export interface AssignedAttachment {
  readonly object: Omit<AttachmentObject, 'nodeId' | 'version' | 'updatedAtMs'>;
  readonly target: AttachTarget;
  /** Default: the first free of `eth0`, `eth1`, … */
  readonly ifname?: string;
  readonly assigned: Assigned;
}

/**
 * This node's attachments to overlay networks: creates their interfaces, saves them to disk, and removes them when
 * their namespace disappears.
 *
 * Operations are serialized, so that two requests cannot take the same interface name. Only assigned
 * attachments with fixed names are added concurrently.
 */
export class Attachments {
  readonly #hostname: string;
  readonly #deps: AttachmentDependencies;
  readonly #attachments = new Map<string, Attachment>();
  /** Addresses whose release is not confirmed by a manager yet. */
  readonly #unreleased = new Set<AttachmentId>();
  readonly #stopSweeps: () => void;
  readonly #operations = new OperationQueue();
  readonly #limits = new QueueLimits();
  /** Concurrent attachments share table updates and gossip messages. */
  readonly #barriers = { opening: new CompletionBarrier(), configuring: new CompletionBarrier() };
  #closed = false;

  constructor(hostname: string, dependencies: AttachmentDependencies) {
    this.#hostname = hostname;
    this.#deps = dependencies;
    this.#stopSweeps = addHousekeeping(() => {
      // A sweep runs alone, so it would hold up concurrent attachments.
      if (this.#unreleased.size > 0 || this.list().some(hasLostNamespace))
        void this.#queue(() => this.#sweep());
    });
  }

  list(): readonly Attachment[] {
    return [...this.#attachments.values()];
  }

  /** Recreates the saved attachments after a restart. */
  restore(): Promise<void> {
    return this.#queue(async () => {
      for (const saved of this.#deps.state.attachments) await this.#restoreOne(saved);
      this.#save();
    });
  }

  attach(request: AttachRequest): Promise<LocalAttachment> {
    return this.#queue(() => this.#attach(request)).then(viewAttachment, throwAsRefusal);
  }

  detach(request: DetachRequest): Promise<readonly LocalAttachment[]> {
    return this.#queue(async () => {
      const matching = this.list().filter((a) => a.assigned === undefined && matches(a, request));
      if (matching.length === 0) {
        const ref = request.id ?? request.network ?? '';
        throw new SwarmError(
          { code: 'SWARM_NOT_FOUND', kind: 'attachment', ref },
          `no such attachment on this node${ref === '' ? '' : `: ${ref}`} (list them with 'shoal network attachments')`,
        );
      }
      for (const attachment of matching) await this.#remove(attachment);
      return matching.map(viewAttachment);
    });
  }

  /** Adds an attachment that the managers created. Resolves when its interface is up. Idempotent. */
  addAssigned({ object, target, ifname, assigned }: AssignedAttachment): Promise<Attachment> {
    const add = async () => {
      const existing = this.#attachments.get(object.id);
      if (existing !== undefined) return existing;
      this.#refuseIfClosed();
      const network = this.#deps.network(object.networkId);
      if (network === undefined) throw invalidRequest(`unknown network ${object.networkId}`);
      const netns = netnsOf(target);
      const saved: SavedAttachment = {
        ...savedOf(object, network, target),
        netnsId: identifyNamespace(netns),
        ifname: ifname ?? freeLinkName(netns, 'eth'),
      };
      return this.#open(saved, network, assigned);
    };
    const key = ifname && object.id;
    return assigned.purpose === 'task' ? this.#queueLimited(add, key) : this.#queue(add, key);
  }

  /** Removes an attachment made by `addAssigned`. Unknown ids are ignored. */
  removeAssigned(id: string): Promise<void> {
    return this.#queue(async () => {
      const attachment = this.#attachments.get(id);
      if (attachment?.assigned !== undefined) await this.#remove(attachment);
    });
  }

  setEndpointState(id: string, endpointState: NonNullable<EndpointRecord['state']>): void {
    if (this.#attachments.get(id)?.assigned?.endpointState === endpointState) return;
    this.#changeAssigned(id, (assigned) => ({ ...assigned, endpointState }));
  }

  /** Lets the peers of a starting task discover it. */
  setEndpointWaiting(id: string): void {
    if (this.#attachments.get(id)?.assigned?.endpointState !== 'starting') return;
    this.#changeAssigned(id, (assigned) => ({ ...assigned, isWaiting: true }));
  }

  /** @param isFailing Whether the task fails its active checks. */
  setEndpointFailing(id: string, isFailing: boolean): void {
    this.#changeAssigned(id, ({ isFailing: _, ...assigned }) => ({
      ...assigned,
      ...(isFailing && { isFailing }),
    }));
  }

  /**
   * Follows the published ports of services. A task gets the flows of a new port before the update replaces it.
   *
   * @param portsOf `undefined` for a service that is gone, whose tasks keep their ports while they drain.
   */
  updatePorts(portsOf: (serviceId: string) => TargetPorts | undefined): void {
    for (const { saved, assigned } of this.list()) {
      const ports = assigned?.service && portsOf(assigned.service.id);
      if (ports === undefined || isDeepStrictEqual(ports, assigned?.ports)) continue;
      this.#changeAssigned(saved.id, (before) => ({ ...before, ports }));
      void this.#queue(() => this.#applyPorts(saved.id));
    }
  }

  /** Gives each interface the MTU of its network, which a switch to encryption lowers. TCP follows it at once. */
  lowerMtus(): Promise<void> {
    return this.#queue(async () => {
      for (const before of this.list()) {
        const { id, networkId } = before.saved;
        const mtuBytes = this.#deps.mtuBytes(networkId) ?? before.mtuBytes;
        if (mtuBytes >= before.mtuBytes || hasLostNamespace(before)) continue;
        await this.#deps.links
          .setMtu(id, mtuBytes)
          .catch(({ message }: Error) =>
            this.#deps.log.warn({ attachment: id, error: message }, 'MTU not changed'),
          );
        this.#attachments.set(id, { ...(this.#attachments.get(id) ?? before), mtuBytes });
      }
    });
  }

  /** Removes the attachments to networks that no longer exist. */
  reconcile(exists: (attachment: Attachment) => boolean): Promise<void> {
    return this.#queue(async () => {
      for (const attachment of this.list()) {
        if (exists(attachment)) continue;
        const { id, networkName } = attachment.saved;
        this.#deps.log.warn({ attachment: id, network: networkName }, 'network removed, detaching');
        await this.#remove(attachment);
      }
    });
  }

  /** Gives an interface its routes again, after the data process has created it anew. */
  onRecreated(id: string): void {
    const restore = async () => {
      const attachment = this.#attachments.get(id);
      if (attachment && this.#deps.network(attachment.saved.networkId)?.isMulticastDefault)
        await followMulticast(attachment, 'added', this.#deps.log);
      await this.#applyPorts(id);
    };
    void this.#queue(restore, id);
  }

  /** Gives the interfaces on the ingress network the filters that could not be loaded when they were created. */
  onFirewallInstalled(): void {
    for (const { saved } of this.list())
      void this.#queue(() => this.#applyPorts(saved.id), saved.id);
  }

  /** @param forget Deletes the interfaces and the saved attachments. Otherwise the data process goes on with them. */
  async close(forget: boolean): Promise<void> {
    this.#stopSweeps();
    await this.#queue(async () => {
      this.#closed = true;
      const attachments = this.list();
      this.#attachments.clear();
      if (!forget) return;
      for (const attachment of attachments) this.#deps.removePort(attachment);
      await Promise.all(attachments.map((attachment) => this.#deps.links.delete(attachment)));
      this.#deps.state.setAttachments([]);
    });
  }

  #queue<Result>(operation: () => Promise<Result>, key?: string): Promise<Result> {
    return this.#limits.run(undefined, () => this.#operations.run(operation, key));
  }

  /** The operation keeps its place in the queue after it has failed for its time. */
  #queueLimited<Result>(operation: () => Promise<Result>, key?: string): Promise<Result> {
    return this.#limits.run(STALL_MS_MAX, (late) =>
      untilAborted(this.#operations.run(operation, key), late).catch((error) => {
        if (error !== late.reason) throw error;
        throw new Error(writeReason('notAttached', { why: ` within ${STALL_MS_MAX / 1000} s` }));
      }),
    );
  }

  #refuseIfClosed(): void {
    if (this.#closed)
      throw new SwarmError(
        { code: 'SWARM_INACTIVE' },
        'the agent is stopping: try again after it has restarted',
      );
  }

  #changeAssigned(id: string, change: (assigned: Assigned) => Assigned): void {
    const attachment = this.#attachments.get(id);
    if (attachment?.assigned === undefined) return;
    const changed = { ...attachment, assigned: change(attachment.assigned) };
    this.#attachments.set(id, changed);
    this.#deps.changed(changed);
  }

  async #applyPorts(id: string): Promise<void> {
    const attachment = this.#attachments.get(id);
    const network = attachment && this.#deps.network(attachment.saved.networkId);
    if (attachment === undefined || network?.isIngress !== true) return;
    const transparent = await enableTransparentProxy(attachment, network, this.#deps);
    const changed = { ...(this.#attachments.get(id) ?? attachment), ...transparent };
    this.#attachments.set(id, changed);
    this.#deps.changed(changed);
  }

  async #attach(request: AttachRequest): Promise<Attachment> {
    this.#refuseIfClosed();
    const { target, aliases } = request;
    const network = this.#attachableNetwork(request.network);
    if (this.#attachments.size >= ATTACHMENTS_MAX) {
      throw new SwarmError(
        { code: 'SWARM_EXHAUSTED', what: 'attachments' },
        `this node has the maximum of ${ATTACHMENTS_MAX} attachments: detach one first`,
      );
    }
    const name = request.name ?? defaultName(target, this.#hostname);
    refuseLongNames(name, aliases);
    if (request.ip !== undefined) assertHostAddress(request.ip, network);
    const netns = netnsOf(target);
    const netnsId = identifyNamespace(netns);
    if (target.kind === 'tap') await checkGuestRequest(target.name, network, this.list());
    else this.#refuseIfAttached(netnsId, network);
    const object = await this.#deps.session.attach({
      network: network.id,
      addresses: request.ip === undefined ? [] : [request.ip],
      name,
      aliases,
      ...(request.mac !== undefined && { mac: request.mac }),
      key: randomUUID(),
    });
    try {
      const saved: SavedAttachment = {
        ...savedOf(object, network, target),
        netnsId,
        ifname: request.ifname ?? freeLinkName(netns, netns === undefined ? 'shoal' : 'eth'),
        ...(target.kind === 'tap' && guestFieldsOf(object, network)),
        ...(request.container !== undefined && { container: request.container }),
        ...(request.nameServers && { nameServers: [...request.nameServers] }),
        ...(request.search && { search: [...request.search] }),
      };
      const attachment = await this.#open(saved, network);
      this.#save();
      return attachment;
    } catch (error) {
      await this.#release(object.id);
      throw error;
    }
  }

  #refuseIfAttached(netnsId: string, network: AttachableNetwork): void {
    const existing = this.list().find(
      ({ saved }) =>
        saved.target.kind !== 'tap' && saved.netnsId === netnsId && saved.networkId === network.id,
    );
    if (existing !== undefined) {
      throw invalidRequest(
        `that namespace is already attached to ${network.name} (as ${existing.saved.ifname}): use that interface, or detach it first`,
      );
    }
  }

  #attachableNetwork(reference: string): AttachableNetwork {
    const network = this.#deps.network(reference);
    if (network === undefined) throw networkNotFound(reference);
    if (!network.attachable) {
      throw new SwarmError(
        { code: 'SWARM_NOT_ATTACHABLE', network: network.name },
        `network ${network.name} not manually attachable: create it with --attachable`,
      );
    }
    return network;
  }

  async #restoreOne(saved: SavedAttachment): Promise<void> {
    const network = this.#deps.network(saved.networkId);
    try {
      if (network === undefined) throw invalidRequest('its network no longer exists');
      const netns = netnsOf(saved.target);
      const netnsId = identifyNamespace(netns);
      // The host's own namespace may get a new identity at a reboot, for example in LXC or with another kernel.
      if (netns !== undefined && netnsId !== saved.netnsId)
        throw invalidRequest('its namespace no longer exists');
      await this.#open({ ...saved, netnsId }, network);
    } catch (error) {
      const detail = { attachment: saved.id, error: errorMessage(error) };
      this.#deps.log.warn(detail, 'attachment not restored');
      // The attachment's interface may have outlived the agent.
      await this.#deps.links.delete({
        saved,
        netns: netnsOf(saved.target),
        vni: 0,
        mtuBytes: 0,
        state: 'waiting',
      });
      await this.#release(saved.id as AttachmentId);
    }
  }

  /** Creates the interface, connects it to the data path, and configures it. */
  async #open(
    saved: SavedAttachment,
    network: AttachableNetwork,
    assigned?: Assigned,
  ): Promise<Attachment> {
    const netns = netnsOf(saved.target);
    const { vni, mtuBytes, isIngress } = network;
    const waiting: Attachment = {
      saved,
      vni,
      mtuBytes,
      netns,
      state: 'waiting',
      ...(assigned !== undefined && { assigned }),
    };
    const link = linkOf(waiting, isIngress);
    // An adopted task keeps its multicast routes, because its sockets have joined their groups by them.
    const isNew = netns !== undefined && !linkNames(netns).includes(saved.ifname);
    await this.#barriers.opening.join(this.#deps.links.open(saved.id, link));
    this.#attachments.set(saved.id, waiting);
    try {
      await this.#deps.addPort(waiting);
      await this.#barriers.configuring.join(configureInterface(link));
    } catch (error) {
      this.#attachments.delete(saved.id);
      this.#deps.removePort(waiting);
      await this.#deps.links.delete(waiting);
      throw error;
    }
    if (network.isMulticastDefault && (isNew || assigned?.endpointState === 'starting'))
      await followMulticast(waiting, 'added', this.#deps.log);
    const transparent = isIngress ? await enableTransparentProxy(waiting, network, this.#deps) : {};
    // `setEndpointState` may have replaced the entry during the awaits.
    const latest = this.#attachments.get(saved.id) ?? waiting;
    const attachment: Attachment = { ...latest, ...transparent, state: 'up' };
    this.#attachments.set(saved.id, attachment);
    this.#deps.changed(attachment);
    this.#deps.links.keep(saved.id);
    return attachment;
  }

  async #remove(attachment: Attachment): Promise<void> {
    this.#attachments.delete(attachment.saved.id);
    this.#deps.removePort(attachment);
    if (attachment.assigned === undefined) this.#save();
    await this.#deps.links.delete(attachment);
    if (attachment.assigned === undefined && !hasLostNamespace(attachment))
      await followMulticast(attachment, 'removed', this.#deps.log);
    // The managers release the addresses of assigned attachments themselves.
    if (attachment.assigned === undefined) await this.#release(attachment.saved.id as AttachmentId);
  }

  /** Without a manager, the operations queued behind this one must not wait for the request to time out. */
  async #release(id: AttachmentId): Promise<void> {
    await Promise.race([this.#sendRelease(id), delay(RELEASE_WAIT_MS, undefined, { ref: false })]);
  }

  /** Failed releases are retried by `#sweep`. */
  async #sendRelease(id: AttachmentId): Promise<void> {
    this.#unreleased.delete(id);
    try {
      await this.#deps.session.detach(id);
    } catch (error) {
      const isReleased = error instanceof SwarmError && error.code === 'SWARM_NOT_FOUND';
      if (!isReleased) this.#unreleased.add(id);
    }
  }

  async #sweep(): Promise<void> {
    if (this.#closed) return;
    for (const attachment of this.list()) {
      if (!hasLostNamespace(attachment)) continue;
      const { id, name } = attachment.saved;
      this.#deps.log.info({ attachment: id, name }, 'namespace deleted, detaching');
      await this.#remove(attachment);
    }
    for (const id of [...this.#unreleased]) void this.#sendRelease(id);
  }

  #save(): void {
    const requested = this.list().filter((a) => a.assigned === undefined);
    this.#deps.state.setAttachments(requested.map((a) => a.saved));
  }
}

function hasLostNamespace({ netns, saved }: Attachment): boolean {
  return netns !== undefined && currentIdentityOf(netns) !== saved.netnsId;
}

function savedOf(
  { id, addresses, mac, name, aliases, createdAtMs }: AssignedAttachment['object'],
  network: AttachableNetwork,
  target: AttachTarget,
): Omit<SavedAttachment, 'netnsId' | 'ifname'> {
  return {
    id,
    networkId: network.id,
    networkName: network.name,
    target,
    addresses: [...addresses],
    mac,
    name,
    aliases: [...aliases],
    // The leader's clock has fractions; endpoint records take integers only.
    createdAtMs: Math.floor(createdAtMs),
  };
}

function defaultName(target: AttachTarget, hostname: string): string {
  switch (target.kind) {
    case 'netns':
      return basename(target.path);
    case 'pid':
      return `pid-${target.pid}`;
    case 'host':
      return hostname;
    case 'tap':
      return target.name;
  }
}

function refuseLongNames(name: string, aliases: readonly string[]): void {
  if (aliases.length > ALIASES_MAX)
    throw invalidRequest(`too many aliases: ${aliases.length}, at most ${ALIASES_MAX} are allowed`);
  if (Buffer.byteLength([name, ...aliases].join('')) > NAME_BYTES_MAX)
    throw invalidRequest(
      `name and aliases are longer than ${NAME_BYTES_MAX} bytes together: use fewer or shorter aliases`,
    );
}

/** Turns errors of system calls into `SWARM_INVALID`, so that the API answers 400 instead of 500. */
function throwAsRefusal(error: unknown): never {
  if (error instanceof SwarmError || !(error instanceof AgentError)) throw error;
  throw invalidRequest(error.message);
}
