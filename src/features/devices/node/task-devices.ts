import type { DeviceMapping } from '../../../model/device-values.ts';
import { isOfKind, listReservedUnits, readDevices } from '../../../model/devices.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { readLabel } from '../../../model/labels.ts';
import type { Mount, TaskObject } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../../runtime/index.ts';
import { type CdiDevice, NO_ACCESS } from '../core/cdi.ts';
import type { DeviceWatch } from './node-devices.ts';

export type FoundDevices = Pick<DeviceWatch, 'cdi' | 'isPseudoTerminal'>;

/**
 * Adds the devices, the privileges and the shared memory that the task's labels ask for.
 *
 * @throws Error if a CDI device is gone since the task was scheduled.
 */
export function withDevices(
  task: RuntimeTask,
  assigned: TaskObject,
  found: FoundDevices,
): RuntimeTask {
  const { cdi } = found;
  const { container } = task;
  const { labels = {} } = container;
  const { paths, cdiNames, reserved, names } = readDevices(assigned.spec);
  const sizeBytes = readLabel('shoal.shm-size', labels);
  const isPrivileged = readLabel('shoal.privileged', labels);
  if (names.length === 0 && sizeBytes === undefined && !isPrivileged) return task;

  const wanted = Array.from(new Set([...cdiNames, ...listReservedUnits(assigned)]), (name) => {
    const device = cdi.get(name);
    if (device === undefined) throw new Error(`the CDI device ${name} is missing on this node`);
    return device;
  });
  const isHost = isHostImage(container.image);
  // Hooks prepare a container's own files, so a host task needs none.
  const applied = wanted.filter(({ needsEngine }) => isHost || !needsEngine);
  // An entry without access must not hide another one that grants it.
  const cdiNodes = applied
    .flatMap((one) => [...one.commonNodes, ...one.ownNodes])
    .sort((a, b) => Number(a.permissions === NO_ACCESS) - Number(b.permissions === NO_ACCESS));
  const nodes = [...paths, ...cdiNodes];
  const hidden = isHost && reserved && !isPrivileged ? hideOthers(reserved.kind, nodes, cdi) : [];
  // An engine makes a new device file, but a pseudo-terminal opens only through its file in devpts.
  const terminals = isHost ? [] : nodes.filter(({ source }) => found.isPseudoTerminal(source));
  const shared: Mount[] =
    sizeBytes === undefined ? [] : [{ type: 'tmpfs', target: '/dev/shm', tmpfs: { sizeBytes } }];
  const mounts = applied
    .flatMap((one) => one.mounts)
    .filter(({ source, target }) => !isHost || source !== target);
  return {
    ...task,
    container: {
      ...container,
      env: [...(container.env ?? []), ...new Set(applied.flatMap(({ env }) => env))],
      mounts: firstOfEachTarget([
        ...(container.mounts ?? []),
        ...shared,
        ...mounts,
        ...terminals.map(({ source, target }): Mount => ({ type: 'bind', source, target })),
      ]),
      groups: [...new Set([...(container.groups ?? []), ...applied.flatMap((one) => one.groups)])],
    },
    devices: firstOfEachTarget([...nodes.filter((node) => !terminals.includes(node)), ...hidden]),
    cdiDevices: wanted.filter((one) => !applied.includes(one)).map(({ name }) => name),
    isPrivileged,
  };
}

/** A host task sees the host's /dev, and its program would take the first unit there. */
function hideOthers(
  kind: string,
  own: readonly DeviceMapping[],
  cdi: ReadonlyMap<string, CdiDevice>,
): DeviceMapping[] {
  return cdi
    .values()
    .filter(({ name }) => isOfKind(name, kind))
    .toArray()
    .flatMap(({ ownNodes }) => ownNodes)
    .filter(({ source }) => !own.some((node) => node.source === source))
    .map(({ source }) => ({ source: '/dev/null', target: source, permissions: 'rw' }));
}

function firstOfEachTarget<Item extends { readonly target: string }>(items: Item[]): Item[] {
  const seen = new Set<string>();
  return items.filter(({ target }) => {
    const key = target.replace(/\/$/, '');
    return !seen.has(key) && seen.add(key);
  });
}
