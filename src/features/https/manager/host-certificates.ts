import { createHash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import pMap from 'p-map';
import { compareNames } from '../../../base/compare-names.ts';
import type { ManagerParts } from '../../../control/index.ts';
import { ONLY_ROW, type StoreChange } from '../../../control/store/index.ts';
import {
  deriveSites,
  type HttpSite,
  listNamesToCertify,
  toRoutedServices,
} from '../../../model/https/http-routes.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import {
  describeOrdered,
  generateKey,
  type IssuanceView,
  listRetired,
  readAcmeSettings,
  replaceKey,
} from '../acme/index.ts';
import type {
  AccountRotation,
  CertificateStatus,
  PendingDeactivation,
  Revocation,
} from '../core/certificate-status.ts';
import { listServiceTasks, listStoredProxies } from '../core/managed-proxy.ts';
import { listOwnSites } from './own-certificates.ts';
import { revokeUnserved } from './revocation.ts';

/** For this time after the creation of the proxy, orders wait for all its tasks, because the issuer may ask any of them. */
const PROXY_START_MS = 30_000;
const REQUESTS_MAX = 32;
const ROTATION_ATTEMPTS_MAX = 8;
/** A rotation answers after this time if an issuer has not. */
const DEACTIVATION_WAIT_MS = 5_000;
const POLL_MS = 100;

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
    group.replica.store.watch((changes) => {
      if (changes.some(concernsSites)) this.#derived = undefined;
    });
  }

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
        `the swarm cannot order a certificate, because ${fault}: see 'shoal status'`,
      );
    await this.#group.proposeForCaller({ kind: 'certificate_request', name });
  }

  revoke(names: readonly string[]): Promise<Revocation[]> {
    return revokeUnserved(this.#group, () => this.view(), names);
  }

  pendingDeactivations(): PendingDeactivation[] {
    return listRetired(this.#group.replica.state.row('acme', ONLY_ROW)).map((one) => ({
      issuer: one.directory,
      isInUse: one.directory === this.view().settings.directory,
      ...(one.failure && { reason: one.failure.reason }),
    }));
  }

  /**
   * Replaces the account's key, for which the proxies answer every challenge, and asks for new certificates. The leader
   * then deactivates the accounts of the old key.
   */
  async rotate(): Promise<AccountRotation> {
    const { account, names } = this.view();
    if (account === undefined) return { names: [], pending: [] };
    await this.#replaceKey();
    // An unused name gets a new certificate when a service uses it again.
    const all = [...this.#group.replica.state.rows('certificate')];
    await pMap(
      all,
      ({ name }) => this.#group.proposeForCaller({ kind: 'certificate_request', name }),
      { concurrency: REQUESTS_MAX },
    );
    const endMs = performance.now() + DEACTIVATION_WAIT_MS;
    const isUntried = () => this.pendingDeactivations().some(({ reason }) => !reason);
    while (isUntried() && performance.now() < endMs) await delay(POLL_MS);
    return { names, pending: this.pendingDeactivations() };
  }

  /** The leader writes the row too, above all just after an earlier rotation. */
  async #replaceKey(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const view = this.view();
      const [revision, account] = [
        view.account?.revision ?? 0,
        replaceKey(view, generateKey('account')),
      ];
      try {
        await this.#group.proposeForCaller({ kind: 'acme_account', revision, account });
        return;
      } catch (error) {
        const isLate = error instanceof SwarmError && error.code === 'SWARM_OUT_OF_SEQUENCE';
        if (!isLate || attempt === ROTATION_ATTEMPTS_MAX) throw error;
        await delay(POLL_MS);
      }
    }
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
    return listStoredProxies(state).some((proxy) => {
      const running = listServiceTasks(state, proxy)
        .filter(({ desiredState }) => desiredState === 'running')
        .map(({ status }) => status.state === 'running');
      const isStarting = Math.abs(this.#group.nowMs() - proxy.createdAtMs) < PROXY_START_MS;
      return running.includes(true) && !(isStarting && running.includes(false));
    });
  }

  #derive() {
    const { state } = this.#group.replica;
    if (this.#derived === undefined) {
      const sites = deriveSites(toRoutedServices(state.rows('service')));
      this.#derived = { sites, names: listNamesToCertify(sites) };
    }
    return this.#derived;
  }
}
