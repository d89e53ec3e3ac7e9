import {
  CDI_RESOURCE,
  hasDevice,
  isOfKind,
  lacksDevice,
  readDevices,
} from '../../../model/devices.ts';
import type { TaskSpec } from '../../../model/service-model.ts';
import type { GenericResource, NodeObject } from '../../../model/swarm-model.ts';
import type { NodeLoad } from './node-load.ts';

/** Returns the units that a task would reserve on a node; `undefined` if too few are free. */
export function chooseUnits(load: NodeLoad, spec: TaskSpec): GenericResource[] | undefined {
  const { reserved } = readDevices(spec);
  if (reserved === undefined) return [];
  const { kind, units: wanted } = reserved;
  const units = (load.node?.description.devices?.units ?? []).filter(([name = '']) =>
    isOfKind(name, kind),
  );
  const isFree = (names: readonly string[]) =>
    !names.some((name) => load.isReserved(CDI_RESOURCE, name));
  const findNamed = (id: string) =>
    units.find((names) => names.some((one) => one.endsWith(`=${id}`)));
  const free = units.filter(isFree);
  const chosen =
    typeof wanted === 'number'
      ? Array.from({ length: wanted }, (_, i) => free[i])
      : wanted === 'all'
        ? units
        : [...new Set(wanted.map(findNamed))];
  if (chosen.length === 0 || !chosen.every((names) => names && isFree(names))) return undefined;
  return chosen.map((names) => ({ kind: 'named', name: CDI_RESOURCE, value: stableName(names) }));
}

/** A new CDI file may give an index, such as `0` or `0:1`, to another unit. A UUID stays. */
function stableName(names: readonly string[] = []): string {
  return names.find((name) => !/=\d+(:\d+)?$/.test(name)) ?? names[0] ?? '';
}

/** A global service runs on the nodes that have its devices. */
export const offersDevices = (node: NodeObject, spec: TaskSpec): boolean =>
  readDevices(spec).names.every((name) => hasDevice(node, name));

export const lacksDevices = (node: NodeObject, spec: TaskSpec) =>
  readDevices(spec).names.some((name) => lacksDevice(node, name));
