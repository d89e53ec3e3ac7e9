/** This file finds the certificates and accounts that the labels `shoal.http.*` name in secrets. */

import type { AssignedCertificate } from '../../../control/index.ts';
import type { ReadonlyState, SecretRow } from '../../../control/store/index.ts';
import {
  accountsIdOf,
  deriveSites,
  findInStack,
  listCertificateSecrets,
  listClaimedHosts,
  readRoutes,
  toRoutedServices,
} from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { isUntrusted, listPlacedSites } from '../../../model/untrusted.ts';
import { readHtpasswd } from '../core/htpasswd.ts';
import { limitSitesTo } from '../core/served-sites.ts';
import { checkFor, type OwnCertificate, readOwnCertificate } from './own-certificate.ts';

/** A host name has a certificate from secrets, or a fault that keeps it from being served. */
export type OwnSite = { readonly host: string; readonly serviceName: string } & (
  | { readonly certificate: OwnCertificate; readonly isMemoryOnly: boolean }
  | { readonly certificate?: undefined; readonly fault: string }
);

/** The key is the first of the secrets. Their content never changes. */
const parsed = new WeakMap<SecretRow, Map<string, OwnCertificate | string>>();

/** All nodes share the list for one version of the store. */
const assigned = new WeakMap<ReadonlyState, { version: number; all: AssignedCertificate[] }>();

function read(secrets: readonly SecretRow[]): OwnCertificate | string {
  const [first] = secrets;
  const known =
    first === undefined ? new Map() : parsed.getOrInsertComputed(first, () => new Map());
  return known.getOrInsertComputed(secrets.map(({ id }) => id).join(), () =>
    readOwnCertificate(secrets.map(({ data }) => Buffer.from(data, 'base64'))),
  );
}

function findSecrets(state: ReadonlyState, names: readonly string[], stack: string | undefined) {
  return names.flatMap(
    (name) =>
      findInStack(name, stack, (one) => state.row('secret', state.secretByName(one) ?? '')) ?? [],
  );
}

/** Returns the host names whose certificate comes from secrets. */
export function listOwnSites(state: ReadonlyState): OwnSite[] {
  return deriveSites(toRoutedServices(state.rows('service'))).flatMap(({ host, owner }) => {
    const { certificate: names, stack, serviceName } = owner;
    if (typeof names === 'string') return [];
    const secrets = findSecrets(state, names, stack);
    const certificate =
      secrets.length < names.length
        ? 'a secret is missing: create it'
        : checkFor(host, read(secrets));
    if (typeof certificate === 'string') return { host, serviceName, fault: certificate };
    return { host, serviceName, certificate, isMemoryOnly: secrets.some(staysInMemory) };
  });
}

/** Returns the certificate that a service's labels name, if they name a valid one. */
export function findOwnCertificate(
  state: ReadonlyState,
  labels: Labels,
): OwnCertificate | undefined {
  const secrets = findSecrets(state, listCertificateSecrets(labels), labels[NAMESPACE_LABEL]);
  const certificate = secrets.length > 0 ? read(secrets) : '';
  return typeof certificate === 'string' ? undefined : certificate;
}

const staysInMemory = ({ spec }: SecretRow) =>
  readLabel('shoal.secret-storage', spec.labels) === 'memory';

/** Reads the secret that the label `shoal.http.auth` names. */
export function readAccounts(state: ReadonlyState, name: string, stack: string | undefined) {
  const [secret] = findSecrets(state, [name], stack);
  if (secret === undefined) return { accounts: '', fault: 'the secret does not exist: create it' };
  const read = readHtpasswd(Buffer.from(secret.data, 'base64'));
  return { ...read, ...(staysInMemory(secret) && { isMemoryOnly: true as const }) };
}

/** Returns what a node that runs the proxy gets. An own certificate takes the place of an ordered one. */
export function listProxyCertificates(state: ReadonlyState): readonly AssignedCertificate[] {
  const known = assigned.get(state);
  if (known?.version === state.version) return known.all;
  const byHost = new Map<string, AssignedCertificate>();
  for (const { name: id, issued } of state.rows('certificate'))
    if (issued) byHost.set(id, { id, chainPem: issued.chainPem, keyPem: issued.keyPem });
  for (const site of listOwnSites(state)) {
    if (site.certificate === undefined) continue;
    const { host: id, certificate, isMemoryOnly } = site;
    const { chainPem, keyPem } = certificate;
    byHost.set(id, { id, chainPem, keyPem, ...(isMemoryOnly && { isMemoryOnly }) });
  }
  for (const route of toRoutedServices(state.rows('service')).flatMap(readRoutes)) {
    const id = accountsIdOf(route);
    if (route.auth === undefined || byHost.has(id)) continue;
    const { fault: _, ...row } = readAccounts(state, route.auth, route.stack);
    byHost.set(id, { id, chainPem: '', keyPem: '', ...row });
  }
  const all = [...byHost.values()];
  assigned.set(state, { version: state.version, all });
  return all;
}

/** Returns what the proxy on this node gets. */
export function listNodeCertificates(
  state: ReadonlyState,
  nodeId: string,
): readonly AssignedCertificate[] {
  const node = state.row('node', nodeId);
  if (node === undefined) return [];
  const all = listProxyCertificates(state);
  if (!isUntrusted(node)) return all;
  const sites = listPlacedSites(node, state.rows('service'));
  const ids = new Set(
    sites.flatMap(({ host, owner, routes }) => [
      ...(owner.certificate === 'none' ? [] : [host]),
      ...routes.filter(({ auth }) => auth !== undefined).map(accountsIdOf),
    ]),
  );
  return [...limitSitesTo(sites.map(({ host }) => host)), ...all.filter(({ id }) => ids.has(id))];
}

/**
 * The store does not evaluate the secrets' content, because the answer depends on each manager's version of OpenSSL.
 *
 * @param stored The service's labels so far. A certificate that has expired since does not block other changes.
 * @throws SwarmError `SWARM_INVALID`.
 */
export function checkOwnCertificate(
  state: ReadonlyState,
  labels: Labels,
  stored: Labels,
  nowMs: number,
): void {
  const names = listCertificateSecrets(labels);
  const secrets = findSecrets(state, names, labels[NAMESPACE_LABEL]);
  const isKept = ['shoal.http.host', 'shoal.http.redirect', 'shoal.http.certificate'].every(
    (name) => labels[name] === stored[name],
  );
  // The store refuses a secret that is missing.
  if (isKept || names.length === 0 || secrets.length < names.length) return;
  for (const host of listClaimedHosts(labels)) {
    const result = checkFor(host, read(secrets));
    if (typeof result !== 'string' && result.notAfterMs > nowMs) continue;
    const fault =
      typeof result === 'string'
        ? result
        : `the certificate expired on ${new Date(result.notAfterMs).toISOString().slice(0, 10)}: get a new one`;
    throw invalidRequest(`label shoal.http.certificate=${names.join()} is not valid: ${fault}`);
  }
}
