/**
 * The view of a container: what Docker would show, where the engine shows a container inside a sandbox (ADR 21).
 *
 * The view adds overlays, ports and the sandbox's networks and options, and omits the files that the agent mounts.
 * `inspect` and `ps` return it. The API derives `ps` filters, `stats` and `--volumes-from` from it.
 */
import pMap from 'p-map';
import { dropOldest } from '../../base/collections.ts';
import { isHostPortLink } from '../../model/host-port-subnet.ts';
import type { Labels } from '../../model/swarm-model.ts';
import {
  requestedOfSandbox,
  SHORT_ID_CHARS,
  type ShownContainer,
  sandboxName,
  shownInList,
  shownInspect,
  TASK_LABEL,
  type UserContainer,
  withoutFilesOf,
} from '../../runtime/index.ts';
import type { ContainerInterfaces, ContainerInterfacesOptions } from './container-interfaces.ts';
import type { ContainerRecord } from './container-records.ts';
import { listHostPorts, localTask } from './local-tasks.ts';

const CACHED_CONTAINERS_MAX = 4096;
const INSPECTS_MAX = 8;

interface ViewSources extends Pick<ContainerInterfacesOptions, 'node' | 'engine' | 'records'> {
  readonly interfaces: Pick<ContainerInterfaces, 'attachments'>;
  /** The directories from which the agent mounts secrets, configs, `hosts` and `resolv.conf`. */
  readonly hiddenDirs: readonly string[];
}

/** The members that are read of a listed or inspected container. */
interface EngineContainer {
  readonly Id?: string;
  readonly State?: string | { readonly Status?: string };
  readonly Labels?: Labels | null;
  readonly Config?: { readonly Labels?: Labels | null } | null;
  readonly HostConfig?: { readonly NetworkMode?: string } | null;
}

interface View extends ShownContainer {
  /** The name of the container that holds the network namespace. */
  readonly sandbox?: string | undefined;
}

type FixedSettings = Pick<UserContainer, 'networkMode' | 'exposedPorts'>;

export class ContainerViews {
  readonly #sources: ViewSources;
  /** Caches settings that never change, and that the engine's list lacks, by container id. */
  readonly #settings = new Map<string, FixedSettings>();

  constructor(sources: ViewSources) {
    this.#sources = sources;
  }

  /** @returns `undefined` if the engine's response is already complete. */
  async inspect(inspected: unknown): Promise<unknown> {
    const view = await this.#viewOf(inspected as EngineContainer);
    if (view === undefined) return undefined;
    const settings = view.sandbox && (await this.#sources.engine.networkSettings(view.sandbox));
    return shownInspect(this.#withoutFiles(inspected), view, settings);
  }

  async list(listed: readonly unknown[]): Promise<readonly unknown[]> {
    const views = await pMap(listed, (one) => this.#viewOf(one as EngineContainer), {
      concurrency: INSPECTS_MAX,
    });
    const settings = views.some((view) => view?.sandbox)
      ? await this.#sources.engine.sandboxSettings()
      : undefined;
    return listed.map((one, index) => {
      const view = views[index];
      if (view === undefined) return one;
      return shownInList(this.#withoutFiles(one), view, settings?.get(view.sandbox ?? ''));
    });
  }

  #withoutFiles(container: unknown): unknown {
    return this.#sources.hiddenDirs.reduce((json, dir) => withoutFilesOf(dir, json), container);
  }

  async #viewOf(container: EngineContainer): Promise<View | undefined> {
    const { Id: id = '', State: state } = container;
    const record = this.#sources.records.get(id);
    const view = record ? this.#viewOfUserContainer(record) : await this.#viewOfTask(container);
    const status = typeof state === 'string' ? state : state?.Status;
    // Docker shows ports only while the container is up.
    if (view?.sandbox === undefined || (status !== 'running' && status !== 'paused')) return view;
    const requested = Object.keys(view.sandboxOptions?.config['ExposedPorts'] ?? {});
    const { exposedPorts = [] } = (await this.#settingsOf(id)) ?? {};
    return { ...view, exposed: [...new Set([...requested, ...exposedPorts])] };
  }

  async #viewOfTask(container: EngineContainer): Promise<View | undefined> {
    const { Id = '', Labels, Config, HostConfig } = container;
    const labels = Labels ?? Config?.Labels ?? {};
    const taskId = labels[TASK_LABEL];
    if (taskId === undefined) return undefined;
    const { node } = this.#sources;
    const attachments = (node.active?.attachments.list() ?? [])
      .filter(({ assigned }) => assigned?.service?.taskId === taskId)
      .filter(({ saved }) => !isHostPortLink(saved))
      .map(({ saved }) => ({ ...saved, endpoint: saved }));
    // Podman's list has no `HostConfig`.
    const mode = HostConfig?.NetworkMode ?? (await this.#settingsOf(Id))?.networkMode;
    const sandbox = taskSandboxOf(labels, mode ?? '');
    if (sandbox === undefined) return { attachments, ports: [] };
    const task = localTask(node, taskId);
    const host = {
      ...(task && requestedOfSandbox(task.spec.container)),
      // With `container:`, Traefik would look for the sandbox, and cAdvisor would drop the network metrics.
      NetworkMode: attachments[0]?.networkName ?? 'default',
    };
    return {
      sandbox,
      sandboxOptions: { config: {}, host },
      attachments,
      ports: listHostPorts(task),
    };
  }

  #viewOfUserContainer({ id, wishes, sandbox, bound = [] }: ContainerRecord): View {
    const existing = this.#sources.interfaces.attachments(id);
    const attachments = wishes.map((wish) => ({
      ...wish,
      aliases: [...wish.aliases, id.slice(0, SHORT_ID_CHARS)],
      endpoint: existing.find(({ networkId }) => networkId === wish.networkId),
    }));
    return { sandbox: sandbox?.name, sandboxOptions: sandbox?.said, attachments, ports: bound };
  }

  /** Best effort: one container that cannot be inspected must not fail a whole list. */
  async #settingsOf(id: string): Promise<FixedSettings | undefined> {
    const { engine } = this.#sources;
    if (this.#settings.has(id)) return this.#settings.get(id);
    const found = await engine.find(id).catch(() => undefined);
    if (found === undefined) return undefined;
    const exposedPorts = await engine.listExposedPorts(found).catch(() => found.exposedPorts);
    const settings = { networkMode: found.networkMode, exposedPorts };
    this.#settings.set(id, settings);
    dropOldest(this.#settings, CACHED_CONTAINERS_MAX);
    return settings;
  }
}

/** Returns the name of a task's sandbox; `undefined` for a task on the network `host`, and for other containers. */
export function taskSandboxOf(labels: Labels, networkMode: string): string | undefined {
  const taskId = labels[TASK_LABEL];
  return taskId && networkMode.startsWith('container:') ? sandboxName(taskId) : undefined;
}
