import { readFile, writeFile } from 'node:fs/promises';
import * as z from 'zod';
import { inspectJson, listJson } from '../wire/inspect-json.js';
import { type SandboxOptions, USER_OWNER_LABEL, userSandboxJson } from '../wire/user-container.js';
import { EngineClient, EngineError, type EngineSocket, WORK_MS_MAX } from './engine-client.js';
import { type EngineEvent, EngineEvents } from './engine-events.js';
import { Images, SANDBOX_IMAGE } from './images.js';
import { type Sandbox, startSandbox } from './sandbox.js';

export interface UserContainer {
  readonly id: string;
  readonly name: string;
  /** Running, paused or restarting. */
  readonly isAlive: boolean;
  readonly pid: number;
  readonly networkMode: string;
  readonly autoRemove: boolean;
  /** The engine tried to apply its restart policy while the sandbox was stopped, as after the engine's own start. */
  readonly awaitsSandbox: boolean;
  readonly resolvConfPath: string;
  readonly labels: Readonly<Record<string, string>>;
}

export interface UserContainersConfig {
  readonly socketPath: EngineSocket;
  readonly owner: string;
}

export interface UserContainersListener {
  /** Called at each connection: events before it may have been missed. */
  onConnected(): void;
  onEvent(event: EngineEvent): void;
}

const userInspect = inspectJson.extend({
  HostConfig: z.object({
    NetworkMode: z.string().default(''),
    AutoRemove: z.boolean().default(false),
    RestartPolicy: z.object({ Name: z.string() }).nullish(),
  }),
  ResolvConfPath: z.string().default(''),
});

const settingsJson = z.object({ NetworkSettings: z.unknown() });

/**
 * Connects containers that users create through the engine's API to overlay networks. Like a task, each has a sandbox,
 * whose interfaces are created before the container starts.
 */
export class UserContainers {
  readonly #owner: string;
  readonly #client: EngineClient;
  readonly #images: Images;
  readonly #events: EngineEvents;

  constructor({ socketPath, owner }: UserContainersConfig, listener: UserContainersListener) {
    this.#owner = owner;
    this.#client = new EngineClient(socketPath);
    this.#images = new Images(this.#client, { prefersLocalImages: true });
    this.#events = new EngineEvents(this.#client, {
      onConnected: () => listener.onConnected(),
      onEvent: (event) => listener.onEvent(event),
      onLost: () => undefined,
    });
  }

  start(): void {
    this.#events.start({});
  }

  close(): void {
    this.#events.close();
    this.#client.close();
  }

  /** @param ref Id or name. */
  async find(ref: string): Promise<UserContainer | undefined> {
    try {
      const path = `/containers/${encodeURIComponent(ref)}/json`;
      const found = await this.#client.call(userInspect, { path });
      return {
        id: found.Id,
        name: found.Name.replace(/^\//, ''),
        isAlive: found.State.Running || found.State.Status === 'restarting',
        pid: found.State.Pid,
        networkMode: found.HostConfig.NetworkMode,
        autoRemove: found.HostConfig.AutoRemove,
        awaitsSandbox:
          (found.HostConfig.RestartPolicy?.Name || 'no') !== 'no' &&
          found.State.Error.includes('cannot join network'),
        resolvConfPath: found.ResolvConfPath,
        labels: found.Config.Labels,
      };
    } catch (error) {
      if (error instanceof EngineError && error.status === 404) return undefined;
      throw error;
    }
  }

  /** @returns `false` if the sandbox existed already. */
  async ensureSandbox(
    name: string,
    containerId: string,
    options: SandboxOptions,
  ): Promise<boolean> {
    await this.#images.ensureSandbox();
    try {
      await this.#client.act({
        method: 'POST',
        path: '/containers/create',
        query: { name },
        json: userSandboxJson(options, {
          id: containerId,
          owner: this.#owner,
          image: SANDBOX_IMAGE,
        }),
        msMax: WORK_MS_MAX,
      });
      return true;
    } catch (error) {
      if (error instanceof EngineError && error.status === 409) return false;
      throw error;
    }
  }

  /** `NetworkSettings` of a sandbox from the engine; `undefined` if it cannot be inspected. */
  async networkSettings(name: string): Promise<unknown> {
    const path = `/containers/${name}/json`;
    const { NetworkSettings } = await this.#client.call(settingsJson, { path }).catch(() => ({
      NetworkSettings: undefined,
    }));
    return NetworkSettings;
  }

  startSandbox(name: string, containerId: string): Promise<Sandbox> {
    return startSandbox(this.#client, name, containerId);
  }

  /** Adds lines to `/etc/hosts` of a running sandbox, which its container shares. */
  async addHosts(pid: number, lines: readonly string[]): Promise<void> {
    // Only Shoal's own program runs in the sandbox, so no symbolic link can redirect this path.
    const path = `/proc/${pid}/root/etc/hosts`;
    const before = await readFile(path, 'utf8');
    const missing = lines.filter((line) => !before.split('\n').includes(line));
    if (missing.length > 0) await writeFile(path, `${before}${missing.join('\n')}\n`);
  }

  async stopSandbox(name: string): Promise<void> {
    await this.#quietly({ method: 'POST', path: `/containers/${name}/kill` }, [404, 409, 500]);
  }

  async removeSandbox(name: string): Promise<void> {
    const query = { force: '1' };
    await this.#quietly({ method: 'DELETE', path: `/containers/${name}`, query }, [404, 409]);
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

  /** Names of all sandboxes of this agent. */
  async sandboxes(): Promise<readonly string[]> {
    const filters = JSON.stringify({ label: [`${USER_OWNER_LABEL}=${this.#owner}`] });
    const found = await this.#client.call(listJson, {
      path: '/containers/json',
      query: { all: '1', filters },
    });
    return found.map(({ Id, Names }) => Names[0]?.replace(/^\//, '') ?? Id);
  }

  async startContainer(id: string): Promise<void> {
    await this.#quietly({ method: 'POST', path: `/containers/${id}/start` }, [404]);
  }

  async remove(id: string): Promise<void> {
    const query = { force: '1', v: '1' };
    await this.#quietly({ method: 'DELETE', path: `/containers/${id}`, query }, [404, 409]);
  }

  /** @param ignored Statuses of requests that have nothing left to do. */
  async #quietly(
    call: Parameters<EngineClient['act']>[0],
    ignored: readonly number[],
  ): Promise<void> {
    try {
      await this.#client.act({ ...call, msMax: WORK_MS_MAX });
    } catch (error) {
      if (!(error instanceof EngineError && ignored.includes(error.status))) throw error;
    }
  }
}
