// Compose files and the flags of `service create` both become these parts of a service spec.
import type { Json } from '../client/docker-json.js';
import { specError } from '../error.js';
import type { ComposeFileReference } from './model.js';

const FILE_MODE = 0o444;

/** Returns the fields that have a value, or `undefined` if none has. */
export function fieldsIfAny(fields: Json): Json | undefined {
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

export function convertMode(
  mode: string,
  replicas: number | undefined,
  where: string,
  whereReplicas = where,
): Json {
  if (replicas !== undefined && mode.startsWith('global'))
    throw specError(whereReplicas, `replicas cannot be used with mode ${mode}`);
  switch (mode) {
    case 'replicated':
      return { Replicated: { Replicas: replicas ?? 1 } };
    case 'global':
      return { Global: {} };
    case 'replicated-job':
      return { ReplicatedJob: { MaxConcurrent: replicas ?? 1, TotalCompletions: replicas ?? 1 } };
    case 'global-job':
      return { GlobalJob: {} };
    default:
      throw specError(
        where,
        `invalid mode '${mode}': use replicated, global, replicated-job or global-job`,
      );
  }
}

/** Refers to a secret or config by its name in the swarm. The id is added later. */
export function convertFileReference(
  kind: 'secret' | 'config',
  name: string,
  { source, target, uid = '0', gid = '0', mode = FILE_MODE }: ComposeFileReference,
): Json {
  const Name = target ?? (kind === 'secret' ? source : `/${source}`);
  return {
    File: { Name, UID: uid, GID: gid, Mode: mode },
    [kind === 'secret' ? 'SecretName' : 'ConfigName']: name,
  };
}
