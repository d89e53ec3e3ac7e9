import { errorMessage } from '../../base/error.js';
import { readReason } from '../../model/task-reasons.js';
import {
  type BlobCollection,
  type BlobJson,
  containerOf,
  type Json,
  withContainer,
} from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import type { Stack, StackBlob } from '../compose/convert.js';
import type { Variables } from '../compose/interpolate.js';
import { readBytes } from '../compose/read-text.js';
import { CliError, specError } from '../error.js';
import type { DeployStep } from './step.js';

/** Label of later versions of a secret or config; its value is the name in the compose file. */
const VERSION_OF_LABEL = 'com.docker.shoal.version-of';

/** This only bounds what is read: the managers' own limit is lower. */
export const FILE_BYTES_MAX = 1 << 20;
/** The managers store this much of all secrets and configs together, in base64. */
const DATA_CHARS_MAX = 128 << 20;

/** Names of each kind in messages and in a container spec. */
const NAMES = {
  secrets: { singular: 'secret', list: 'Secrets', id: 'SecretID', name: 'SecretName' },
  configs: { singular: 'config', list: 'Configs', id: 'ConfigID', name: 'ConfigName' },
} as const;
const KINDS = ['secrets', 'configs'] as const;

/** A version of a secret or config in the swarm. */
export interface BlobId {
  readonly id: string;
  readonly name: string;
}

interface PlannedBlob extends StackBlob {
  readonly kind: BlobCollection;
  /** Content in base64; empty if external. */
  readonly data: string;
  readonly latest: BlobJson | undefined;
}

/**
 * Reads the secrets and configs of a stack and finds their latest versions, without changing anything.
 *
 * @throws CliError CLI_SPEC if an external object does not exist, or content is missing.
 */
export async function planBlobs(
  api: SwarmApi,
  stack: Stack,
  variablesOf: (where: string) => Variables,
): Promise<readonly PlannedBlob[]> {
  const planned = new Map<string, PlannedBlob>();
  let dataChars = 0;
  for (const kind of KINDS) {
    const { singular } = NAMES[kind];
    const present = newestVersions(await api.blobs(kind, stack.name));
    for (const blob of stack[kind]) {
      const { name, where, external } = blob;
      const latest = (external ? undefined : present.get(name)) ?? (await api.blob(kind, name));
      if (external && latest === undefined)
        throw specError(where, `external ${singular} ${name} does not exist: create it first`);
      const data = contentOf(blob, variablesOf(where)).toString('base64');
      if (!external && data === '') throw specError(where, `a ${singular} cannot be empty`);
      dataChars += data.length;
      if (dataChars > DATA_CHARS_MAX)
        throw specError(
          where,
          'the secrets and configs are larger than a swarm can store: use volumes',
        );
      const twin = planned.get(`${kind} ${name}`);
      if (twin === undefined) planned.set(`${kind} ${name}`, { ...blob, kind, data, latest });
      else if (twin.data !== data)
        throw specError(where, `${twin.where} has the same name and other content: rename one`);
    }
  }
  return [...planned.values()];
}

/** Content is immutable in Docker's API, so changed content becomes a new object under a new name. */
export async function deployBlob(
  api: SwarmApi,
  blob: PlannedBlob,
  print: (line: string) => void,
): Promise<BlobId> {
  const { kind, data, latest } = blob;
  const specOf = (name: string, labels: Readonly<Record<string, string>>) => ({
    Name: name,
    Labels: labels,
    Data: data,
    ...(blob.templating !== undefined && { Templating: { Name: blob.templating } }),
  });
  if (latest === undefined) {
    print(`Creating ${NAMES[kind].singular} ${blob.name}`);
    return { id: await api.createBlob(kind, specOf(blob.name, blob.labels)), name: blob.name };
  }
  const { Name: name } = latest.Spec;
  if (blob.external) return { id: latest.ID, name };
  const marked = { ...blob.labels, [VERSION_OF_LABEL]: blob.name };
  try {
    await api.updateBlob(kind, latest, specOf(name, name === blob.name ? blob.labels : marked));
    if (latest.Spec.Templating?.Name === blob.templating) return { id: latest.ID, name };
  } catch (error) {
    if (!isContentChange(error)) throw error;
  }
  const next = `${blob.name}-${numberOf(blob.name, latest) + 1}`;
  print(`Creating ${NAMES[kind].singular} ${next}, a new version of ${blob.name}`);
  return { id: await api.createBlob(kind, specOf(next, marked)), name: next };
}

/** The content of secrets cannot be read, so the agent's error is the only sign of a difference. */
function isContentChange(error: unknown): boolean {
  return error instanceof CliError && readReason('blobChanged', error.message) !== undefined;
}

function numberOf(name: string, { Spec }: BlobJson): number {
  return Spec.Name === name ? 1 : Number(Spec.Name.slice(name.length + 1));
}

/** Finds the newest version of each secret or config, under its name in the compose file and under its own name. */
function newestVersions(present: readonly BlobJson[]): ReadonlyMap<string, BlobJson> {
  const newest = new Map<string, BlobJson>();
  for (const blob of present)
    for (const name of [blob.Spec.Name, blob.Spec.Labels?.[VERSION_OF_LABEL] ?? blob.Spec.Name]) {
      const number = numberOf(name, blob);
      if (Number.isInteger(number) && number >= numberOf(name, newest.get(name) ?? blob))
        newest.set(name, blob);
    }
  return newest;
}

function contentOf({ content, where }: StackBlob, variables: Variables): Buffer {
  switch (content?.kind) {
    case 'file':
      try {
        return readBytes(content.path, FILE_BYTES_MAX, false);
      } catch (error) {
        throw specError(`${where}.file`, `cannot read ${errorMessage(error)}`);
      }
    case 'environment': {
      const value = variables(content.name);
      if (value === undefined)
        throw specError(`${where}.environment`, `environment variable ${content.name} is not set`);
      return Buffer.from(value);
    }
    default:
      return Buffer.from(content?.text ?? '');
  }
}

/** Adds the ids and current names of secrets and configs to a service spec; their file names do not change. */
export async function withBlobIds(
  spec: Json,
  find: (kind: BlobCollection, name: string) => Promise<BlobId | undefined>,
): Promise<Json> {
  const lists: Record<string, Json[]> = {};
  for (const kind of KINDS) {
    const { singular, list, id, name } = NAMES[kind];
    for (const reference of referencesOf(spec, kind)) {
      const found = await find(kind, String(reference[name]));
      if (found === undefined) throw specError(kind, `${singular} not found: ${reference[name]}`);
      lists[list] ??= [];
      lists[list].push({ ...reference, [id]: found.id, [name]: found.name });
    }
  }
  return withContainer(spec, lists);
}

function referencesOf(spec: Json, kind: BlobCollection): readonly Json[] {
  return (containerOf(spec)[NAMES[kind].list] ?? []) as readonly Json[];
}

/** Removes the old versions that no current or previous spec names: a rollback needs the others. */
export async function removeOldBlobs(
  api: SwarmApi,
  stack: string,
  current: Readonly<Record<BlobCollection, ReadonlyMap<string, BlobId>>>,
  steps: readonly DeployStep[],
): Promise<void> {
  const specs = (await api.allServices()).flatMap(({ Spec, PreviousSpec }) => [
    Spec,
    PreviousSpec ?? Spec,
  ]);
  const inLabels = specs.flatMap((spec) => steps.flatMap((step) => step.listSecrets?.(spec) ?? []));
  for (const kind of KINDS) {
    const kept = new Set([
      ...[...current[kind].values()].map(({ id }) => id),
      ...specs.flatMap((spec) => referencesOf(spec, kind)).map((one) => one[NAMES[kind].id]),
    ]);
    const named = new Set(kind === 'secrets' ? inLabels : []);
    for (const { ID, Spec } of await api.blobs(kind, stack))
      if (
        !kept.has(ID) &&
        !named.has(Spec.Name) &&
        current[kind].has(Spec.Labels?.[VERSION_OF_LABEL] ?? Spec.Name)
      )
        await api.removeIfUnused(kind, ID);
  }
}
