/** Derives the credentials of tasks, proxies, managers and backups from the store. */
import { createHash } from 'node:crypto';
import { parseCaState } from '../../control/identity/index.ts';
import type { AssignedCertificate } from '../../control/index.ts';
import { ONLY_ROW, type ReadonlyState, secretsOf } from '../../control/store/index.ts';
import type { RepositoryAccess } from '../../model/backup/settings.ts';
import type { ExposedItem } from '../../model/exposure.ts';
import { accountsIdOf, readRoutes, toRoutedServices } from '../../model/https/http-routes.ts';
import { splitRegistry } from '../../model/image-name.ts';
import { parseLogin } from '../../model/registry-login.ts';
import type { TaskObject, TaskSpec } from '../../model/service-model.ts';
import { splitEnvironment } from './core/variables.ts';
import { type Credential, digestKeys, digestValue } from './fingerprints.ts';

const NAME_CHARS_MAX = 300;
const KEY_CHARS = 22;

/** @param identity Changes when the credential is replaced. Stored rows have this hash, so it must not change. */
export function makeItem(kind: ExposedItem['kind'], name: string, identity: unknown): ExposedItem {
  const hash = createHash('sha256').update(JSON.stringify([kind, name, identity]));
  return {
    kind,
    name: name.slice(0, NAME_CHARS_MAX),
    key: hash.digest('base64url').slice(0, KEY_CHARS),
  };
}

/** The content of a secret or config never changes. */
const blobDigests = new WeakMap<object, string[]>();

/** Returns the digest of the content, and then those of its private keys. */
function digestBlob(row: { readonly data: string } | undefined): string[] {
  if (!row?.data) return [];
  return blobDigests.getOrInsertComputed(row, () => {
    const content = Buffer.from(row.data, 'base64');
    return [digestValue(content), ...digestKeys(content)];
  });
}

function listSecretItems(state: ReadonlyState, id: string, name: string): Credential[] {
  const item = makeItem('secret', name, id);
  const digests = digestBlob(state.row('secret', id));
  return digests.length === 0 ? [{ item }] : digests.map((digest) => ({ item, digest }));
}

/** Each variable and config is a credential of its own, so that a change of one does not retire the others. */
function listSettingItems(state: ReadonlyState, service: string, spec: TaskSpec): Credential[] {
  const { configs = [], env = [] } = spec.container;
  const item = makeItem('settings', service, [...env, ...configs.map(({ configId }) => configId)]);
  const { followed, rest } = splitEnvironment(env);
  const describe = (part: string, digests: readonly string[], isPassword: boolean) =>
    digests.map(
      (digest, at): Credential => ({
        item,
        digest,
        part,
        ...(!isPassword && at === 0 && { isPlain: true }),
      }),
    );
  const restDigest = digestValue(JSON.stringify([service, rest]));
  return [
    ...followed.flatMap(({ name, value, isPassword }) =>
      describe(name, [digestValue(value), ...digestKeys(value)], isPassword),
    ),
    ...configs.flatMap(({ configId, configName }) =>
      describe(`config ${configName}`, digestBlob(state.row('config', configId)), false),
    ),
    ...(rest.length > 0 ? [{ item, digest: restDigest, isPlain: true } as const] : []),
  ];
}

/** The tasks of a service's version share their spec. */
const specItems = new WeakMap<TaskSpec, Credential[]>();

export function listSpecItems(state: ReadonlyState, service: string, spec: TaskSpec): Credential[] {
  return specItems.getOrInsertComputed(spec, () => [
    ...(spec.container.secrets ?? []).flatMap(({ secretId, secretName }) =>
      listSecretItems(state, secretId, secretName),
    ),
    ...listSettingItems(state, service, spec),
  ]);
}

/** Clients also send an empty login, for a registry to which they are not logged in. */
export function listLoginItems({ container }: TaskSpec, auth: string | undefined): Credential[] {
  const login = auth ? parseLogin(auth) : undefined;
  const password = login?.password || login?.identitytoken || login?.registrytoken;
  if (!password) return [];
  const [registry] = splitRegistry(container.image);
  const item = makeItem('registry', `${login.username || 'token'}@${registry}`, password);
  return [{ item, digest: digestValue(password) }];
}

export function listTaskItems(state: ReadonlyState, task: TaskObject): Credential[] {
  const service = state.row('service', task.serviceId);
  const auth =
    task.specVersion === service?.specVersion
      ? service.registryAuth
      : service?.previousRegistryAuth;
  return [...listSpecItems(state, task.serviceName, task.spec), ...listLoginItems(task.spec, auth)];
}

/** All nodes share the assigned rows, but only for one version of the store. */
const proxyItems = new WeakMap<AssignedCertificate, Credential[]>();
/** Parsing a key takes up to a millisecond, and a swarm may have thousands. */
const keyDigests = new Map<string, string[]>();
const KEY_DIGESTS_MAX = 8_192;

export function listKeyItems(host: string, keyPem: string): Credential[] {
  if (keyDigests.size > KEY_DIGESTS_MAX) keyDigests.clear();
  const item = makeItem('custom_tls', host, keyPem);
  const [digest = digestValue(keyPem)] = keyDigests.getOrInsertComputed(digestValue(keyPem), () =>
    digestKeys(keyPem),
  );
  return [{ item, digest }];
}

export function listProxyItems(
  state: ReadonlyState,
  assigned: readonly AssignedCertificate[],
): Credential[] {
  let secretNames: Map<string, string | undefined> | undefined;
  const describe = ({ id, keyPem, accounts }: AssignedCertificate): Credential[] => {
    if (accounts) {
      secretNames ??= new Map(
        toRoutedServices(state.rows('service'))
          .flatMap(readRoutes)
          .map((route) => [accountsIdOf(route), route.auth]),
      );
      const item = makeItem('accounts', secretNames.get(id) ?? id, accounts);
      return accounts.split('\n').map((line) => ({ item, digest: digestValue(line) }));
    }
    if (!keyPem) return [];
    // The managers generate an ordered certificate's key for that one name.
    const isOrdered = state.row('certificate', id)?.issued?.keyPem === keyPem;
    return isOrdered ? [{ item: makeItem('certificate', id, keyPem) }] : listKeyItems(id, keyPem);
  };
  return assigned.flatMap((row) => proxyItems.getOrInsertComputed(row, () => describe(row)));
}

export function listManagerItems(state: ReadonlyState): Credential[] {
  const ca = parseCaState(secretsOf(state).ca);
  return [ca, ca?.rotation].flatMap((root) =>
    root ? { item: makeItem('manager', '', root.rootPem) } : [],
  );
}

/** A new password leaves restic's master key as it is, so only another repository replaces it. */
export function listRepositoryItems(
  { repository, s3, ssh }: RepositoryAccess,
  id: string,
): Credential[] {
  const storage = (name: string, value: string) => ({
    item: makeItem('storage', name, value),
    digest: digestValue(value),
  });
  return [
    { item: { ...makeItem('repository', '', id), name: repository } },
    ...(s3 ? [storage(`S3 access key ${s3.accessKeyId}`, s3.secretAccessKey)] : []),
    ...(ssh ? [storage('SSH key', ssh.privateKey)] : []),
  ];
}

/** Returns the current credentials that belong to no single service. */
export function listSharedItems(
  state: ReadonlyState,
  certificates: readonly AssignedCertificate[],
): Credential[] {
  const backup = state.row('backup', ONLY_ROW);
  return [
    ...listManagerItems(state),
    ...listProxyItems(state, certificates),
    ...(backup ? listRepositoryItems(backup.settings.access, backup.repositoryId) : []),
    ...[...state.rows('secret')].flatMap(({ id, spec }) => listSecretItems(state, id, spec.name)),
  ];
}

/** Returns the credentials in a manager's copy of the store. */
export function listStoreItems(
  state: ReadonlyState,
  certificates: readonly AssignedCertificate[],
): Credential[] {
  return [
    ...listSharedItems(state, certificates),
    ...[...state.rows('service')].flatMap(({ spec, registryAuth }) =>
      listLoginItems(spec.task, registryAuth),
    ),
  ];
}
