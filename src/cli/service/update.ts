import { isDeepStrictEqual } from 'node:util';
import type { Json } from '../client/docker-json.js';
import { usage } from '../error.js';
import { mappingOf } from '../flags.js';
import { containerSpec, resourcesOf, restartOf, type ServiceFlags, updateOf } from './spec.js';
import { fileOf, mountOf, networkOf, numberOf, publishOf } from './values.js';

/** The flags of `service update`. */
export interface UpdateFlags extends Omit<ServiceFlags, 'mode'> {
  readonly image?: string;
  readonly args?: string;
  readonly force?: boolean;
  readonly rollback?: boolean;
  readonly envAdd?: readonly string[];
  readonly envRm?: readonly string[];
  readonly labelAdd?: readonly string[];
  readonly labelRm?: readonly string[];
  readonly containerLabelAdd?: readonly string[];
  readonly containerLabelRm?: readonly string[];
  readonly publishAdd?: readonly string[];
  readonly publishRm?: readonly string[];
  readonly mountAdd?: readonly string[];
  readonly mountRm?: readonly string[];
  readonly networkAdd?: readonly string[];
  readonly networkRm?: readonly string[];
  readonly constraintAdd?: readonly string[];
  readonly constraintRm?: readonly string[];
  readonly secretAdd?: readonly string[];
  readonly secretRm?: readonly string[];
  readonly configAdd?: readonly string[];
  readonly configRm?: readonly string[];
}

const objectAt = (of: Json | undefined, key: string) => of?.[key] as Json | undefined;
const listAt = (of: Json | undefined, key: string) => (of?.[key] ?? []) as readonly Json[];
const textsAt = (of: Json | undefined, key: string) => (of?.[key] ?? []) as readonly string[];

/** `before` without removed and replaced items, followed by the added items. */
function changed<Item>(
  before: readonly Item[],
  remove: readonly string[] | undefined,
  add: readonly Item[],
  keyOf: (item: Item) => string,
): readonly Item[] {
  const dropped = new Set([...(remove ?? []), ...add.map(keyOf)]);
  return [...before.filter((item) => !dropped.has(keyOf(item))), ...add];
}

function labelsAfter(
  before: Json | undefined,
  add: readonly string[] | undefined,
  remove: readonly string[] | undefined,
): Json {
  const kept = Object.entries(before ?? {}).filter(([key]) => !remove?.includes(key));
  return { ...Object.fromEntries(kept), ...mappingOf(add) };
}

const portKey = (port: Json) => `${port['TargetPort']}/${port['Protocol'] ?? 'tcp'}`;

const constraintKey = (constraint: string) => constraint.replaceAll(' ', '');

/** Ports are removed by target: `80`, `80/tcp` and `8080:80` name the same port. */
function portRemovals(remove: readonly string[] | undefined): readonly string[] {
  return (remove ?? []).flatMap((value) => publishOf(value).map((port) => portKey({ ...port })));
}

/** Deep merge: fields of `after` replace those of `before`. */
function merge(before: Json | undefined, after: Json | undefined): Json | undefined {
  if (after === undefined) return before;
  const merged: Record<string, unknown> = { ...before };
  for (const [key, value] of Object.entries(after)) {
    const inner = merged[key];
    const isNested = isObject(value) && isObject(inner);
    merged[key] = isNested ? merge(inner as Json, value as Json) : value;
  }
  return merged;
}

function isObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Applies the flags to the current spec. */
export function updatedSpec(
  spec: Json,
  flags: UpdateFlags,
  args: readonly string[] | undefined,
): Json {
  const template = objectAt(spec, 'TaskTemplate') ?? {};
  const endpoint = objectAt(spec, 'EndpointSpec');
  const ports = changed(
    listAt(endpoint, 'Ports'),
    portRemovals(flags.publishRm),
    (flags.publishAdd ?? []).flatMap((value) => publishOf(value).map((port) => ({ ...port }))),
    portKey,
  );
  const force = Number(template['ForceUpdate'] ?? 0) + (flags.force ? 1 : 0);
  const after: Json = {
    ...spec,
    Labels: labelsAfter(objectAt(spec, 'Labels'), flags.labelAdd, flags.labelRm),
    TaskTemplate: {
      ...template,
      ContainerSpec: containerAfter(objectAt(template, 'ContainerSpec') ?? {}, flags, args),
      Resources: merge(objectAt(template, 'Resources'), resourcesOf(flags)),
      RestartPolicy: merge(objectAt(template, 'RestartPolicy'), restartOf(flags)),
      Placement: placementAfter(objectAt(template, 'Placement'), flags),
      Networks: changed(
        listAt(template, 'Networks'),
        flags.networkRm,
        (flags.networkAdd ?? []).map(networkOf),
        ({ Target }) => String(Target),
      ),
      ForceUpdate: force,
    },
    UpdateConfig: merge(objectAt(spec, 'UpdateConfig'), updateChanges(flags, 'update')),
    RollbackConfig: merge(objectAt(spec, 'RollbackConfig'), updateChanges(flags, 'rollback')),
    EndpointSpec: {
      ...endpoint,
      ...(flags.endpointMode !== undefined && { Mode: flags.endpointMode }),
      Ports: ports,
    },
    ...(flags.replicas !== undefined && {
      Mode: scaledMode(spec, numberOf(flags.replicas, 'replicas')),
    }),
  };
  return JSON.parse(JSON.stringify(after)) as Json;
}

/** `updateOf` without its default parallelism, which applies only to new services. */
function updateChanges(flags: UpdateFlags, kind: 'update' | 'rollback'): Json | undefined {
  const given = updateOf(flags, kind);
  if (given === undefined || flags[`${kind}Parallelism`] !== undefined) return given;
  const { Parallelism: _, ...rest } = given;
  return rest;
}

/** @throws CliError CLI_USAGE for global services. */
export function scaledMode(spec: Json, replicas: number): Json {
  const mode = objectAt(spec, 'Mode') ?? {};
  const job = objectAt(mode, 'ReplicatedJob');
  if (job !== undefined) return { ReplicatedJob: { ...job, TotalCompletions: replicas } };
  if ('Replicated' in mode) return { Replicated: { Replicas: replicas } };
  throw usage(`${spec['Name']}: scale can only be used with replicated or replicated-job mode`);
}

function placementAfter(placement: Json | undefined, flags: UpdateFlags): Json {
  const constraints = changed(
    textsAt(placement, 'Constraints'),
    flags.constraintRm?.map(constraintKey),
    flags.constraintAdd ?? [],
    constraintKey,
  );
  const most = flags.replicasMaxPerNode;
  return {
    ...placement,
    Constraints: constraints,
    ...(most !== undefined && { MaxReplicas: Number(most) }),
  };
}

function containerAfter(
  container: Json,
  flags: UpdateFlags,
  args: readonly string[] | undefined,
): Json {
  const own = containerSpec(flags.image ?? String(container['Image'] ?? ''), [], flags);
  const nameOfFile = (key: string) => (one: Json) => String(one[key]);
  return {
    ...container,
    ...merge(container, own),
    ...(args !== undefined && { Args: args }),
    Labels: labelsAfter(
      objectAt(container, 'Labels'),
      flags.containerLabelAdd,
      flags.containerLabelRm,
    ),
    Env: changed(
      textsAt(container, 'Env'),
      flags.envRm,
      flags.envAdd ?? [],
      (one) => one.split('=')[0] ?? '',
    ),
    Mounts: changed(
      listAt(container, 'Mounts'),
      flags.mountRm,
      (flags.mountAdd ?? []).map(mountOf),
      ({ Target }) => String(Target),
    ),
    Secrets: changed(
      listAt(container, 'Secrets'),
      flags.secretRm,
      (flags.secretAdd ?? []).map((one) => fileOf(one, 'secret')),
      nameOfFile('SecretName'),
    ),
    Configs: changed(
      listAt(container, 'Configs'),
      flags.configRm,
      (flags.configAdd ?? []).map((one) => fileOf(one, 'config')),
      nameOfFile('ConfigName'),
    ),
  };
}

const REMOVAL_FLAGS = {
  envRm: 'env',
  labelRm: 'label',
  containerLabelRm: 'container-label',
  publishRm: 'publish',
  mountRm: 'mount',
  networkRm: 'network',
  constraintRm: 'constraint',
  secretRm: 'secret',
  configRm: 'config',
} as const satisfies Record<keyof UpdateFlags & `${string}Rm`, string>;

/** Returns a sentence for each value of a `--…-rm` flag that matches nothing in the spec. */
export function removalWarnings(spec: Json, flags: UpdateFlags): string[] {
  const unchanged = updatedSpec(spec, {}, undefined);
  return Object.entries(REMOVAL_FLAGS).flatMap(([key, name]) =>
    (flags[key as keyof typeof REMOVAL_FLAGS] ?? [])
      .filter((value) => isSame(unchanged, updatedSpec(spec, { [key]: [value] }, undefined)))
      .map((value) => {
        const remedy = key === 'publishRm' ? describePorts(spec) : "see 'shoal service inspect'";
        return `--${name}-rm ${value} removes nothing: ${remedy}`;
      }),
  );
}

function describePorts(spec: Json): string {
  const targets = new Set(listAt(objectAt(spec, 'EndpointSpec'), 'Ports').map(portKey));
  if (targets.size === 0) return 'the service publishes no port';
  return `give the port inside the task, not the published one (${[...targets].slice(0, 10).join(', ')})`;
}

/** Whether an update would change nothing. */
export function isSame(before: Json, after: Json): boolean {
  return isDeepStrictEqual(JSON.parse(JSON.stringify(before)), after);
}
