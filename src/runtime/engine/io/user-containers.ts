import * as z from 'zod';
import { podmanJson, SANDBOX_LABEL } from '../wire/container-json.ts';
import { inspectJson, listJson } from '../wire/inspect-json.ts';
import {
  type SandboxOptions,
  SHORT_ID_CHARS,
  type SplitCreate,
  USER_OWNER_LABEL,
  userFileSystem,
  userHostname,
  userNames,
  userSandboxJson,
  userSysctls,
  withAliases,
  withFiles,
} from '../wire/user-container.ts';
import {
  type EngineCall,
  EngineClient,
  ignoreMissing,
  ignoreStatuses,
  WORK_MS_MAX,
} from './engine-client.ts';
import { EngineEvents, type EventListener } from './engine-events.ts';
import type { EngineRuntimeConfig } from './engine-runtime.ts';
import { Images, SANDBOX_IMAGE } from './images.ts';
import { NameFiles } from './name-files.ts';
import { type Sandbox, startSandbox } from './sandbox.ts';

export interface UserContainer {
  readonly id: string;
  readonly name: string;
  /** Running, paused or restarting. */
  readonly isAlive: boolean;
  /** Podman has created its process, which is in the sandbox's namespace already and waits for the start. */
  readonly isInitialized: boolean;
  readonly pid: number;
  readonly imageId: string;
  readonly networkMode: string;
  readonly sysctls: Readonly<Record<string, string>>;
  readonly nameServers: readonly string[];
  /** For example `80/tcp`. */
  readonly exposedPorts: readonly string[];
  readonly autoRemove: boolean;
  /** The engine tried to apply its restart policy while the sandbox was stopped, as after the engine's own start. */
  readonly awaitsSandbox: boolean;
  /** The engine's file; empty if there is none, or the user has mounted another. */
  readonly resolvConfPath: string;
  readonly labels: Readonly<Record<string, string>>;
}

export type UserContainersConfig = Pick<EngineRuntimeConfig, 'socketPath' | 'owner' | 'namesDir'>;

const userInspect = inspectJson.extend({
  Image: z.string().default(''),
  HostConfig: z.object({
    NetworkMode: z.string().default(''),
    Sysctls: z.record(z.string(), z.string()).nullish(),
    Dns: z.array(z.string()).nullish(),
    AutoRemove: z.boolean().default(false),
    RestartPolicy: z.object({ Name: z.string() }).nullish(),
  }),
  Mounts: z.array(z.object({ Destination: z.string() })).nullish(),
  ResolvConfPath: z.string().default(''),
});

const settingsJson = z.object({ NetworkSettings: z.unknown() });
const sandboxesJson = z.array(listJson.element.extend({ NetworkSettings: z.unknown().optional() }));
const imageJson = z.object({ Config: inspectJson.shape.Config.pick({ ExposedPorts: true }) });
const networkJson = z.object({ Name: z.string() });

/**
 * Connects containers that users create through the engine's API to overlay networks. Like a task, each has a sandbox,
 * whose interfaces are created before the container starts.
 */
export class UserContainers {
  readonly #owner: string;
  readonly #client: EngineClient;
  readonly #images: Images;
  readonly #names: NameFiles;
  readonly #events: EngineEvents;

  constructor({ socketPath, owner, namesDir }: UserContainersConfig, listener: EventListener) {
    this.#owner = owner;
    this.#client = new EngineClient(socketPath);
    this.#images = new Images(this.#client, { prefersLocalImages: true });
    this.#names = new NameFiles(namesDir);
    this.#events = new EngineEvents(this.#client, listener);
  }

  start(): void {
    this.#events.start({ type: ['container'] });
  }

  close(): void {
    this.#events.close();
    this.#client.close();
  }

  /** @param ref Id or name. */
  async find(ref: string): Promise<UserContainer | undefined> {
    const path = `/containers/${encodeURIComponent(ref)}/json`;
    const found = await this.#client.call(userInspect, { path }).catch(ignoreMissing);
    if (found === undefined) return undefined;
    return {
      id: found.Id,
      name: found.Name.replace(/^\//, ''),
      isAlive: found.State.Running || found.State.Status === 'restarting',
      isInitialized:
        ['created', 'initialized'].includes(found.State.Status) && found.State.Pid !== 0,
      pid: found.State.Pid,
      imageId: found.Image,
      networkMode: found.HostConfig.NetworkMode,
      sysctls: found.HostConfig.Sysctls ?? {},
      nameServers: found.HostConfig.Dns ?? [],
      exposedPorts: Object.keys(found.Config.ExposedPorts ?? {}),
      autoRemove: found.HostConfig.AutoRemove,
      awaitsSandbox:
        (found.HostConfig.RestartPolicy?.Name || 'no') !== 'no' &&
        found.State.Error.includes('cannot join network'),
      resolvConfPath: found.Mounts?.some((one) => one.Destination === '/etc/resolv.conf')
        ? ''
        : found.ResolvConfPath,
      labels: found.Config.Labels,
    };
  }

  /** Includes the image's ports, which podman omits for a container in another one's namespace. */
  async listExposedPorts({ exposedPorts, imageId }: UserContainer): Promise<readonly string[]> {
    if (!(await this.isPodman())) return exposedPorts;
    const path = `/images/${imageId}/json`;
    const image = await this.#client.call(imageJson, { path }).catch(ignoreMissing);
    return [...exposedPorts, ...Object.keys(image?.Config.ExposedPorts ?? {})];
  }

  isPodman(): Promise<boolean> {
    return this.#client.isPodman();
  }

  /**
   * Creates a container that joins the sandbox `name`, with the agent's name files if the engine can see them.
   *
   * @param token Set for podman, which requires the sandbox to exist: it stands for the container's id.
   * @param send Sends the request to the engine.
   */
  async createContainer<Answer extends { readonly status: number; readonly json: unknown }>(
    { name, token }: { readonly name: string; readonly token?: string | undefined },
    { container, sandboxOptions: options }: SplitCreate,
    send: (body: unknown) => Promise<Answer>,
  ): Promise<Answer> {
    let body = container;
    if (token !== undefined) {
      await this.ensureSandbox(name, token, options);
      body = podmanJson(body, userHostname(options, token), userSysctls(options));
    }
    const { targets, isWritable } = userFileSystem(body);
    const answer = await send(withFiles(body, await this.#names.create(name, targets, isWritable)));
    const isUnseen =
      answer.status >= 400 && JSON.stringify(answer.json ?? '').includes(this.#names.root);
    return isUnseen ? send(body) : answer;
  }

  /** @returns `false` if the sandbox existed already. */
  async ensureSandbox(
    name: string,
    containerId: string,
    options: SandboxOptions,
  ): Promise<boolean> {
    if ((await this.find(name)) !== undefined) return false;
    await this.#images.ensureSandbox();
    const isPodman = await this.isPodman();
    const of = { id: containerId, owner: this.#owner, image: SANDBOX_IMAGE, isPodman };
    await this.#client.act({
      method: 'POST',
      path: '/containers/create',
      query: { name },
      json: userSandboxJson(options, of),
      msMax: WORK_MS_MAX,
    });
    if (isPodman)
      for (const network of await this.networkNames(name))
        await this.leaveEngineNetwork(name, network);
    return true;
  }

  /** Returns the engine's networks of a sandbox. */
  async networkNames(name: string): Promise<string[]> {
    const path = `/containers/${name}/json`;
    const found = await this.#client.call(settingsJson, { path }).catch(ignoreMissing);
    const settings = found?.NetworkSettings as { Networks?: object } | undefined;
    return Object.keys(settings?.Networks ?? {});
  }

  /** `NetworkSettings` of a sandbox from the engine; `undefined` if it cannot be inspected. */
  async networkSettings(name: string): Promise<unknown> {
    const path = `/containers/${name}/json`;
    const found = await this.#client.call(settingsJson, { path }).catch(() => undefined);
    return found?.NetworkSettings;
  }

  startSandbox(name: string, containerId: string): Promise<Sandbox> {
    return startSandbox(this.#client, name, containerId);
  }

  /**
   * Writes the name files anew, as an engine does before each start.
   *
   * @param nameservers Servers in place of the resolver at 127.0.0.11.
   */
  async resetNames(
    name: string,
    options: SandboxOptions,
    sandbox: Sandbox,
    nameservers?: readonly string[],
  ): Promise<void> {
    const asked = userNames(options);
    const container = nameservers ? { ...asked, dns: { ...asked.dns, nameservers } } : asked;
    const network = nameservers ? 'isolated' : 'resolver';
    await this.#names.create(name, [], true);
    await this.#names.write(name, { network, hosts: [], container }, sandbox);
  }

  overrideResolvConf(name: string, text: string | undefined): Promise<void> {
    return this.#names.overrideResolvConf(name, text);
  }

  addAddresses(name: string, addresses: readonly string[], sandbox: Sandbox): Promise<void> {
    return this.#names.addAddresses(name, addresses, sandbox);
  }

  async stopSandbox(name: string): Promise<void> {
    await this.#quietly({ method: 'POST', path: `/containers/${name}/kill` }, [404, 409, 500]);
  }

  async removeSandbox(name: string): Promise<void> {
    // Podman would wait 10 s for a sandbox, which ignores SIGTERM.
    await this.stopSandbox(name);
    const query = { force: '1' };
    await this.#quietly({ method: 'DELETE', path: `/containers/${name}`, query }, [404, 409]);
    await this.#names.remove(name);
  }

  /** Returns the settings with which a sandbox answers to its container's names on one of the engine's networks. */
  async namedEndpoint(
    { id, name }: Pick<UserContainer, 'id' | 'name'>,
    network: string,
    endpoint: unknown,
  ): Promise<unknown> {
    const path = `/networks/${encodeURIComponent(network)}`;
    const found = await this.#client.call(networkJson, { path }).catch(ignoreMissing);
    // The default bridge has no names, and refuses aliases.
    if (found === undefined || found.Name === 'bridge') return endpoint;
    return withAliases(endpoint, [name, id.slice(0, SHORT_ID_CHARS)]);
  }

  /** Connects a sandbox to one of the engine's own networks. */
  async joinEngineNetwork(name: string, network: string, endpoint: unknown): Promise<void> {
    // The engine allows no other network beside `none`.
    await this.leaveEngineNetwork(name, 'none');
    await this.#client.act({
      method: 'POST',
      path: `/networks/${encodeURIComponent(network)}/connect`,
      json: { Container: name, EndpointConfig: endpoint },
    });
  }

  async leaveEngineNetwork(name: string, network: string): Promise<void> {
    const path = `/networks/${encodeURIComponent(network)}/disconnect`;
    const json = { Container: name, Force: true };
    await this.#quietly({ method: 'POST', path, json }, [403, 404, 409, 500]);
  }

  /** Returns the names of the sandboxes that this agent created for users' containers. */
  async sandboxes(): Promise<string[]> {
    return [...(await this.#listSettings(`${USER_OWNER_LABEL}=${this.#owner}`)).keys()];
  }

  /** Maps the name of every sandbox to its `NetworkSettings`; `undefined` if they cannot be listed. */
  sandboxSettings(): Promise<ReadonlyMap<string, unknown> | undefined> {
    return this.#listSettings(SANDBOX_LABEL).catch(() => undefined);
  }

  async #listSettings(label: string): Promise<ReadonlyMap<string, unknown>> {
    const filters = JSON.stringify({ label: [label] });
    const found = await this.#client.call(sandboxesJson, {
      path: '/containers/json',
      query: { all: '1', filters },
    });
    return new Map(
      found.map((one) => [one.Names[0]?.replace(/^\//, '') ?? one.Id, one.NetworkSettings]),
    );
  }

  /** Does what `podman init` does. A failure recurs, and is reported, when the container is attached or started. */
  async initContainer(id: string): Promise<void> {
    await this.#quietly({ method: 'POST', path: `/libpod/containers/${id}/init` }, [404, 500]);
  }

  async startContainer(id: string): Promise<void> {
    await this.#quietly({ method: 'POST', path: `/containers/${id}/start` }, [404]);
  }

  async remove(id: string): Promise<void> {
    const query = { force: '1', v: '1' };
    await this.#quietly({ method: 'DELETE', path: `/containers/${id}`, query }, [404, 409]);
  }

  /** @param ignored Statuses of requests that have nothing left to do. */
  async #quietly(call: EngineCall, ignored: readonly number[]): Promise<void> {
    await this.#client.act({ ...call, msMax: WORK_MS_MAX }).catch(ignoreStatuses(...ignored));
  }
}
