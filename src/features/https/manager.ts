import { newId } from '../../base/io/ids.js';
import type { ManagerFeature, ManagerHooks, ManagerParts } from '../../control/index.js';
import type { CommandBody } from '../../control/store/index.js';
import type { ServiceSpec, TaskObject } from '../../model/service-model.js';
import type { Labels, ServiceId } from '../../model/swarm-model.js';
import { findManagedProxy, planProxy } from './core/managed-proxy.js';
import { HostCertificates } from './manager/host-certificates.js';
import { LeaderCertificates } from './manager/leader-certificates.js';
import {
  checkOwnCertificate,
  listOwnSites,
  listProxyCertificates,
  type OwnSite,
} from './manager/own-certificates.js';
import { ProxyReconciler } from './manager/proxy-reconciler.js';
import { isProxy, isProxyTask } from './model/http-routes.js';

export const httpsOnManager: ManagerFeature = (manager, wake) =>
  new HttpsManager(manager, wake, process.env['SHOAL_ACME_DIRECTORY'] ?? 'letsencrypt');

export class HttpsManager implements ManagerHooks {
  readonly certificates: HostCertificates;
  readonly #manager: ManagerParts;
  readonly #proxy: ProxyReconciler;
  readonly #orders: LeaderCertificates;

  /**
   * @param directory The issuer, unless a label names one.
   * @param challengePort The issuer validates names at this port.
   */
  constructor(manager: ManagerParts, wake: () => void, directory: string, challengePort = 80) {
    this.#manager = manager;
    this.#proxy = new ProxyReconciler(manager, wake);
    this.certificates = new HostCertificates(manager, directory);
    this.#orders = new LeaderCertificates(manager, this.certificates, challengePort);
    manager.replica.watch((changes) => this.#proxy.note(changes));
  }

  checkService({ labels }: ServiceSpec, stored: Labels): void {
    checkOwnCertificate(this.#state, labels, stored, this.#manager.nowMs());
  }

  /** The user's own proxy takes the place of Shoal's, which may have its ports. */
  beforeCreate({ labels }: ServiceSpec): CommandBody[] {
    const managed = isProxy(labels) ? findManagedProxy(this.#state) : undefined;
    return managed ? [{ kind: 'service_remove', id: managed.id }] : [];
  }

  assignCertificates(tasks: readonly TaskObject[]) {
    return tasks.some(isProxyTask) ? listProxyCertificates(this.#state) : [];
  }

  settle(): Promise<void> {
    return this.#proxy.settle();
  }

  close(): void {
    this.#orders.close();
  }

  /** Returns the host names whose certificates come from users' secrets. */
  ownSites(): OwnSite[] {
    return listOwnSites(this.#state);
  }

  /** Returns the chain that the proxy has for each host name. */
  proxyChains(): ReadonlyMap<string, { readonly chainPem: string }> {
    return new Map(
      listProxyCertificates(this.#state).map(({ id, chainPem }) => [id, { chainPem }]),
    );
  }

  /** Returns what keeps the leader from creating or changing the HTTP proxy. */
  proxyObstacle(): string | undefined {
    return planProxy(this.#state, newId<ServiceId>()).obstacle;
  }

  get #state() {
    return this.#manager.replica.state;
  }
}
