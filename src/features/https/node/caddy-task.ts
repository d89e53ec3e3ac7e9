import type { Attachments } from '../../../agent/network/attachments.ts';
import { errorMessage } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Assignments } from '../../../control/index.ts';
import { setNamespaceSysctls } from '../../../data-process/namespace-sysctls.ts';
import { isProxyTask, PROXY_PORTS, taskIdOfRouteKey } from '../../../model/https/http-routes.ts';
import { compareTaskStates, type TaskObject } from '../../../model/service-model.ts';
import {
  buildCaddyConfig,
  type CaddyInput,
  NEWER_SETTINGS,
  type NewerSetting,
} from '../core/caddy-config.ts';
import { digestSites, listServedSites } from '../core/served-sites.ts';
import { type LoadResult, loadCaddyConfig, prepareReload } from './caddy-admin.ts';
import { type ProxyFiles, RUN_FOLDER } from './proxy-files.ts';

const SYSCTLS = {
  // The task is on the networks of all routes, and must not be a router between them.
  'net.ipv4.conf.all.forwarding': '0',
  'net.ipv4.conf.default.forwarding': '0',
  'net.ipv6.conf.all.forwarding': '0',
  // A reload replaces Caddy's listeners. From Linux 5.14 on, this passes their waiting connections to the new ones.
  'net.ipv4.tcp_migrate_req': '1',
};

export interface CaddyTaskDependencies {
  readonly attachments: Pick<Attachments, 'addAssigned' | 'removeAssigned'>;
  readonly files: ProxyFiles;
  readonly log: Logger;
  assignments(): Assignments;
  /** The assignments are from a manager. Those from the disk may lack the certificates. */
  isConfirmed(): boolean;
  /** Resolves when new endpoints on these networks can reach their peers. */
  usable(networkIds: readonly string[]): Promise<void>;
}

export interface CaddyStatus {
  /** This identifies the sites that Caddy has loaded. */
  readonly digest?: string[] | undefined;
  /** Routes lead to these networks, and the task has no interface there. */
  readonly missingNetworkIds: readonly string[];
  readonly failure?: Exclude<LoadResult, { kind: 'loaded' }> | undefined;
}

export const isProxySettled = ({ failure, missingNetworkIds }: CaddyStatus) =>
  failure === undefined && missingNetworkIds.length === 0;

export const shouldRunProxy = (task: TaskObject) =>
  isProxyTask(task) && compareTaskStates(task.desiredState, 'running') <= 0;

/** Keeps the interfaces and the configuration of one Caddy equal to the assignments. */
export class CaddyTask {
  status: CaddyStatus = { missingNetworkIds: [] };
  readonly #task: TaskObject;
  readonly #netns: string;
  readonly #deps: CaddyTaskDependencies;
  /** Maps the id of each attachment for routes to its network. */
  readonly #attached = new Map<string, string>();
  #unsettledSinceMs: number | undefined;
  #loaded: string | undefined;
  #settings: readonly NewerSetting[] = NEWER_SETTINGS;
  /** False while the file may be an earlier agent's, with certificates that were never on the disk. */
  #ownsConfig = false;
  #last = Promise.resolve();
  #state: 'open' | 'closed' | 'detached' = 'open';

  constructor(task: TaskObject, netns: string, dependencies: CaddyTaskDependencies) {
    this.#task = task;
    this.#netns = netns;
    this.#deps = dependencies;
    setNamespaceSysctls(netns, SYSCTLS);
  }

  /** The status has had a fault for this long. */
  get unsettledMs(): number {
    return performance.now() - (this.#unsettledSinceMs ?? performance.now());
  }

  get #isClosed(): boolean {
    return this.#state !== 'open';
  }

  /** Passes run one after the other. Never rejects. */
  sync(): Promise<void> {
    this.#last = this.#last
      .then(() => this.#sync())
      .catch(({ message }: Error) => this.#setFailure({ kind: 'refused', error: message }))
      .then(() => {
        this.#unsettledSinceMs = isProxySettled(this.status)
          ? undefined
          : (this.#unsettledSinceMs ?? performance.now());
      });
    return this.#last;
  }

  /** @param detaches The task has ended. Otherwise the agent stops, and the interfaces stay. */
  close(detaches: boolean): void {
    this.#state = detaches ? 'detached' : 'closed';
    if (detaches) this.#detachOthers(new Set());
  }

  async #sync(): Promise<void> {
    if (this.#isClosed) return;
    const wanted = this.#deps
      .assignments()
      .attachments.filter(({ key }) => taskIdOfRouteKey(key) === this.#task.id);
    const added = wanted.filter(({ id }) => !this.#attached.has(id));
    await Promise.all(added.map((attachment) => this.#attach(attachment)));
    if (added.length > 0) await this.#deps.usable(added.map(({ networkId }) => networkId));
    if (this.#isClosed) return;
    await this.#configure(new Set(wanted.flatMap(({ id }) => this.#attached.get(id) ?? [])));
    this.#detachOthers(new Set(wanted.map(({ id }) => id)));
  }

  async #attach(object: Assignments['attachments'][number]): Promise<void> {
    const { attachments, assignments, log } = this.#deps;
    const { id: taskId, serviceId: id, serviceName: name, slot } = this.#task;
    const { vni } = assignments().networks.find((one) => one.id === object.networkId) ?? {};
    // The record gives the task its identity. It never becomes ready, because it takes no flows here.
    const service = { id, name, taskId, slot };
    try {
      await attachments.addAssigned({
        object,
        target: { kind: 'netns', path: this.#netns },
        ifname: `http${vni}`,
        assigned: { purpose: 'task', service, endpointState: 'starting' },
      });
      this.#attached.set(object.id, object.networkId);
      if (this.#state === 'detached') this.#detachOthers(new Set());
    } catch (error) {
      const detail = { task: taskId, network: object.networkId, error: errorMessage(error) };
      if (!this.status.missingNetworkIds.includes(object.networkId))
        log.warn(detail, 'HTTP proxy not attached');
    }
  }

  #detachOthers(kept: ReadonlySet<string>): void {
    for (const id of this.#attached.keys())
      if (!kept.has(id) && this.#attached.delete(id))
        void this.#deps.attachments.removeAssigned(id);
  }

  async #configure(networkIds: ReadonlySet<string>): Promise<void> {
    const { files, assignments, isConfirmed } = this.#deps;
    const { id, serviceId } = this.#task;
    const { services, certificates, cluster, tasks } = assignments();
    // The node of a task that drains has already lost the certificates.
    const isWanted = tasks.some((task) => task.id === id && shouldRunProxy(task));
    if (!isWanted || (!this.#ownsConfig && !isConfirmed() && files.hasConfig(id))) return;
    this.#ownsConfig = true;
    const sites = listServedSites(services, certificates);
    const { ports = this.#task.ports } = services.find((one) => one.id === serviceId) ?? {};
    const publishedAt = (port: number) =>
      [...ports, ...this.#task.ports].find(
        ({ protocol, targetPort }) => protocol === 'tcp' && targetPort === port,
      )?.publishedPort || port;
    const { acmeThumbprint } = cluster;
    const result = await this.#load({
      sites,
      networkIds,
      acmeThumbprint,
      httpsPort: publishedAt(PROXY_PORTS.https),
      httpPort: publishedAt(PROXY_PORTS.http),
      runFolder: RUN_FOLDER,
    });
    const needed = new Set(sites.flatMap(({ routes }) => routes.map((one) => one.networkId)));
    const missingNetworkIds = needed
      .values()
      .filter((one) => !networkIds.has(one))
      .toArray();
    if (result.kind === 'loaded') this.status = { digest: digestSites(sites), missingNetworkIds };
    else {
      this.status = { ...this.status, missingNetworkIds };
      this.#setFailure(result);
    }
  }

  /** The file never gets a configuration that a running Caddy has refused, because it could not start with that. */
  async #load(input: CaddyInput): Promise<LoadResult> {
    const { files, log } = this.#deps;
    const { id } = this.#task;
    const config = JSON.stringify(buildCaddyConfig(input, this.#settings));
    if (config === this.#loaded) return { kind: 'loaded' };
    try {
      prepareReload(files.socketOf(id), this.#netns);
    } catch (error) {
      log.debug({ task: id, error: errorMessage(error) }, 'HTTP proxy listeners not steered');
    }
    const result = await loadCaddyConfig(files.socketOf(id), config);
    if (this.#isClosed) return result;
    if (result.kind === 'loaded') {
      files.writeConfig(id, config);
      this.#loaded = config;
      log.info({ task: id, names: input.sites.length }, 'HTTP proxy configured');
    } else if (result.kind === 'silent') {
      // The version of the next Caddy is not known, and all accept this form.
      files.writeConfig(id, JSON.stringify(buildCaddyConfig(input, [])));
      this.#loaded = undefined;
    } else {
      const unknown = this.#settings.find((name) => result.error.includes(`"${name}"`));
      if (unknown === undefined) return result;
      this.#settings = this.#settings.filter((name) => name !== unknown);
      if (unknown === 'stream_close_delay')
        log.warn({ task: id }, 'Caddy before 2.7 closes WebSockets at each reload');
      return this.#load(input);
    }
    return result;
  }

  #setFailure(failure: NonNullable<CaddyStatus['failure']>): void {
    if (failure.kind === 'refused' && failure.error !== this.status.failure?.error)
      this.#deps.log.warn(
        { task: this.#task.id, error: failure.error },
        'HTTP proxy not configured',
      );
    this.status = { ...this.status, failure };
  }
}
