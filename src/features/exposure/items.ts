/** Derives the items of the record from the store. */
import { createHash } from 'node:crypto';
import { entryOf } from '../../base/collections.js';
import { parseCaState } from '../../control/identity/index.js';
import type { AssignedCertificate } from '../../control/index.js';
import { ONLY_ROW, type ReadonlyState, secretsOf } from '../../control/store/index.js';
import type { RepositoryAccess } from '../../model/backup/settings.js';
import type { ExposedItem } from '../../model/exposure.js';
import {
  accountsIdOf,
  deriveSites,
  listNamesToCertify,
  readRoutes,
  toRoutedServices,
} from '../../model/https/http-routes.js';
import { splitRegistry } from '../../model/image-name.js';
import { parseLogin } from '../../model/registry-login.js';
import type { TaskObject, TaskSpec } from '../../model/service-model.js';

const NAME_CHARS_MAX = 300;
const KEY_CHARS = 22;

/** @param identity Changes when the credential is replaced. Its hash never leaves the managers. */
export function makeItem(kind: ExposedItem['kind'], name: string, identity: unknown): ExposedItem {
  const hash = createHash('sha256').update(JSON.stringify([kind, name, identity]));
  return {
    kind,
    name: name.slice(0, NAME_CHARS_MAX),
    key: hash.digest('base64url').slice(0, KEY_CHARS),
  };
}

/** The tasks of a service's version share their spec. */
const specItems = new WeakMap<TaskSpec, ExposedItem[]>();

function listSpecItems(service: string, spec: TaskSpec): ExposedItem[] {
  return entryOf(specItems, spec, () => {
    const { secrets = [], configs = [], env = [] } = spec.container;
    const settings = [...env, ...configs.map(({ configId }) => configId)];
    return [
      ...secrets.map(({ secretId, secretName }) => makeItem('secret', secretName, secretId)),
      ...(settings.length > 0 ? [makeItem('settings', service, settings)] : []),
    ];
  });
}

/** Clients also send an empty login, for a registry to which they are not logged in. */
function listLoginItems({ container }: TaskSpec, auth: string | undefined): ExposedItem[] {
  const login = auth ? parseLogin(auth) : undefined;
  const password = login?.password || login?.identitytoken || login?.registrytoken;
  if (!password) return [];
  const [registry] = splitRegistry(container.image);
  return [makeItem('registry', `${login.username || 'token'}@${registry}`, password)];
}

export function listTaskItems(state: ReadonlyState, task: TaskObject): ExposedItem[] {
  const service = state.row('service', task.serviceId);
  const auth =
    task.specVersion === service?.specVersion
      ? service.registryAuth
      : service?.previousRegistryAuth;
  return [...listSpecItems(task.serviceName, task.spec), ...listLoginItems(task.spec, auth)];
}

/** All nodes share the assigned rows. */
const proxyItems = new WeakMap<AssignedCertificate, ExposedItem[]>();

export function listProxyItems(
  state: ReadonlyState,
  assigned: readonly AssignedCertificate[],
): ExposedItem[] {
  let secretNames: Map<string, string | undefined> | undefined;
  const describe = ({ id, keyPem, accounts }: AssignedCertificate) => {
    if (accounts) {
      secretNames ??= new Map(
        toRoutedServices(state.rows('service'))
          .flatMap(readRoutes)
          .map((route) => [accountsIdOf(route), route.auth]),
      );
      return [makeItem('accounts', secretNames.get(id) ?? id, accounts)];
    }
    const isOrdered = state.row('certificate', id)?.issued?.keyPem === keyPem;
    return keyPem ? [makeItem(isOrdered ? 'certificate' : 'custom_tls', id, keyPem)] : [];
  };
  return assigned.flatMap((row) => entryOf(proxyItems, row, () => describe(row)));
}

export function listManagerItems(state: ReadonlyState): ExposedItem[] {
  const ca = parseCaState(secretsOf(state).ca);
  return [ca, ca?.rotation].flatMap((root) => (root ? makeItem('manager', '', root.rootPem) : []));
}

/** A new password leaves restic's master key as it is, so only another repository replaces it. */
export function listRepositoryItems(
  { repository, s3, ssh }: RepositoryAccess,
  id: string,
): ExposedItem[] {
  return [
    { ...makeItem('repository', '', id), name: repository },
    ...(s3 ? [makeItem('storage', `S3 access key ${s3.accessKeyId}`, s3.secretAccessKey)] : []),
    ...(ssh ? [makeItem('storage', 'SSH key', ssh.privateKey)] : []),
  ];
}

/** Returns the current credentials that belong to no single service. */
function listSharedItems(state: ReadonlyState, certificates: readonly AssignedCertificate[]) {
  const backup = state.row('backup', ONLY_ROW);
  return [
    ...listManagerItems(state),
    ...listProxyItems(state, certificates),
    ...(backup ? listRepositoryItems(backup.settings.access, backup.repositoryId) : []),
    ...[...state.rows('secret')].map(({ id, spec }) => makeItem('secret', spec.name, id)),
  ];
}

/** Returns the credentials in a manager's copy of the store. */
export function listStoreItems(
  state: ReadonlyState,
  certificates: readonly AssignedCertificate[],
): ExposedItem[] {
  return [
    ...listSharedItems(state, certificates),
    ...[...state.rows('service')].flatMap(({ spec, registryAuth }) =>
      listLoginItems(spec.task, registryAuth),
    ),
  ];
}

/** How the swarm uses an item: the services with it, or that it is a certificate which only needs to be revoked. */
export interface ItemUse {
  readonly services: string[];
  readonly isUnserved?: true;
}

/** Returns the items that are known to be valid, by key. */
export function findUses(
  state: ReadonlyState,
  certificates: readonly AssignedCertificate[],
  nowMs: number,
): Map<string, ItemUse> {
  const served = new Set(listNamesToCertify(deriveSites(toRoutedServices(state.rows('service')))));
  const shared = listSharedItems(state, certificates);
  const uses = new Map(shared.map(({ key }): [string, ItemUse] => [key, { services: [] }]));
  for (const { name, issued, replaced = [] } of state.rows('certificate'))
    for (const one of issued && !served.has(name) ? [...replaced, issued] : replaced) {
      const { key } = makeItem('certificate', name, one.keyPem);
      if (one.notAfterMs > nowMs) uses.set(key, { services: [], isUnserved: true });
      else uses.delete(key);
    }
  for (const { spec, registryAuth, pendingDelete } of state.rows('service')) {
    if (pendingDelete) continue;
    const items = [
      ...listSpecItems(spec.name, spec.task),
      ...listLoginItems(spec.task, registryAuth),
    ];
    for (const key of new Set(items.map((item) => item.key)))
      entryOf(uses, key, (): ItemUse => ({ services: [] })).services.push(spec.name);
  }
  return uses;
}
