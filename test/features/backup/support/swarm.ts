/** Builds what a manager knows about services, their tasks and their pins. */

import type { PinnedState } from '../../../../src/features/backup/core/replicas.ts';
import type { ItemState, Success } from '../../../../src/model/backup/state.ts';
import type { ImageVolume } from '../../../../src/model/data-identity.ts';
import { locateData } from '../../../../src/model/data-location.ts';
import { chooseVolumeRuntime, isPinned, listData } from '../../../../src/model/pins.ts';
import type {
  Mount,
  ServiceObject,
  ServiceSpec,
  TaskObject,
} from '../../../../src/model/service-model.ts';
import type { Labels, NodeId } from '../../../../src/model/swarm-model.ts';
import { taskObject } from '../../../support/tasks.ts';

export const PINNED = { 'shoal.volumes': 'pinned' };

export const mount = (source: string, target = '/d', more: Partial<Mount> = {}): Mount => ({
  type: source.startsWith('/') ? 'bind' : 'volume',
  source,
  target,
  ...more,
});

export interface Sketch {
  readonly name?: string;
  /** Nodes report the bind mounts below /mnt/nfs as shared. */
  readonly mounts?: Mount[];
  readonly labels?: Labels;
  readonly mode?: ServiceSpec['mode']['kind'];
  readonly image?: string;
  /** The node of each replica. A replicated service with local data has pins there. */
  readonly nodes?: string[];
  readonly isRemoved?: boolean;
  /** The targets of the bind mounts that are single files. */
  readonly transient?: string[];
  readonly imageVolumes?: ImageVolume[];
  /** Replaces the running tasks on `nodes`. */
  readonly tasks?: TaskObject[];
}

export const runningTask = (node: string, slot = 1, more: Partial<TaskObject['status']> = {}) =>
  taskObject({
    slot,
    nodeId: node as NodeId,
    status: { state: 'running', atMs: 0, message: '', container: { id: node, pid: 1 }, ...more },
  });

function build(sketch: Sketch) {
  const { name = 'db', mounts = [mount('data')], labels = {}, nodes = ['a'] } = sketch;
  const { mode = 'replicated', image = 'pg', isRemoved } = sketch;
  const task = { container: { image, mounts } };
  const replicas = sketch.nodes?.length ?? 1;
  const spec = { name, labels, mode: { kind: mode, replicas }, task } as ServiceSpec;
  const isGlobal = mode.startsWith('global');
  const pins = nodes.map((node, at) => {
    const data = listData(spec, at + 1);
    const runtime = chooseVolumeRuntime(spec);
    const claims = data.map((one) => ({ name: one, runtime, generation: 1 }));
    const pin = { slot: at + 1, nodeId: node as NodeId, hostname: node, data, version: 1, claims };
    return { ...pin, ...(sketch.imageVolumes && { imageVolumes: sketch.imageVolumes }) };
  });
  const shared = mounts.flatMap(({ source, target }) =>
    source?.startsWith('/mnt/nfs/') ? target : [],
  );
  const data = { transient: sketch.transient ?? [], shared };
  const tasks =
    sketch.tasks ??
    nodes.map((node, at) => ({
      ...runningTask(node, isGlobal ? 0 : at + 1, { data: { binds: data } }),
      spec: task,
    }));
  const facts = { nodes: () => [], services: () => [], pins: undefined, tasks };
  const lastingData = mode === 'replicated-job' ? undefined : locateData({ spec }, facts);
  const service = { id: name, spec, lastingData } as unknown as ServiceObject;
  const hasPins = isPinned(service, undefined) && pins.length > 0;
  return {
    services: isRemoved ? [] : [service],
    pins: hasPins ? [{ service: name, pins }] : [],
    tasks,
  };
}

export function buildSwarm(...sketches: Sketch[]): PinnedState {
  const built = sketches.map(build);
  return {
    services: () => built.flatMap(({ services }) => services),
    pins: () => built.flatMap(({ pins }) => pins),
    tasksOfService: (id) => built.find(({ services }) => services[0]?.id === id)?.tasks ?? [],
    isUpToDate: () => true,
    node: (id) => ({
      id: id as NodeId,
      description: { hostname: `host-${id}`, os: 'linux', architecture: 'x86_64' },
    }),
    isAllowed: () => true,
    nodes: () => [],
  };
}

export const savedItem = (
  item: string,
  sources: string[],
  more: Partial<Success> = {},
): ItemState => ({
  item,
  run: 1,
  success: { id: 'b', atMs: 0, method: 'files', bytes: 1, sources, ...more },
});
