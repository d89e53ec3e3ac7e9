import { createHash } from 'node:crypto';
import { compareNames } from '../../../base/compare-names.js';
import { mapConcurrently } from '../../../base/io/map-concurrently.js';
import type { ManagerParts } from '../../../control/index.js';
import { clusterLevel, ONLY_ROW, type StoreChange } from '../../../control/store/index.js';
import { SwarmError } from '../../../model/swarm-error.js';
import {
  describeOrdered,
  generateKey,
  type IssuanceView,
  readAcmeSettings,
} from '../acme/index.js';
import type { CertificateStatus } from '../core/certificate-status.js';
import {
  deriveSites,
  HTTP_LEVEL,
  type HttpSite,
  isProxy,
  listNamesToCertify,
  toRoutedServices,
} from '../model/http-routes.js';
import { listOwnSites } from './own-certificates.js';

/** For this time after the creation of the proxy, orders wait for all its tasks, because the issuer may ask any of them. */
const PROXY_START_MS = 30_000;
const REQUESTS_MAX = 32;

const concernsSites = (change: StoreChange) =>
  change.table === 'service'
    ? [change.before, change.after].some((row) => row?.spec.labels['shoal.http.host'] !== undefined)
    : change.table === 'cluster';

/** What a manager's store says about the certificates of host names. No method returns a key to a user. */
export class HostCertificates {
  readonly #group: ManagerParts;
  readonly #directory: string;
  #derived: { readonly sites: readonly HttpSite[]; readonly names: readonly string[] } | undefined;

  constructor(group: ManagerParts, directory: string) {
    this.#directory = directory;
    this.#group = group;
    group.replica.watch((changes) => {
      if (changes.some(concernsSites)) this.#derived = undefined;
    });
  }

  /** Returns the names for which the leader orders certificates. */
  names(): readonly string[] {
    return this.#derive().names;
  }

  list(): CertificateStatus[] {
    if (this.#derive().sites.length === 0) return [];
    const own = listOwnSites(this.#group.replica.state).flatMap(({ host: name, certificate }) => {
      if (certificate === undefined) return [];
      const { notBeforeMs, notAfterMs } = certificate;
      return { name, issuer: 'own', notBeforeMs, notAfterMs, isDue: false };
    });
    const ordered = describeOrdered(this.view(), this.#group.nowMs());
    return [...ordered, ...own].sort((a, b) => compareNames(a.name, b.name));
  }

  /** Asks the leader for a new certificate now. @throws SwarmError `SWARM_PRECONDITION` for a name that needs none. */
  async request(name: string): Promise<void> {
    const fault = this.names().includes(name)
      ? this.view().settings.fault
      : 'no service needs one for this name';
    if (fault !== undefined)
      throw new SwarmError(
        { code: 'SWARM_PRECONDITION' },
        `the swarm orders no certificate, because ${fault}: see 'shoal status'`,
      );
    await this.#group.proposeForCaller({ kind: 'certificate_request', name });
  }

  /**
   * Replaces the account's key, for which the proxies answer every challenge, and asks for new certificates.
   *
   * @returns The names that get a new certificate.
   */
  async rotate(): Promise<readonly string[]> {
    const { account, names } = this.view();
    if (account === undefined) return [];
    const { revision, failure } = account;
    const fresh = { ...generateKey(), ...(failure && { failure }) };
    await this.#group.proposeForCaller({ kind: 'acme_account', revision, account: fresh });
    // An unused name gets a new certificate when a service uses it again.
    const all = [...this.#group.replica.state.rows('certificate')];
    await mapConcurrently(all, REQUESTS_MAX, ({ name }) =>
      this.#group.proposeForCaller({ kind: 'certificate_request', name }),
    );
    return names;
  }

  view(): IssuanceView {
    const { replica, cluster } = this.#group;
    const { state } = replica;
    const settings = readAcmeSettings(cluster.spec.labels, this.#directory, (name) => {
      const secret = state.row('secret', state.secretByName(name) ?? '');
      return secret && Buffer.from(secret.data, 'base64').toString();
    });
    return {
      settings,
      settingsId: createHash('sha256').update(JSON.stringify(settings)).digest('hex').slice(0, 16),
      names: this.names(),
      account: state.row('acme', ONLY_ROW),
      rows: new Map([...state.rows('certificate')].map((row) => [row.name, row])),
    };
  }

  isProxyReady(): boolean {
    const { state } = this.#group.replica;
    return [...state.rows('service')].some(({ id, spec, createdAtMs, pendingDelete }) => {
      if (pendingDelete === true || !isProxy(spec.labels)) return false;
      const running = [...state.tasksOfService(id)].flatMap((taskId) => {
        const task = state.row('task', taskId);
        return task?.desiredState === 'running' ? [task.status.state === 'running'] : [];
      });
      const isStarting = Math.abs(this.#group.nowMs() - createdAtMs) < PROXY_START_MS;
      return running.includes(true) && !(isStarting && running.includes(false));
    });
  }

  #derive() {
    const { state } = this.#group.replica;
    if (this.#derived === undefined) {
      const sites =
        clusterLevel(state) < HTTP_LEVEL
          ? []
          : deriveSites(toRoutedServices(state.rows('service')));
      this.#derived = { sites, names: listNamesToCertify(sites) };
    }
    return this.#derived;
  }
}
