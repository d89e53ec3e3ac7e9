/**
 * Shared storage shows the same files on several nodes, so a replica on it needs no pin, and keeps its failover. A mount
 * is recognized from its driver, or from the shares that nodes report in their descriptions.
 */

import { cleanPath, isBelow } from '../base/paths.ts';
import { findBoundDirectory } from './bound-volumes.ts';
import { fitsPlacement } from './constraint.ts';
import { readLabel } from './labels.ts';
import { listLastingMounts } from './lasting-data.ts';
import { findPin, type ServicePins } from './pins.ts';
import { generationOf } from './protocol-version.ts';
import type { Mount, ServiceSpec, TaskObject } from './service-model.ts';
import type { NodeDescription, NodeObject } from './swarm-model.ts';

/** A network filesystem or shared volume of one node. */
export type Share = NonNullable<NodeDescription['shares']>[number];

/** The type of a mount point that the kernel mounts on demand. It does not show what will be mounted there. */
export const AUTOMOUNT = 'autofs';

/** Filesystem types as in /proc/self/mountinfo and mount(8), without the prefix `fuse.`. */
const SHARED_FILE_SYSTEMS: ReadonlySet<string> = new Set([
  ...['nfs', 'nfs4', 'cifs', 'smb3', 'ceph', 'ceph-fuse', 'glusterfs', 'lustre', 'beegfs', 'gpfs'],
  ...['gfs2', 'ocfs2', 'afs', 'pvfs2', 'juicefs', 'seaweedfs', 'mfs', 'sshfs', 'rclone', 's3fs'],
  ...['gcsfuse', 'geesefs'],
]);

export const isSharedFileSystem = (type: string): boolean =>
  SHARED_FILE_SYSTEMS.has(type.replace(/^fuse\./, ''));

/** Returns whether the engine itself reaches a volume's data from any node: through a plugin, or by its mount options. */
export function isSharedByDriver({ type, volume }: Mount): boolean {
  const { name, options = {} } = volume?.driver ?? {};
  const isPlugin = (name || 'local') !== 'local';
  return type === 'volume' && (isPlugin || isSharedFileSystem(options['type'] ?? ''));
}

/** Returns the path or the volume's name under which a node would report the share of a mount. */
export const locateMount = ({ source = '', volume }: Mount): string =>
  findBoundDirectory(volume?.driver) ?? (source.startsWith('/') ? cleanPath(source) : source);

/** Returns the innermost share that holds a path, or the share of a volume. */
export function findShare(shares: readonly Share[] = [], place: string): Share | undefined {
  let best: Share | undefined;
  for (const share of shares) {
    const { source } = share;
    const holds = source.startsWith('/') ? isBelow(place, source) : place === source;
    if (holds && source.length > (best?.source.length ?? 0)) best = share;
  }
  return best;
}

type Node = Omit<NodeObject, 'manager'>;

export interface ShareFacts {
  nodes(): Iterable<Node>;
  readonly pins: ServicePins | undefined;
  /** All tasks of the service, including the ended ones. */
  readonly tasks: Iterable<TaskObject>;
}

const reportsShare = ({ description }: Node, place: string) =>
  (findShare(description.shares, place)?.type ?? AUTOMOUNT) !== AUTOMOUNT;

/** An outdated node may not have reported its shares, so it may have any. */
export function mayHaveShare({ description }: Node, place: string): boolean {
  const share = findShare(description.shares, place);
  return generationOf(description) === 'outdated' || (share !== undefined && !share.isMissing);
}

/**
 * Returns the places of a replica's mounts that nodes report as shared. A path can be a share on one node and a local
 * directory on another. The node on which the replica has last run then decides, even if the constraints now exclude it,
 * because the data is there.
 */
export function listReportedShares(spec: ServiceSpec, slot: number, facts: ShareFacts): string[] {
  const places = listLastingMounts(spec, slot)
    .filter((mount) => !isSharedByDriver(mount))
    .map(locateMount);
  if (places.length === 0 || spec.mode.kind.startsWith('global')) return [];
  const nodes = [...facts.nodes()];
  const sharing = nodes.filter((node) => node.description.shares?.length);
  if (sharing.length === 0) return [];
  const started = [...facts.tasks]
    .filter((task) => task.slot === slot && task.runningAtMs !== undefined)
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  const eligible = sharing.filter((node) => fitsPlacement(node, spec.task.placement));
  const isShared = (place: string) => {
    const last = started.find(({ spec: task }) =>
      listLastingMounts({ ...spec, task }, slot).some((one) => locateMount(one) === place),
    );
    const home = nodes.find(({ id }) => id === last?.nodeId);
    if (home?.description.shares && !findShare(home.description.shares, place)) return false;
    return [...eligible, ...(home ? [home] : [])].some((node) => reportsShare(node, place));
  };
  return new Set(places).values().filter(isShared).toArray();
}

/** Returns the paths that are a share only on nodes that the constraints exclude. They may be meant as local directories. */
export function listExcludedShares(spec: ServiceSpec, facts: ShareFacts): string[] {
  const { placement, ...task } = spec.task;
  if (placement === undefined) return [];
  const allowed = [...facts.nodes()].filter((node) => fitsPlacement(node, placement));
  const required = listRequiredShares(spec, 1, facts);
  return listRequiredShares({ ...spec, task }, 1, facts).filter(
    (place) => !required.includes(place) && !allowed.some((node) => mayHaveShare(node, place)),
  );
}

/** Returns a replica's writable mounts on shared storage. */
export function listSharedMounts(spec: ServiceSpec, slot: number, facts: ShareFacts) {
  const reported = listReportedShares(spec, slot, facts);
  return listLastingMounts(spec, slot).filter(
    (mount) => isSharedByDriver(mount) || reported.includes(locateMount(mount)),
  );
}

/** Returns the shares that a node must have to start a replica. With a pin, or with the label `shoal.volumes`, the user has decided. */
export const listRequiredShares = (spec: ServiceSpec, slot: number, facts: ShareFacts): string[] =>
  findPin(facts.pins, slot) || readLabel('shoal.volumes', spec.labels) !== undefined
    ? []
    : listReportedShares(spec, slot, facts);

/** The part of a manager that knows about shares. */
export interface ShareStore {
  nodes(): Iterable<Node>;
  pinsOf(name: string): ServicePins | undefined;
  tasksOfService(id: string): Iterable<TaskObject>;
}

/** @param id Absent if the service has yet to be created. */
export const gatherShareFacts = (store: ShareStore, name: string, id = ''): ShareFacts => ({
  nodes: () => store.nodes(),
  pins: store.pinsOf(name),
  tasks: [...store.tasksOfService(id)],
});
