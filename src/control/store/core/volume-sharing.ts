/** Records which services were deployed from one file, and may therefore write to a volume together (ADR 54). */
import { listWrites, SHARERS_PER_SERVICE_MAX } from '../../../model/pins.ts';
import { NAMESPACE_LABEL, type ServiceObject } from '../../../model/service-model.ts';
import { type CommandOf, change, type Decision } from './decision.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

const findLive = (state: ReadonlyState, name: string) => {
  const row = state.row('service', state.serviceByName(name) ?? '');
  return row?.pendingDelete ? undefined : row;
};

/** Keeps the row's version: clients cannot see the field, and their next update must not be out of sequence. */
function setSharers(state: ReadonlyState, service: ServiceObject, names: readonly string[]) {
  const { sharedWith: _, ...row } = service;
  const after = names.length === 0 ? row : { ...row, sharedWith: names.toSorted() };
  return change(state, 'service', row.id, after);
}

/** Returns the named services of the same stack that write to the service's data, and are not yet recorded. */
export function listNewSharers(
  state: ReadonlyState,
  id: string,
  names: readonly string[],
): ServiceObject[] {
  const service = state.row('service', id);
  const stack = service?.spec.labels[NAMESPACE_LABEL];
  if (service === undefined || service.pendingDelete || stack === undefined) return [];
  const roomOf = ({ sharedWith = [] }: ServiceObject) =>
    SHARERS_PER_SERVICE_MAX - sharedWith.length;
  const writes = new Set(listWrites(service.spec, 1));
  return new Set(writes.size === 0 ? [] : names)
    .values()
    .filter((name) => name !== service.spec.name && !service.sharedWith?.includes(name))
    .toArray()
    .flatMap((name) => findLive(state, name) ?? [])
    .filter((other) => other.spec.labels[NAMESPACE_LABEL] === stack && roomOf(other) > 0)
    .filter(({ spec }) => listWrites(spec, 1).some((one) => writes.has(one)))
    .slice(0, roomOf(service));
}

/** The relation is symmetric but not transitive: a renamed service and its predecessor may both share with a third. */
export function shareVolumes(
  state: ReadonlyState,
  { id, services }: CommandOf<'service_share'>,
): Decision {
  const service = state.row('service', id);
  const others = listNewSharers(state, id, services);
  if (service === undefined || others.length === 0) return { id, changes: [] };
  const add = (row: ServiceObject, added: readonly ServiceObject[]) =>
    setSharers(state, row, [...(row.sharedWith ?? []), ...added.map(({ spec }) => spec.name)]);
  return { id, changes: [...others.map((other) => add(other, [service])), add(service, others)] };
}

/** Takes a removed service out of the other services' lists, so that a later service of that name inherits nothing. */
export function endSharing(state: ReadonlyState, removed: ServiceObject): StoreChange[] {
  return (removed.sharedWith ?? [])
    .flatMap((name) => findLive(state, name) ?? [])
    .map((other) =>
      setSharers(state, other, other.sharedWith?.filter((one) => one !== removed.spec.name) ?? []),
    );
}
