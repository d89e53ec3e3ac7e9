import { errorMessage } from '../../base/error.ts';
import { labelRefusal } from '../../model/label-problems.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import { canonicalJson } from '../../model/spec-changes.ts';
import { readReason } from '../../model/task-reasons.ts';
import {
  type BlobCollection,
  type BlobJson,
  containerOf,
  type Json,
  withContainer,
} from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Stack, StackBlob } from '../compose/convert.ts';
import type { Variables } from '../compose/interpolate.ts';
import { readBytes } from '../compose/read-text.ts';
import { BLOB_NAMES } from '../compose/spec-parts.ts';
import { CliError, specError } from '../error.ts';
import type { DeployStep } from './step.ts';

/** Label of later versions of a secret or config; its value is the name in the compose file. */
const VERSION_OF_LABEL = 'com.docker.shoal.version-of';

/** This only bounds what is read: the managers' own limit is lower. */
export const FILE_BYTES_MAX = 1 << 20;
/** The managers store this much of all secrets and configs together, in base64. */
const DATA_CHARS_MAX = 128 << 20;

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
  /** The newest comes first. */
  readonly versions: readonly BlobJson[];
}

export interface MatchedBlob extends PlannedBlob {
  /** The version that has the content already. */
  readonly match: BlobJson | undefined;
  readonly isKept: boolean;
  /** A dry run could not compare the content, and assumes that it is unchanged. */
  readonly isUncompared?: true;
}

/**
 * Reads the secrets and configs of a stack and finds their versions, without changing anything.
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
    const { singular } = BLOB_NAMES[kind];
    const present = groupVersions(await api.blobs(kind, stack.name));
    for (const blob of stack[kind]) {
      const { name, where, external } = blob;
      const own = external ? undefined : present.get(name);
      const versions = own ?? [await api.blob(kind, name)].filter((one) => one !== undefined);
      if (external && versions.length === 0)
        throw specError(where, `external ${singular} ${name} does not exist: create it first`);
      const refusal = !external && labelRefusal(singular, blob.labels, versions[0]?.Spec.Labels);
      if (refusal) throw specError(`${where}.labels`, refusal);
      const data = contentOf(blob, variablesOf(where)).toString('base64');
      if (!external && data === '') throw specError(where, `a ${singular} cannot be empty`);
      dataChars += data.length;
      if (dataChars > DATA_CHARS_MAX)
        throw specError(
          where,
          'the secrets and configs are larger than a swarm can store: use volumes',
        );
      const twin = planned.get(`${kind} ${name}`);
      if (twin === undefined) planned.set(`${kind} ${name}`, { ...blob, kind, data, versions });
      else if (twin.data !== data)
        throw specError(
          where,
          `${twin.where} has the same name and other content: rename one of them`,
        );
    }
  }
  return [...planned.values()];
}

function toBody({ name, data, labels, templating }: PlannedBlob, version: string) {
  return {
    Name: version,
    Labels: version === name ? labels : { ...labels, [VERSION_OF_LABEL]: name },
    Data: data,
    ...(templating !== undefined && { Templating: { Name: templating } }),
  };
}

/**
 * Finds the version with the blob's content, by updates that change nothing. After a rollback that is not the newest.
 * Without one, it checks that the managers would accept a new version.
 */
export async function matchBlob(api: SwarmApi, blob: PlannedBlob): Promise<MatchedBlob> {
  if (blob.external) return { ...blob, match: blob.versions[0], isKept: true };
  for (const match of blob.versions) {
    const { Name, Labels, Templating } = match.Spec;
    if (Templating?.Name !== blob.templating) continue;
    const body = toBody(blob, Name);
    try {
      await api.updateBlob(blob.kind, match, { ...body, Labels });
      return { ...blob, match, isKept: canonicalJson(Labels) === canonicalJson(body.Labels) };
    } catch (error) {
      if (!isContentChange(error)) throw error;
    }
  }
  const created = { ...blob, match: undefined, isKept: false };
  const { checkBlob } = await import('../../control/store/index.ts');
  const { Name: name, Labels: labels } = toBody(blob, versionName(created));
  checkBlob(blob.kind === 'secrets' ? 'secret' : 'config', { name, labels }, blob.data);
  return created;
}

/**
 * Like `matchBlob`, but never causes a Raft write. Managers answer a probe without one only for an object
 * that has a stack's label.
 */
export async function matchBlobReadOnly(api: SwarmApi, blob: PlannedBlob): Promise<MatchedBlob> {
  const isFree = ({ Spec }: BlobJson) => NAMESPACE_LABEL in (Spec.Labels ?? {});
  if (blob.external || blob.versions.every(isFree)) return matchBlob(api, blob);
  return { ...blob, match: blob.versions[0], isKept: true, isUncompared: true };
}

/** The name of the version that the deployment will use. */
export function versionName({ name, match, versions: [latest] }: MatchedBlob): string {
  return match?.Spec.Name ?? (latest ? `${name}-${numberOf(name, latest) + 1}` : name);
}

/** The body that `deployBlob` will send, without the content. */
export const previewBlob = (blob: MatchedBlob) => toBody({ ...blob, data: '' }, versionName(blob));

/** Content is immutable in Docker's API, so changed content becomes a new object under a new name. */
export async function deployBlob(
  api: SwarmApi,
  blob: MatchedBlob,
  print: (line: string) => void,
): Promise<BlobId> {
  const { kind, match, versions } = blob;
  if (match !== undefined) {
    // Read again, because the probe in `matchBlob` raises the version of an object without a stack's label.
    const body = toBody(blob, match.Spec.Name);
    if (!blob.isKept) await api.updateBlob(kind, await api.existingBlob(kind, match.ID), body);
    return { id: match.ID, name: match.Spec.Name };
  }
  const [latest] = versions;
  const name = versionName(blob);
  print(
    `Creating ${BLOB_NAMES[kind].singular} ${name}${latest ? `, a new version of ${blob.name}` : ''}`,
  );
  return { id: await api.createBlob(kind, toBody(blob, name)), name };
}

/** The content of secrets cannot be read, so the agent's error is the only sign of a difference. */
function isContentChange(error: unknown): boolean {
  return error instanceof CliError && readReason('blobChanged', error.message) !== undefined;
}

function numberOf(name: string, { Spec }: BlobJson): number {
  return Spec.Name === name ? 1 : Number(Spec.Name.slice(name.length + 1));
}

const nameInFile = ({ Spec }: BlobJson) => Spec.Labels?.[VERSION_OF_LABEL] ?? Spec.Name;

/** Lists the versions of each secret or config, newest first, under its name in the compose file and under its own name. */
function groupVersions(present: readonly BlobJson[]): ReadonlyMap<string, readonly BlobJson[]> {
  const groups = new Map<string, BlobJson[]>();
  for (const blob of present)
    for (const name of new Set([blob.Spec.Name, nameInFile(blob)]))
      if (Number.isInteger(numberOf(name, blob)))
        groups.getOrInsertComputed(name, () => []).push(blob);
  for (const [name, group] of groups) group.sort((a, b) => numberOf(name, b) - numberOf(name, a));
  return groups;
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
    const { singular, list, id, name } = BLOB_NAMES[kind];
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
  return (containerOf(spec)[BLOB_NAMES[kind].list] ?? []) as readonly Json[];
}

/**
 * Removes the versions that no current or previous spec and no release names: a rollback needs the others.
 *
 * @param isUnwanted Selects among the stack's objects. `isNewest`: no later version of it exists.
 */
export async function removeOldBlobs(
  api: SwarmApi,
  stack: string,
  steps: readonly DeployStep[],
  isUnwanted: (kind: BlobCollection, id: string, name: string, isNewest: boolean) => boolean,
): Promise<void> {
  let specs: Promise<readonly Json[]> | undefined;
  for (const kind of KINDS) {
    const present = await api.blobs(kind, stack);
    const groups = groupVersions(present);
    const unwanted = present.filter((one) =>
      isUnwanted(kind, one.ID, nameInFile(one), (groups.get(nameInFile(one))?.[0] ?? one) === one),
    );
    if (unwanted.length === 0) continue;
    specs ??= readNeededSpecs(api, stack);
    const named = new Set(
      (await specs).flatMap((spec) => [
        ...referencesOf(spec, kind).map((one) => one[BLOB_NAMES[kind].name]),
        ...(kind === 'secrets' ? steps.flatMap((step) => step.listSecrets?.(spec) ?? []) : []),
      ]),
    );
    for (const { ID, Spec } of unwanted)
      if (!named.has(Spec.Name)) await api.removeIfUnused(kind, ID);
  }
}

async function readNeededSpecs(api: SwarmApi, stack: string): Promise<readonly Json[]> {
  const specs = (await api.allServices()).flatMap(({ Spec, PreviousSpec = Spec }) => [
    Spec,
    PreviousSpec,
  ]);
  for (const { number } of (await api.stackHistory(stack)).releases)
    specs.push(...(await api.releaseSpecs(stack, number)));
  return specs;
}
