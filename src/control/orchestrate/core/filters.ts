import { addCount } from '../../../base/collections.ts';
import { architectures, type Constraint, satisfies } from '../../../model/constraint.ts';
import { hasDevice, readDevices } from '../../../model/devices.ts';
import { runtimeOfImage } from '../../../model/host-image.ts';
import { generationOf } from '../../../model/protocol-version.ts';
import {
  type Mount,
  NODE_TASKS_MAX,
  PUBLISHED_PORTS_MAX,
  type TaskObject,
  usesHostNetwork,
} from '../../../model/service-model.ts';
import { canStartTasks, findStartFault } from '../../../model/start-faults.ts';
import type { NetworkId, NodeObject } from '../../../model/swarm-model.ts';
import { joinObstacles, writeObstacle } from '../../../model/task-reasons.ts';
import { isTrustedWith } from '../../../model/untrusted.ts';
import { chooseUnits } from './devices.ts';
import { hostPortsOf, type NodeLoad, reservesResources } from './node-load.ts';

export type KnownNodeLoad = NodeLoad & { readonly node: NodeObject };

/** A scheduling requirement. The first one that fails explains why a node is unsuitable. */
export interface Filter {
  readonly fits: (load: KnownNodeLoad) => boolean;
  readonly explain: (nodes: number) => string;
}

export const fitsAll = (filters: readonly Filter[], load: KnownNodeLoad): boolean =>
  filters.every((filter) => filter.fits(load));

/** Returns why no node fits: `scheduling constraints not satisfied on 3 nodes; …`. */
export function explainMisfits(filters: readonly Filter[], loads: Iterable<KnownNodeLoad>): string {
  const failures = new Map<Filter, number>();
  for (const load of loads) {
    const filter = filters.find((each) => !each.fits(load));
    if (filter !== undefined) addCount(failures, filter);
  }
  const sorted = [...failures].sort(([, a], [, b]) => b - a);
  return joinObstacles(sorted.map(([filter, nodes]) => filter.explain(nodes)));
}

export interface FilterScope {
  readonly filter?: Filter | undefined;
  /** Keeps a task off the resources that are held for pinned replicas. */
  readonly sparesHolds?: Filter | undefined;
  readonly shares: readonly Filter[];
  readonly constraints: readonly Constraint[];
  readonly networkDriver: (id: NetworkId) => string | undefined;
  /** Number of ports that every node opens. */
  readonly ingressPorts: () => number;
}

/** Returns only the filters that can reject a node for this task, and so for all tasks of its spec version. */
export function filtersOf(task: TaskObject, scope: FilterScope): readonly Filter[] {
  const { constraints, networkDriver } = scope;
  const filters: Filter[] = [READY, HAS_NO_FAULT, HAS_ROOM];
  const { resources, placement } = task.spec;
  const { nanoCpus = 0, memoryBytes = 0, generic = [] } = resources?.reservations ?? {};
  if (reservesResources(task.spec))
    filters.push({
      fits: (load) =>
        load.nanoCpus + nanoCpus <= load.node.description.nanoCpus &&
        load.memoryBytes + memoryBytes <= load.node.description.memoryBytes &&
        load.choose(generic) !== undefined,
      explain: writeObstacle('resources'),
    });
  const runtime = runtimeOfImage(task.spec.container.image);
  filters.push({
    fits: ({ node }) => canStartTasks(node, runtime),
    explain: writeObstacle(runtime === 'host' ? 'noHostRuntime' : 'noEngine'),
  });
  const plugins = pluginsOf(task, networkDriver);
  if (plugins.length > 0)
    filters.push({
      fits: ({ node }) => plugins.every((plugin) => hasPlugin(node, plugin)),
      explain: writeObstacle('plugin'),
    });
  if (constraints.length > 0)
    filters.push({
      fits: ({ node }) => constraints.every((constraint) => satisfies(node, constraint)),
      explain: writeObstacle('constraints'),
    });
  filters.push({
    fits: ({ node }) => isTrustedWith(node, task.spec, task.serviceLabels),
    explain: writeObstacle('untrusted'),
  });
  filters.push(...scope.shares);
  const devices = readDevices(task.spec);
  for (const name of devices.names)
    filters.push({
      fits: ({ node }) => hasDevice(node, name),
      explain: writeObstacle('device', { name }),
    });
  if (devices.reserved !== undefined)
    filters.push({
      fits: (load) => chooseUnits(load, task.spec) !== undefined,
      explain: writeObstacle('units', { name: devices.reserved.kind }),
    });
  const { platforms = [], maxReplicas = 0 } = placement ?? {};
  if (platforms.length > 0)
    filters.push({
      fits: ({ node: { description } }) =>
        platforms.some(
          ({ os = '', architecture = '' }) =>
            (os === '' || os === description.os) &&
            (architecture === '' || architectures(description.architecture).includes(architecture)),
        ),
      explain: writeObstacle('platform'),
    });
  const ports = hostPortsOf(task);
  if (ports.length > 0) {
    const othersMax = PUBLISHED_PORTS_MAX - scope.ingressPorts() - ports.length;
    filters.push(
      {
        fits: ({ hostPorts }) => !ports.some((port) => hostPorts.has(port)),
        explain: writeObstacle('hostPort'),
      },
      {
        fits: ({ hostPorts }) => usesHostNetwork(task.spec) || hostPorts.size <= othersMax,
        explain: writeObstacle('portLimit', { count: PUBLISHED_PORTS_MAX }),
      },
    );
  }
  if (maxReplicas > 0)
    filters.push({
      fits: (load) => load.activeOf(task.serviceId) < maxReplicas,
      explain: writeObstacle('maxReplicas'),
    });
  if (scope.sparesHolds && (nanoCpus > 0 || memoryBytes > 0)) filters.push(scope.sparesHolds);
  if (scope.filter !== undefined) filters.push(scope.filter);
  return filters;
}

/** An outdated node gets no assignments, also in the moments before its row says that it is down. */
export const isConnected = ({ state, description }: NodeObject): boolean =>
  state === 'ready' && generationOf(description) !== 'outdated';

export const READY: Filter = {
  fits: ({ node }) => isConnected(node) && node.spec.availability === 'active',
  explain: writeObstacle('unavailable'),
};

/** The fault of a single runtime is explained as the lack of that runtime. */
const HAS_NO_FAULT: Filter = {
  fits: ({ node }) => findStartFault(node) === undefined,
  explain: writeObstacle('startFault'),
};

const HAS_ROOM: Filter = {
  fits: ({ activeTasks }) => activeTasks < NODE_TASKS_MAX,
  explain: writeObstacle('full', { count: NODE_TASKS_MAX }),
};

interface Plugin {
  readonly type: 'Volume' | 'Network' | 'Log';
  readonly name: string;
}

function pluginsOf(
  { spec }: TaskObject,
  networkDriver: FilterScope['networkDriver'],
): readonly Plugin[] {
  const plugins: Plugin[] = [];
  for (const mount of spec.container.mounts ?? []) {
    const name = volumeDriver(mount);
    if (name !== undefined) plugins.push({ type: 'Volume', name });
  }
  for (const { target } of spec.networks ?? []) {
    const name = networkDriver(target);
    if (name !== undefined && name !== '') plugins.push({ type: 'Network', name });
  }
  const log = spec.logDriver?.name ?? '';
  if (log !== '' && log !== 'none') plugins.push({ type: 'Log', name: log });
  return plugins;
}

function volumeDriver({ type, volume }: Mount): string | undefined {
  const name = volume?.driver?.name ?? '';
  return type === 'volume' && name !== '' && name !== 'local' ? name : undefined;
}

/** Nodes that report no plugins of a type are assumed to have them, except volume plugins. */
function hasPlugin({ description }: NodeObject, { type, name }: Plugin): boolean {
  const known = description.plugins.filter((plugin) => plugin.type === type);
  if (known.length === 0) return type !== 'Volume';
  return known.some((plugin) => plugin.name === name || plugin.name === `${name}:latest`);
}
