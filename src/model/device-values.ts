/** The syntax of the labels that give devices to a task. */
import type { Syntax } from './label-values.ts';

/** A device of the host, or a folder of devices, and its path in the task. */
export interface DeviceMapping {
  readonly source: string;
  readonly target: string;
  /** Some of the letters `rwm`: read, write and mknod. */
  readonly permissions: string;
}

export interface DeviceList {
  readonly paths: readonly DeviceMapping[];
  /** Names of the Container Device Interface, such as `nvidia.com/gpu=0`. */
  readonly cdiNames: readonly string[];
}

/** A task reserves a number of units, all of its node, or those with these names. */
export type UnitRequest = number | 'all' | readonly string[];

export const DEVICE_NAME_CHARS_MAX = 512;
/** Nodes look for this many devices that services name. */
export const NAMED_DEVICES_MAX = 1_024;
const ENTRIES_MAX = 64;

const KIND = /^[a-z][\w.-]{0,252}\/[a-z][\w.-]{0,62}$/i;
const UNIT = /^[a-z0-9][\w.:-]{0,127}$/i;
const PATH = /^\/[^\p{Cc},]+$/u;

export const isCdiKind = (text: string) => KIND.test(text);

export function isCdiName(text: string): boolean {
  const at = text.indexOf('=');
  return at > 0 && isCdiKind(text.slice(0, at)) && UNIT.test(text.slice(at + 1));
}

/** Parses `SOURCE[:TARGET][:PERMISSIONS]`. The paths may have colons, as those in /dev/disk/by-path do. */
function parseMapping(text: string): DeviceMapping | undefined {
  const permissions = /:([rwm]{1,3})$/.exec(text)?.[1];
  const paths = permissions === undefined ? text : text.slice(0, -permissions.length - 1);
  const [source = '', ...targets] = paths.split(/:(?=\/)/);
  const [target = source] = targets;
  // A last part of letters only is a mistyped permission, or a relative target.
  const isValid = (path: string) =>
    path.length <= DEVICE_NAME_CHARS_MAX && PATH.test(path) && !/:[a-z/]{0,64}$/i.test(path);
  if (targets.length > 1 || !isValid(source) || !isValid(target)) return undefined;
  return { source, target, permissions: permissions ?? 'rwm' };
}

const splitList = (text: string) => text.split(',').map((one) => one.trim());

export const DEVICE_LIST: Syntax<DeviceList> = {
  wanted: `up to ${ENTRIES_MAX} devices with commas between them, each as /dev/ttyUSB0, /dev/ttyUSB0:/dev/modem:rw or vendor.com/class=name`,
  parse(text) {
    const entries = splitList(text);
    if (entries.length > ENTRIES_MAX) return undefined;
    const byTarget = new Map<string, DeviceMapping>();
    for (const entry of entries.filter((one) => !isCdiName(one))) {
      const mapping = parseMapping(entry);
      if (mapping === undefined) return undefined;
      byTarget.set(mapping.target, mapping);
    }
    return { paths: [...byTarget.values()], cdiNames: [...new Set(entries.filter(isCdiName))] };
  },
};

export const UNIT_REQUEST: Syntax<UnitRequest> = {
  wanted: 'a number, all, or names such as device=0,1',
  parse(text) {
    if (text.toLowerCase() === 'all') return 'all';
    if (/^\d{1,3}$/.test(text)) return Number(text);
    if (!text.startsWith('device=')) return undefined;
    const names = [...new Set(splitList(text.slice('device='.length)))];
    if (names.includes('all')) return 'all';
    return names.length <= ENTRIES_MAX && names.every((one) => UNIT.test(one)) ? names : undefined;
  },
};

export const CDI_KIND: Syntax<string> = {
  wanted: 'a CDI kind such as nvidia.com/gpu, or */gpu for any vendor',
  parse: (text) => (isCdiKind(text.replace(/^\*\//, 'any/')) ? text : undefined),
};
