/** Builds what a manager knows about services, their tasks and their pins. */
import type { PinnedState } from '../../../../src/features/backup/core/replicas.ts';
import type { ItemState, Success } from '../../../../src/model/backup/state.ts';
import { chooseVolumeRuntime, listData } from '../../../../src/model/pins.ts';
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
  readonly mounts?: Mount[];
  readonly labels?: Labels;
  readonly mode?: ServiceSpec['mode']['kind'];
  readonly image?: string;
  /** The node of each replica. A replicated service with the label `shoal.volumes=pinned` has pins there. */
  readonly nodes?: string[];
  readonly isRemoved?: boolean;
  readonly sharedWith?: string[];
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
  const { mode = 'replicated', image = 'pg', sharedWith, isRemoved } = sketch;
  const task = { container: { image, mounts } };
  const replicas = sketch.nodes?.length ?? 1;
  const spec = { name, labels, mode: { kind: mode, replicas }, task } as ServiceSpec;
  const isGlobal = mode.startsWith('global');
  const pins = nodes.map((node, at) => {
    const data = listData(spec, at + 1);
    const runtime = chooseVolumeRuntime(spec);
    const claims = data.map((one) => ({ name: one, runtime, generation: 1 }));
    return { slot: at + 1, nodeId: node as NodeId, hostname: node, data, version: 1, claims };
  });
  const isPinned = labels['shoal.volumes'] === 'pinned' && !isGlobal && pins.length > 0;
  return {
    services: isRemoved ? [] : [{ id: name, spec, sharedWith } as unknown as ServiceObject],
    pins: isPinned ? [{ service: name, pins }] : [],
    tasks: sketch.tasks ?? nodes.map((node, at) => runningTask(node, isGlobal ? 0 : at + 1)),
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
