/** Reads the files of the Container Device Interface, in which vendors say what a task needs for a device. */
import * as z from 'zod';
import { type DeviceMapping, isCdiKind, isCdiName } from '../../../model/device-values.ts';
import type { Mount } from '../../../model/service-model.ts';

/** A device has the edits of its entry, and those that its file gives to all its devices. */
export interface CdiDevice {
  readonly name: string;
  /** Only this device has these nodes. */
  readonly ownNodes: readonly DeviceMapping[];
  readonly commonNodes: readonly DeviceMapping[];
  readonly env: readonly string[];
  readonly mounts: readonly Mount[];
  readonly groups: readonly string[];
  /** The device has edits that the Engine API cannot express, such as hooks, so the engine itself must apply a container's. */
  readonly needsEngine: boolean;
}

/** The nearest to CDI's `none` among the permissions of `--device`: the file exists, but cannot be read or written. */
export const NO_ACCESS = 'm';

const path = z.string().startsWith('/');
const listOf = <Entry extends z.ZodType>(entry: Entry) =>
  z
    .array(entry)
    .nullish()
    .transform((entries) => entries ?? []);

const editsSchema = z.looseObject({
  env: listOf(z.string().includes('=')),
  deviceNodes: listOf(
    z.object({
      path,
      hostPath: path.nullish(),
      permissions: z
        .string()
        .regex(/^(none|[rwm]{0,3})$/, 'it must be letters of rwm, or none')
        .nullish(),
    }),
  ),
  mounts: listOf(
    z.object({
      hostPath: z.string(),
      containerPath: path,
      type: z.string().nullish(),
      options: listOf(z.string()),
    }),
  ),
  additionalGids: listOf(z.int().min(0)),
});

const fileSchema = z.object({
  cdiVersion: z.string(),
  kind: z.string().refine(isCdiKind, 'it must be VENDOR/CLASS'),
  devices: z.array(z.object({ name: z.union([z.string(), z.int()]), containerEdits: editsSchema })),
  containerEdits: editsSchema.nullish(),
});

type Edits = z.output<typeof editsSchema>;

const listNodes = (edits: Edits | null | undefined): DeviceMapping[] =>
  (edits?.deviceNodes ?? []).map(({ path: target, hostPath, permissions }) => ({
    source: hostPath ?? target,
    target,
    permissions: permissions === 'none' ? NO_ACCESS : permissions || 'rwm',
  }));

const isBind = ({ hostPath, type }: Edits['mounts'][number]) =>
  hostPath.startsWith('/') && (!type || type === 'bind');

function needsEngine({ env, deviceNodes, mounts, additionalGids, ...others }: Edits): boolean {
  const isEmpty = (value: unknown) => value === null || (Array.isArray(value) && !value.length);
  return !mounts.every(isBind) || !Object.values(others).every(isEmpty);
}

/** @returns The devices of a parsed file, or what is wrong with it. */
export function readCdiDevices(tree: unknown): CdiDevice[] | string {
  const { data, error } = fileSchema.safeParse(tree);
  if (data === undefined) {
    const [issue] = error.issues;
    return `${issue?.path.join('.') || 'its top level'}: ${issue?.message}`;
  }
  const devices = data.devices.map(({ name, containerEdits: own }): CdiDevice => {
    const all = data.containerEdits ? [data.containerEdits, own] : [own];
    return {
      name: `${data.kind}=${name}`,
      ownNodes: listNodes(own),
      commonNodes: listNodes(data.containerEdits),
      env: all.flatMap(({ env }) => env),
      mounts: all
        .flatMap(({ mounts }) => mounts.filter(isBind))
        .map(({ hostPath: source, containerPath: target, options }) => ({
          ...({ type: 'bind', source, target } as const),
          readOnly: options.includes('ro'),
        })),
      // CDI ignores the group 0.
      groups: all.flatMap(({ additionalGids }) => additionalGids.filter(Boolean).map(String)),
      needsEngine: all.some(needsEngine),
    };
  });
  const at = devices.findIndex(({ name }) => !isCdiName(name));
  return at < 0 ? devices : `devices.${at}.name: it must be letters, digits and _.:-`;
}

/**
 * Groups devices into the units that tasks reserve. Vendors list a GPU under its index and its UUID, and all GPUs as
 * `all`. So devices of a kind with the same nodes are one unit, and `all` is none unless it is the kind's only device.
 */
export function groupUnits(devices: readonly CdiDevice[]): string[][] {
  const kindOf = ({ name }: CdiDevice) => name.slice(0, name.indexOf('='));
  const isAll = ({ name }: CdiDevice) => name.endsWith('=all');
  const splitKinds = new Set(devices.filter((device) => !isAll(device)).map(kindOf));
  const units = new Map<string, string[]>();
  for (const device of devices) {
    if (isAll(device) && splitKinds.has(kindOf(device))) continue;
    const nodes = device.ownNodes.map(({ source }) => source).sort();
    const key = nodes.length === 0 ? device.name : JSON.stringify([kindOf(device), nodes]);
    units.getOrInsertComputed(key, () => []).push(device.name);
  }
  return [...units.values()];
}
