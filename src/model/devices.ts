/** What tasks ask of devices, and what nodes answer. */
import { type DeviceList, NAMED_DEVICES_MAX, type UnitRequest } from './device-values.ts';
import { readLabel } from './labels.ts';
import type { TaskObject, TaskSpec } from './service-model.ts';
import type { NodeObject } from './swarm-model.ts';

/** A task's assigned resources have this name for a CDI device, and the device's name as their value. */
export const CDI_RESOURCE = 'cdi';

export interface DeviceRequest extends DeviceList {
  readonly reserved?: { readonly kind: string; readonly units: UnitRequest };
  /** A node must have all of these: paths, CDI names, and the kind of the reserved units. */
  readonly names: readonly string[];
}

const NONE: DeviceRequest = { paths: [], cdiNames: [], names: [] };
const requests = new WeakMap<object, DeviceRequest>();

export function readDevices({ container: { labels } }: TaskSpec): DeviceRequest {
  if (labels?.['shoal.devices'] === undefined && labels?.['shoal.gpus'] === undefined) return NONE;
  const known = requests.get(labels);
  if (known !== undefined) return known;
  const { paths, cdiNames } = readLabel('shoal.devices', labels) ?? NONE;
  const units = readLabel('shoal.gpus', labels);
  const kind = readLabel('shoal.gpus.kind', labels);
  const names = [...paths.map(({ source }) => source), ...cdiNames, ...(units === 0 ? [] : [kind])];
  const request = { paths, cdiNames, names, ...(units !== 0 && { reserved: { kind, units } }) };
  requests.set(labels, request);
  return request;
}

export function listNamedDevices(specs: readonly TaskSpec[]): string[] {
  const names = new Set(specs.flatMap((spec) => readDevices(spec).names));
  return [...names].sort().slice(0, NAMED_DEVICES_MAX);
}

/** Returns the CDI names of the units that the scheduler has reserved for the task. */
export function listReservedUnits({ spec, assignedResources = [] }: TaskObject): string[] {
  if (readDevices(spec).reserved === undefined) return [];
  return assignedResources.flatMap((one) =>
    one.kind === 'named' && one.name === CDI_RESOURCE ? one.value : [],
  );
}

/** @param kind Its vendor may be `*`. */
export function isOfKind(cdiName: string, kind: string): boolean {
  const own = cdiName.slice(0, cdiName.indexOf('='));
  return kind.startsWith('*/') ? own.endsWith(kind.slice(1)) : own === kind;
}

/** A node that has not looked for a device yet neither has it nor lacks it. */
export const hasDevice = ({ description }: NodeObject, name: string) =>
  description.devices?.present.includes(name) === true;

export const lacksDevice = ({ description }: NodeObject, name: string) =>
  description.devices?.missing.includes(name) === true;

/** Returns whether a device of the task is unplugged. CDI devices do not count, because driver updates rewrite their files. */
export const isUnplugged = (node: NodeObject, spec: TaskSpec) =>
  readDevices(spec).paths.some(({ source }) => lacksDevice(node, source));
