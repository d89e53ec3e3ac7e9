/** Keeps each service's `lastingData` current. `withPins` runs afterwards, and pins what has become local. */
import { locateData } from '../../../model/data-location.ts';
import type { ServiceObject } from '../../../model/service-model.ts';
import { type CommandOf, change, type Decision } from './decision.ts';
import type { ReadonlyState } from './state.ts';

/** Keeps the row's version: clients cannot see the field, and their next update must not be out of sequence. */
function withLocation(state: ReadonlyState, service: ServiceObject): ServiceObject {
  const lastingData = locateData(service, {
    nodes: () => state.rows('node'),
    services: () => state.rows('service'),
    pins: state.row('pin', service.spec.name),
    tasks: state.pick('task', state.tasksOfService(service.id)),
  });
  if (lastingData === service.lastingData) return service;
  const { lastingData: _, ...row } = service;
  return lastingData ? { ...row, lastingData } : row;
}

export function refreshData(state: ReadonlyState, { id }: CommandOf<'service_data'>): Decision {
  const before = state.row('service', id);
  const after = before && !before.pendingDelete ? withLocation(state, before) : before;
  return { id, changes: after === before ? [] : [change(state, 'service', id, after)] };
}

/** Completes each service that gets a new spec. */
export function withData(state: ReadonlyState, decision: Decision): Decision {
  if (!decision.changes.some(({ table }) => table === 'service')) return decision;
  const changes = decision.changes.map((one) =>
    one.table === 'service' && one.after && one.after.spec !== one.before?.spec
      ? { ...one, after: withLocation(state, one.after) }
      : one,
  );
  return { ...decision, changes };
}
