import { isDeepStrictEqual } from 'node:util';
import type { Json } from '../client/docker-json.ts';
import { isTree } from '../compose/merge.ts';
import { usage } from '../error.ts';
import { flagOfKey, labelsAfter, mappingOf } from '../flags.ts';
import { type ListName, UPDATE_LISTS, type UpdateFlags } from './flags.ts';
import {
  containerSpec,
  convertRestart,
  logDriverOf,
  resourcesOf,
  updateOf,
  withParallelism,
} from './spec.ts';
import { describePorts, updatePorts } from './update-ports.ts';
import {
  fileOf,
  genericResourceOf,
  mountOf,
  numberOf,
  parseExtraHost,
  parseNetworkFlag,
  preferenceOf,
  ulimitOf,
} from './values.ts';

const touches = (flags: UpdateFlags, ...names: readonly ListName[]) =>
  names.some((name) => (flags[`${name}Add`] ?? flags[`${name}Rm`]) !== undefined);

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

const byField = (field: string) => (item: Json) => String(item[field]);

/** For each list of objects: how a value of `--NAME-add` becomes an item, and the key by which `--NAME-rm` finds it. */
const OBJECT_LISTS = {
  network: [parseNetworkFlag, byField('Target')],
  mount: [mountOf, byField('Target')],
  secret: [(value) => fileOf(value, 'secret'), byField('SecretName')],
  config: [(value) => fileOf(value, 'config'), byField('ConfigName')],
  ulimit: [ulimitOf, byField('Name')],
  placementPref: [preferenceOf, (one) => `spread=${objectAt(one, 'Spread')?.['SpreadDescriptor']}`],
  genericResource: [
    genericResourceOf,
    (one) => `${objectAt(one, 'DiscreteResourceSpec')?.['Kind']}`,
  ],
} satisfies Record<string, [(value: string) => Json, (item: Json) => string]>;

function listAfter(before: readonly Json[], name: keyof typeof OBJECT_LISTS, flags: UpdateFlags) {
  const [parse, keyOf] = OBJECT_LISTS[name];
  return changed(before, flags[`${name}Rm`], (flags[`${name}Add`] ?? []).map(parse), keyOf);
}

const constraintKey = (constraint: string) => constraint.replaceAll(' ', '');

/** Deep merge: fields of `after` replace those of `before`. */
function merge(before: Json | undefined, after: Json | undefined): Json | undefined {
  if (after === undefined) return before;
  const merged: Record<string, unknown> = { ...before };
  for (const [key, value] of Object.entries(after)) {
    const inner = merged[key];
    merged[key] = isTree(value) && isTree(inner) ? merge(inner, value) : value;
  }
  return merged;
}

export function updatedSpec(
  spec: Json,
  flags: UpdateFlags,
  args: readonly string[] | undefined,
): Json {
  const template = objectAt(spec, 'TaskTemplate') ?? {};
  const endpoint = objectAt(spec, 'EndpointSpec');
  const ports = updatePorts(listAt(endpoint, 'Ports'), flags.publishRm, flags.publishAdd);
  const force = Number(template['ForceUpdate'] ?? 0) + (flags.force ? 1 : 0);
  const after: Json = {
    ...spec,
    Labels: labelsAfter(objectAt(spec, 'Labels'), flags.labelAdd, flags.labelRm),
    TaskTemplate: {
      ...template,
      ContainerSpec: containerAfter(objectAt(template, 'ContainerSpec') ?? {}, flags, args),
      Resources: resourcesAfter(objectAt(template, 'Resources'), flags),
      LogDriver: logDriverOf(flags) ?? template['LogDriver'],
      RestartPolicy: merge(objectAt(template, 'RestartPolicy'), convertRestart(flags)),
      Placement: placementAfter(objectAt(template, 'Placement'), flags),
      Networks: listAfter(listAt(template, 'Networks'), 'network', flags),
      ForceUpdate: force,
    },
    UpdateConfig: policyAfter(objectAt(spec, 'UpdateConfig'), updateOf(flags, 'update')),
    RollbackConfig: policyAfter(objectAt(spec, 'RollbackConfig'), updateOf(flags, 'rollback')),
    EndpointSpec: {
      ...endpoint,
      ...(flags.endpointMode !== undefined && { Mode: flags.endpointMode }),
      Ports: ports,
    },
    Mode: modeAfter(spec, flags),
  };
  return JSON.parse(JSON.stringify(after)) as Json;
}

const policyAfter = (before: Json | undefined, given: Json | undefined): Json | undefined =>
  before ? merge(before, given) : withParallelism(given);

/** @throws CliError CLI_USAGE for global services. */
export function scaledMode(spec: Json, replicas: number): Json {
  const mode = objectAt(spec, 'Mode') ?? {};
  const job = objectAt(mode, 'ReplicatedJob');
  if (job !== undefined) return { ReplicatedJob: { ...job, TotalCompletions: replicas } };
  if ('Replicated' in mode) return { Replicated: { Replicas: replicas } };
  throw usage(`${spec['Name']}: scale can only be used with replicated or replicated-job mode`);
}

function modeAfter(spec: Json, { replicas, maxConcurrent }: UpdateFlags): Json | undefined {
  const mode =
    replicas === undefined
      ? objectAt(spec, 'Mode')
      : scaledMode(spec, numberOf(replicas, 'replicas'));
  if (maxConcurrent === undefined) return mode;
  if (objectAt(mode, 'ReplicatedJob') === undefined)
    throw usage('--max-concurrent can only be used with replicated-job mode');
  return merge(mode, {
    ReplicatedJob: { MaxConcurrent: numberOf(maxConcurrent, 'max-concurrent') },
  });
}

function resourcesAfter(before: Json | undefined, flags: UpdateFlags): Json | undefined {
  const resources = merge(before, resourcesOf(flags));
  if (!touches(flags, 'genericResource')) return resources;
  const GenericResources = listAfter(
    listAt(objectAt(resources, 'Reservations'), 'GenericResources'),
    'genericResource',
    flags,
  );
  return merge(resources, { Reservations: { GenericResources } });
}

/** `--host-rm NAME` removes the name from all entries, and `--host-rm NAME:ADDRESS` from those of that address. */
function hostsAfter(
  hosts: readonly string[],
  { hostAdd = [], hostRm = [] }: UpdateFlags,
): string[] {
  const kept = hosts.flatMap((entry) => {
    const [address, ...names] = entry.split(' ');
    const left = names.filter(
      (name) => !hostRm.includes(name) && !hostRm.includes(`${name}:${address}`),
    );
    return left.length === 0 ? [] : [address, ...left].join(' ');
  });
  return [...new Set([...kept, ...hostAdd.map(parseExtraHost)])];
}

/** Adding a dropped capability only undoes the drop, and the reverse, as in docker. `RESET` empties a list. */
function capabilitiesAfter(container: Json, flags: UpdateFlags): Json {
  const normalize = (names: readonly string[] = []) =>
    new Set(names.map((name) => name.toUpperCase().replace(/^(?!CAP_|ALL$|RESET$)/, 'CAP_')));
  const [toAdd, toDrop] = [normalize(flags.capAdd), normalize(flags.capDrop)];
  const added = normalize(toAdd.delete('RESET') ? [] : textsAt(container, 'CapabilityAdd'));
  const dropped = normalize(toDrop.delete('RESET') ? [] : textsAt(container, 'CapabilityDrop'));
  for (const name of toDrop) if (!toAdd.has(name) && !added.delete(name)) dropped.add(name);
  for (const name of toAdd) if (!dropped.delete(name)) added.add(name);
  const sorted = (names: Set<string>) => (names.has('ALL') ? ['ALL'] : [...names].sort());
  return { CapabilityAdd: sorted(added), CapabilityDrop: sorted(dropped) };
}

/** Returns only the fields whose flags are given. */
function containerListsAfter(container: Json, flags: UpdateFlags): Json {
  const texts = (of: Json | undefined, key: string, name: ListName) =>
    changed(textsAt(of, key), flags[`${name}Rm`], flags[`${name}Add`] ?? [], String);
  const dns = objectAt(container, 'DNSConfig');
  return {
    ...((flags.capAdd ?? flags.capDrop) && capabilitiesAfter(container, flags)),
    ...(touches(flags, 'group') && { Groups: texts(container, 'Groups', 'group') }),
    ...(touches(flags, 'host') && { Hosts: hostsAfter(textsAt(container, 'Hosts'), flags) }),
    ...(touches(flags, 'dns', 'dnsSearch', 'dnsOption') && {
      DNSConfig: {
        Nameservers: texts(dns, 'Nameservers', 'dns'),
        Search: texts(dns, 'Search', 'dnsSearch'),
        Options: texts(dns, 'Options', 'dnsOption'),
      },
    }),
    ...(touches(flags, 'sysctl') && {
      Sysctls: labelsAfter(
        objectAt(container, 'Sysctls'),
        flags.sysctlAdd,
        Object.keys(mappingOf(flags.sysctlRm)),
      ),
    }),
    ...(touches(flags, 'ulimit') && {
      Ulimits: listAfter(listAt(container, 'Ulimits'), 'ulimit', flags),
    }),
  };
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
    ...(touches(flags, 'placementPref') && {
      Preferences: listAfter(listAt(placement, 'Preferences'), 'placementPref', flags),
    }),
    ...(most !== undefined && { MaxReplicas: Number(most) }),
  };
}

function containerAfter(
  container: Json,
  flags: UpdateFlags,
  args: readonly string[] | undefined,
): Json {
  const own = containerSpec(flags.image ?? String(container['Image'] ?? ''), [], flags);
  return {
    ...merge(container, own),
    ...containerListsAfter(container, flags),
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
    Mounts: listAfter(listAt(container, 'Mounts'), 'mount', flags),
    Secrets: listAfter(listAt(container, 'Secrets'), 'secret', flags),
    Configs: listAfter(listAt(container, 'Configs'), 'config', flags),
  };
}

/** Returns a sentence for each value of a `--…-rm` flag that matches nothing in the spec. */
export function removalWarnings(spec: Json, flags: UpdateFlags): string[] {
  return (Object.keys(UPDATE_LISTS) as ListName[]).flatMap((list) => {
    const without = (values: readonly string[]) =>
      updatedSpec(spec, { [`${list}Rm`]: values }, undefined);
    const remedy = (value: string) =>
      list === 'publish'
        ? describePorts(listAt(objectAt(spec, 'EndpointSpec'), 'Ports'), value)
        : "see 'shoal service inspect'";
    return (flags[`${list}Rm`] ?? [])
      .filter((value) => isSame(without([]), without([value])))
      .map((value) => `${flagOfKey(list)}-rm ${value} removes nothing: ${remedy(value)}`);
  });
}

export function isSame(before: Json, after: Json): boolean {
  return isDeepStrictEqual(JSON.parse(JSON.stringify(before)), after);
}
