import { createSocket } from 'node:dgram';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { ApiError, attachRefusal, type Backend, type LocalAttachment } from '../../api/index.js';
import { withoutPrefix } from '../../base/ip-address.js';
import { overlayResolvConf } from '../../base/resolv-conf.js';
import { SwarmError } from '../../base/swarm-error.js';
import {
  SHORT_ID_CHARS,
  type UserContainers,
  type UserPort,
  userHostNames,
  userNameServers,
} from '../../runtime/index.js';
import type { Log } from '../host/log.js';
import type { SwarmNode } from '../swarm/swarm-node.js';
import type { ContainerRecord, ContainerRecords, RequestedNetwork } from './container-records.js';

/** Network modes in which the container uses the host's resolvers instead of the engine's. */
const DEFAULT_BRIDGE = /^(?:default|bridge|none)$/;

export interface ContainerInterfacesOptions {
  readonly node: SwarmNode;
  readonly backend: Pick<Backend, 'attach' | 'detach'>;
  readonly engine: UserContainers;
  readonly records: ContainerRecords;
  readonly log: Log;
}

/** Overlay interfaces, resolver and published ports of containers while they run. */
export class ContainerInterfaces {
  readonly #options: ContainerInterfacesOptions;
  /** Containers whose ports are published. */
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
    const { id, sandbox, wishes } = record;
    if (sandbox === undefined) {
      const container = await engine.find(id);
      if (container === undefined || container.pid === 0) return;
      const netns = `/proc/${container.pid}/ns/net`;
      const addresses = await this.#attachAll(record, netns);
      // On user-defined networks the engine's own resolver must stay.
      if (wishes.length > 0 && DEFAULT_BRIDGE.test(container.networkMode))
        await this.#replaceResolver(id, container.resolvConfPath);
      await this.#publishPorts(id, addresses[0], netns);
      return;
    }
    await this.createSandbox(record);
    const { netns, pid } = await engine.startSandbox(sandbox.name, id);
    const addresses = await this.#attachAll(record, netns);
    // Add this link after the overlays, so that they take the lower interface numbers.
    await this.#addEgress(record, netns);
    const names = userHostNames(sandbox.said, id).join(' ');
    await engine.addHosts(
      pid,
      addresses.map((address) => `${address}\t${names}`),
    );
    await this.#publishPorts(id, addresses[0], netns);
  }

  /** Creates the sandbox, and connects it to the engine's networks that the container requested. */
  async createSandbox({ id, sandbox }: ContainerRecord): Promise<void> {
    const { engine } = this.#options;
    if (sandbox === undefined) return;
    if (!(await engine.ensureSandbox(sandbox.name, id, sandbox.said))) return;
    for (const [network, endpoint] of Object.entries(sandbox.endpoints))
      await engine.joinEngineNetwork(sandbox.name, network, endpoint);
  }

  /** Removes everything that `create` made, except the resolver configuration. */
  async remove({ id, sandbox }: ContainerRecord): Promise<void> {
    const { node, records, engine } = this.#options;
    if (this.#published.delete(id)) node.active?.ingress.setHostPorts(id, []);
    const record = records.get(id);
    if (record?.bound !== undefined) records.set({ ...record, bound: undefined });
    for (const attachment of this.attachments(id)) await this.detach(attachment);
    if (sandbox !== undefined) await engine.stopSandbox(sandbox.name);
  }

  async detach({ id }: LocalAttachment): Promise<void> {
    try {
      await this.#options.backend.detach({ id });
    } catch (error) {
      if (!(error instanceof SwarmError && error.code === 'SWARM_NOT_FOUND')) throw error;
    }
  }

  /** Restores the resolver configuration that `create` replaced. */
  async restoreResolver({ resolver }: ContainerRecord): Promise<void> {
    if (resolver !== undefined)
      await writeFile(resolver.path, resolver.before).catch(() => undefined);
  }

  /** @returns The addresses on all overlays. */
  async #attachAll(record: ContainerRecord, netns: string): Promise<string[]> {
    const addresses: string[] = [];
    for (const network of record.wishes) {
      const attachment = await this.#attach(record, network, netns);
      addresses.push(...attachment.addresses.map(withoutPrefix));
    }
    return addresses;
  }

  async #attach(
    { id, name, sandbox }: ContainerRecord,
    { networkId, networkName, aliases, ip }: RequestedNetwork,
    netns: string,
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
        ...(sandbox && { nameServers: userNameServers(sandbox.said) }),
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
      const detail = { container: id, error: (error as Error).message };
      this.#options.log.warn(detail, 'no external connectivity for container');
    }
  }

  /** Makes the container use the overlays' resolver, which forwards other names to the host's. */
  async #replaceResolver(id: string, path: string): Promise<void> {
    const { records, log } = this.#options;
    const record = records.get(id);
    if (record === undefined || record.resolver !== undefined) return;
    try {
      const before = await readFile(path, 'utf8');
      // Written in place: the file is bind-mounted into the container.
      await writeFile(path, overlayResolvConf(before));
      records.set({ ...record, resolver: { path, before } });
    } catch (error) {
      const detail = { container: id, error: (error as Error).message };
      log.warn(detail, 'setting the resolver of a container failed');
    }
  }

  async #publishPorts(id: string, address: string | undefined, netns: string): Promise<void> {
    const { node, records } = this.#options;
    const ingress = node.active?.ingress;
    const record = records.get(id);
    if (ingress === undefined || address === undefined || record === undefined) return;
    if (record.ports.length === 0 || this.#published.has(id)) return;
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

/** Checks that fixed ports are free, and chooses a free port where none is given. @throws ApiError */
async function allocatePorts({ id, name, ports }: ContainerRecord): Promise<UserPort[]> {
  const allocated: UserPort[] = [];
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
function freePort({ protocol, publishedPort }: UserPort): Promise<number | undefined> {
  return new Promise((resolve) => {
    const socket = protocol === 'tcp' ? createServer().listen(publishedPort) : createSocket('udp6');
    socket.once('error', () => resolve(undefined));
    socket.once('listening', () => {
      const address = socket.address();
      const port = typeof address === 'object' && address !== null ? address.port : undefined;
      socket.close(() => resolve(port));
    });
    if ('bind' in socket) socket.bind(publishedPort);
  });
}
