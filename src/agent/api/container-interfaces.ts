import { createSocket } from 'node:dgram';
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import {
  type ApiBackend,
  ApiError,
  type AttachRequest,
  attachRefusal,
  type LocalAttachment,
} from '../../api/index.ts';
import { errorCode, errorMessage } from '../../base/error.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import type { Assignments, Manager } from '../../control/index.ts';
import { setNamespaceSysctls } from '../../data-process/namespace-sysctls.ts';
import { firewallFailureLevel } from '../../dataplane/host/index.ts';
import { parseUpstreams, usableUpstreams } from '../../dataplane/names/index.ts';
import type { ContainerPort } from '../../model/container-ports.ts';
import { IPV6_SYSCTLS, UNPRIVILEGED_SYSCTLS } from '../../model/network-sysctls.ts';
import {
  NAME_SERVER_ADDRESS,
  parseSearchDomains,
  withSecondNameServer,
} from '../../model/resolv-conf.ts';
import {
  SHORT_ID_CHARS,
  type UserContainer,
  type UserContainers,
  userNameServers,
  userSearchDomains,
  userSysctls,
} from '../../runtime/index.ts';
import type { Log } from '../host/log.ts';
import type { ActiveSwarm } from '../swarm/active-swarm.ts';
import type { ContainerRecord, ContainerRecords, RequestedNetwork } from './container-records.ts';

export interface ContainerSwarm extends Pick<ActiveSwarm, 'localAttachments' | 'hasEgress'> {
  readonly manager: Pick<Manager, 'networks' | 'task'> | undefined;
  readonly assignments: Pick<Assignments, 'networks' | 'tasks' | 'services' | 'cluster'>;
  readonly attachments: Pick<ActiveSwarm['attachments'], 'list'>;
  readonly ingress: Pick<ActiveSwarm['ingress'], 'setHostPorts'>;
  readonly hostPortLinks: Pick<ActiveSwarm['hostPortLinks'], 'addContainer' | 'remove'>;
  readonly host: Pick<ActiveSwarm['host'], 'joinEgress'>;
}

export interface ContainerInterfacesOptions {
  readonly node: { readonly active: ContainerSwarm | undefined };
  readonly backend: Pick<ApiBackend, 'attach' | 'detach'>;
  readonly engine: UserContainers;
  readonly records: ContainerRecords;
  readonly log: Log;
}

/** Overlay interfaces, resolver and published ports of containers while they run. */
export class ContainerInterfaces {
  readonly #options: ContainerInterfacesOptions;
  readonly #published = new Set<string>();

  constructor(options: ContainerInterfacesOptions) {
    this.#options = options;
  }

  attachments(containerId: string): readonly LocalAttachment[] {
    const all = this.#options.node.active?.localAttachments() ?? [];
    return all.filter(({ container }) => container === containerId);
  }

  /**
   * Creates the missing interfaces of a container. Without a sandbox, only if the container runs.
   *
   * @throws ApiError
   */
  async create(record: ContainerRecord): Promise<void> {
    const { engine } = this.#options;
    const { id, sandbox } = record;
    const container = await engine.find(id);
    if (container === undefined) return;
    if (sandbox === undefined) return this.#createInOwnNamespace(record, container);
    const { name, said } = sandbox;
    const started = await this.#startSandbox(record, sandbox);
    const { netns } = started;
    const isAttached = this.#isAttached(id, netns);
    if (!isAttached)
      setNamespaceSysctls(netns, UNPRIVILEGED_SYSCTLS, IPV6_SYSCTLS, userSysctls(said));
    // Podman's resolver is at the gateway of a bridge, and the engine's file names it.
    const hasGateway = (await engine.isPodman()) && (await engine.networkNames(name)).length > 0;
    const servers = hasGateway
      ? parseUpstreams(await readResolvConf(await engine.find(name)))
      : usableUpstreams(userNameServers(said));
    // Without an overlay, nothing answers at 127.0.0.11 under podman.
    const direct = hasGateway && record.wishes.length === 0 ? servers : undefined;
    if (!container.isAlive || (hasGateway && !isAttached))
      await engine.resetNames(name, said, started, direct);
    const search = userSearchDomains(said);
    const dns = { nameServers: servers, ...(search.length > 0 && { search }) };
    const addresses = await this.#attachAll(record, netns, dns);
    // Add this link after the overlays, so that they take the lower interface numbers.
    await this.#addEgress(record, netns);
    await engine.addAddresses(name, addresses, started);
    await this.#publishPorts(id, addresses[0], netns);
  }

  /**
   * Podman creates a container's process when a client attaches, which `docker run` does before the start, so the sandbox
   * must run by then. Creating the process here stops a late event of the previous run from ending the sandbox again. The
   * interfaces come with the start, whose errors the client shows.
   */
  async prepareAttach(record: ContainerRecord): Promise<void> {
    const { engine } = this.#options;
    if (record.sandbox === undefined || !(await engine.isPodman())) return;
    const container = await engine.find(record.id);
    if (container === undefined || container.isAlive || container.isInitialized) return;
    await this.#startSandbox(record, record.sandbox);
    await engine.initContainer(record.id);
  }

  async #startSandbox(
    record: ContainerRecord,
    { name, said, token = record.id }: NonNullable<ContainerRecord['sandbox']>,
  ) {
    const { engine } = this.#options;
    if (await engine.ensureSandbox(name, token, said)) await this.joinEngineNetworks(record);
    return engine.startSandbox(name, token);
  }

  async #createInOwnNamespace(record: ContainerRecord, container: UserContainer): Promise<void> {
    if (container.pid === 0) return;
    const netns = `/proc/${container.pid}/ns/net`;
    if (!this.#isAttached(record.id, netns))
      setNamespaceSysctls(netns, IPV6_SYSCTLS, container.sysctls);
    // The engine writes its file again at each start, and when it connects a network.
    const current = await readResolvConf(container);
    const isReplaced = current === withSecondNameServer(current);
    const before = isReplaced ? (record.resolver?.before ?? '') : current;
    const servers = container.networkMode === 'none' ? [] : parseUpstreams(before);
    const addresses = await this.#attachAll(record, netns, {
      nameServers: [NAME_SERVER_ADDRESS, ...servers],
      search: parseSearchDomains(before),
    });
    if (!isReplaced && container.resolvConfPath !== '')
      await this.#replaceResolver(record.id, container.resolvConfPath, before);
    await this.#publishPorts(record.id, addresses[0], netns);
  }

  #isAttached(id: string, netns: string): boolean {
    return this.attachments(id).some(
      ({ target }) => target.kind === 'netns' && target.path === netns,
    );
  }

  /** Connects a new sandbox to the engine's networks that the container requested. */
  async joinEngineNetworks({ id, name, sandbox }: ContainerRecord): Promise<void> {
    const { engine } = this.#options;
    if (sandbox === undefined) return;
    for (const [network, asked] of Object.entries(sandbox.endpoints)) {
      const endpoint = await engine.namedEndpoint({ id, name }, network, asked);
      await engine.joinEngineNetwork(sandbox.name, network, endpoint);
    }
  }

  /** Removes everything that `create` made, except the resolver configuration. */
  async remove({ id, sandbox }: ContainerRecord): Promise<void> {
    const { node, records, engine } = this.#options;
    this.#published.delete(id);
    // The previous agent may have published the ports.
    node.active?.ingress.setHostPorts(id, []);
    await node.active?.hostPortLinks.remove(id);
    const record = records.get(id);
    if (record?.bound !== undefined) records.set({ ...record, bound: undefined });
    for (const attachment of this.attachments(id)) await this.detach(attachment);
    // An initialized container would later start in the namespace of the stopped sandbox.
    if (sandbox !== undefined && !(await engine.find(id))?.isInitialized)
      await engine.stopSandbox(sandbox.name);
  }

  async detach({ id }: LocalAttachment): Promise<void> {
    await this.#options.backend.detach({ id }).catch((error) => {
      if (errorCode(error) !== 'SWARM_NOT_FOUND') throw error;
    });
  }

  /** Restores the resolver configuration that `create` replaced. */
  async restoreResolver({ resolver }: ContainerRecord): Promise<void> {
    if (resolver !== undefined)
      await writeFile(resolver.path, resolver.before).catch(() => undefined);
  }

  /** @returns The addresses on all overlays. */
  async #attachAll(
    record: ContainerRecord,
    netns: string,
    dns: Pick<AttachRequest, 'nameServers' | 'search'>,
  ): Promise<string[]> {
    const addresses: string[] = [];
    for (const network of record.wishes) {
      const attachment = await this.#attach(record, network, netns, dns);
      addresses.push(...attachment.addresses.map(withoutPrefix));
    }
    return addresses;
  }

  async #attach(
    { id, name }: ContainerRecord,
    { networkId, networkName, aliases, ip }: RequestedNetwork,
    netns: string,
    dns: Pick<AttachRequest, 'nameServers' | 'search'>,
  ): Promise<LocalAttachment> {
    const existing = this.attachments(id).find((one) => one.networkId === networkId);
    if (existing?.target.kind === 'netns' && existing.target.path === netns) return existing;
    try {
      if (existing !== undefined) await this.detach(existing);
      return await this.#options.backend.attach({
        network: networkId,
        target: { kind: 'netns', path: netns },
        name,
        aliases: [...aliases, id.slice(0, SHORT_ID_CHARS)],
        ...(ip !== undefined && { ip }),
        container: id,
        ...dns,
      });
    } catch (error) {
      throw attachRefusal(networkName, error);
    }
  }

  async #addEgress({ id, wishes }: ContainerRecord, netns: string): Promise<void> {
    const { active } = this.#options.node;
    if (active?.hasEgress(wishes.map(({ networkId }) => networkId)) !== true) return;
    try {
      await active.host.joinEgress(netns);
    } catch (error) {
      const detail = { container: id, error: errorMessage(error) };
      this.#options.log[await firewallFailureLevel()](
        detail,
        'no external connectivity for container',
      );
    }
  }

  /** Makes the container use the overlays' resolver, which forwards other names to the engine's servers. */
  async #replaceResolver(id: string, path: string, before: string): Promise<void> {
    const { records, log } = this.#options;
    const record = records.get(id);
    if (record === undefined) return;
    try {
      records.set({ ...record, resolver: { path, before } });
      // Written in place: the file is bind-mounted into the container.
      await writeFile(path, withSecondNameServer(before));
    } catch (error) {
      const detail = { container: id, error: errorMessage(error) };
      log.warn(detail, 'setting the resolver of a container failed');
    }
  }

  async #publishPorts(id: string, address: string | undefined, netns: string): Promise<void> {
    const { node, records } = this.#options;
    const ingress = node.active?.ingress;
    const record = records.get(id);
    if (ingress === undefined || address === undefined || record === undefined) return;
    if (record.ports.length === 0 || this.#published.has(id)) return;
    // The link comes first, so that the ports are opened right after they were found free.
    await node.active?.hostPortLinks.addContainer(id, record.ports, netns);
    const bound = record.bound ?? (await allocatePorts(record));
    this.#published.add(id);
    records.set({ ...record, bound });
    ingress.setHostPorts(
      id,
      bound.map((port) => ({
        ...port,
        taskId: id,
        serviceId: id,
        serviceName: record.name,
        state: 'ready',
        address,
        netns,
      })),
    );
  }
}

const readResolvConf = (container: UserContainer | undefined) =>
  readFile(container?.resolvConfPath ?? '', 'utf8').catch(() => '');

/** Checks that fixed ports are free, and chooses a free port where none is given. @throws ApiError */
async function allocatePorts({ id, name, ports }: ContainerRecord): Promise<ContainerPort[]> {
  const allocated: ContainerPort[] = [];
  for (const port of ports) {
    const publishedPort = await freePort(port);
    if (publishedPort === undefined)
      throw new ApiError(
        { code: 'API_NOT_ATTACHED' },
        `driver failed programming external connectivity on endpoint ${name} (${id}): Bind for 0.0.0.0:${port.publishedPort} failed: port is already allocated`,
      );
    allocated.push({ ...port, publishedPort });
  }
  return allocated;
}

/** @param port `publishedPort` 0: any port. @returns `undefined` if the port is in use. */
function freePort({ protocol, publishedPort }: ContainerPort): Promise<number | undefined> {
  return new Promise((resolve) => {
    const socket = protocol === 'tcp' ? createServer().listen(publishedPort) : createSocket('udp6');
    socket.once('error', () => resolve(undefined));
    socket.once('listening', () => {
      const { port } = socket.address() as AddressInfo;
      socket.close(() => resolve(port));
    });
    if ('bind' in socket) socket.bind(publishedPort);
  });
}
