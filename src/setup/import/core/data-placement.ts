// Volumes and bind mounts are not copied: a task finds its data only on a host where Docker ran it.

import type { MountJson, ServiceJson } from '../../../cli/client/docker-json.ts';
import { readLabel } from '../../../model/labels.ts';
import { isEverywhere } from '../../../model/pins.ts';
import { counterpart, type Swarms } from './inventory.ts';

/** Docker deletes the tasks of a service that is scaled to 0. */
const UNKNOWN_HOST =
  'it has no task in Docker, so the host of its data is unknown: add a constraint before it starts here, also to its stack file';

export interface DataPlacement {
  /** Two copies of the service would write to the same data. */
  readonly writes: boolean;
  /** These keep each replica on the node that has its own data. */
  readonly pins?: readonly {
    readonly slot: number;
    readonly nodeId: string;
    readonly sharedWith?: readonly string[];
  }[];
  /** Without pins, it keeps the service on the nodes that have its data. */
  readonly constraint?: string;
  /** The same for Docker, whose scheduler forgets where a stopped task ran. */
  readonly dockerConstraints: readonly string[];
  readonly mayLackData: boolean;
  readonly notes: readonly string[];
}

const holdsData = ({ Source }: MountJson) => Boolean(Source) && !Source?.endsWith('.sock');

function isOnEveryHost({ Source = '', VolumeOptions }: MountJson): boolean {
  const { Name, Options } = VolumeOptions?.DriverConfig ?? {};
  return isEverywhere(Source, Name, Options?.['type']);
}

export function placeNearData({ ID, Spec }: ServiceJson, swarms: Swarms): DataPlacement {
  const mounts = (Spec.TaskTemplate.ContainerSpec.Mounts ?? []).filter(holdsData);
  const writes = mounts.some(({ ReadOnly }) => !ReadOnly);
  const free = { writes, dockerConstraints: [], mayLackData: false, notes: [] };
  if (!writes && mounts.every(isOnEveryHost)) return free;

  const tasks = swarms.source.tasks.filter(
    (one) => one.ServiceID === ID && one.DesiredState === 'running' && one.NodeID,
  );
  const nodeIds = new Set(tasks.flatMap(({ NodeID }) => NodeID || []));
  const isGlobal = 'Global' in Spec.Mode;
  const held = { ...free, dockerConstraints: isGlobal ? [] : holdInDocker(nodeIds, swarms) };
  const hosts = [...nodeIds]
    .flatMap((id) => counterpart(id, swarms)?.Description.Hostname ?? [])
    .sort();
  const canPin =
    swarms.target.pins !== undefined &&
    !isGlobal &&
    readLabel('shoal.volumes', Spec.Labels ?? {}) !== 'free' &&
    mounts.some((mount) => !mount.ReadOnly && !isOnEveryHost(mount));
  const sharedWith = listSharers(ID, mounts, swarms);
  if (canPin && hosts.length > 0 && hosts.length === nodeIds.size)
    return {
      ...held,
      pins: tasks.map(({ Slot = 1, NodeID }) => ({
        slot: Slot,
        nodeId: counterpart(NodeID, swarms)?.ID ?? '',
        ...(sharedWith.length > 0 && { sharedWith }),
      })),
      notes: [`pinned to ${hosts.join(', ')}, which ${hosts.length > 1 ? 'have' : 'has'} its data`],
    };
  // Each task may have written other data, while tasks that only read can share a copy.
  const isScattered = hosts.length < nodeIds.size || (!isGlobal && hosts.length > 1);
  if (hosts.length === 0 || (writes && isScattered))
    return {
      ...held,
      mayLackData: true,
      notes: [
        'the data of its mounts is not copied',
        ...(nodeIds.size === 0 ? [UNKNOWN_HOST] : []),
      ],
    };
  // A global service already has the constraints that kept it from Docker's other nodes.
  const known = isGlobal ? swarms.source.nodes.map((one) => one.Description.Hostname) : hosts;
  const hasOtherNodes = swarms.target.nodes.some(
    (one) => !known.includes(one.Description.Hostname),
  );
  if (isGlobal ? writes || !hasOtherNodes : hosts.length > 1 && !hasOtherNodes) return held;
  return {
    ...held,
    constraint: `node.hostname==${anyOf(hosts)}`,
    notes: [
      `constrained to ${hosts.join(', ')}, which ${hosts.length > 1 ? 'have' : 'has'} its data`,
    ],
  };
}

/** Returns Docker's other services that write to one of these mounts. They may go on doing so, in either swarm. */
function listSharers(id: string, mounts: readonly MountJson[], { source }: Swarms): string[] {
  const isShared = ({ Source, ReadOnly }: MountJson) =>
    !ReadOnly && mounts.some((one) => one.Source === Source);
  return source.services
    .filter(({ ID, Spec }) => ID !== id && Spec.TaskTemplate.ContainerSpec?.Mounts?.some(isShared))
    .map(({ Spec }) => Spec.Name)
    .sort();
}

function anyOf(hosts: readonly string[]): string {
  return hosts.length === 1 ? hosts.join() : `/^(${hosts.join('|').replaceAll('.', '\\.')})$/`;
}

/** Docker's constraints have no patterns. */
function holdInDocker(nodeIds: ReadonlySet<string>, { source }: Swarms): string[] {
  const others = source.nodes.filter(({ ID }) => !nodeIds.has(ID));
  if (others.length === 0 || nodeIds.size === 0) return [];
  return nodeIds.size === 1
    ? [`node.id==${[...nodeIds]}`]
    : others.map(({ ID }) => `node.id!=${ID}`);
}
