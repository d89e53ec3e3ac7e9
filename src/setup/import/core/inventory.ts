import type {
  BlobJson,
  NetworkJson,
  NodeJson,
  ServiceJson,
  ServiceSpecJson,
  TaskJson,
} from '../../../cli/client/docker-json.ts';
import { isFailedState } from '../../../model/task-predicates.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';

/** The objects of a swarm, Docker's or Shoal's. */
export interface Inventory {
  readonly id: string;
  readonly nodes: readonly NodeJson[];
  readonly networks: readonly NetworkJson[];
  readonly configs: readonly BlobJson[];
  readonly secrets: readonly BlobJson[];
  readonly services: readonly ServiceJson[];
  readonly tasks: readonly TaskJson[];
  /** Only a swarm that supports pins has the list. */
  readonly pins?: SwarmVolumes['pins'] | undefined;
}

export interface Swarms {
  /** The inventory of Docker's swarm. */
  readonly source: Inventory;
  readonly target: Inventory;
}

/** A task in one of these states has a process, or may get one at any moment. */
const ACTIVE_STATES = ['assigned', 'accepted', 'preparing', 'ready', 'starting', 'running'];

export const isActiveTask = ({ Status }: TaskJson) => ACTIVE_STATES.includes(Status.State);

export const hasFailed = ({ Status }: TaskJson) => isFailedState(Status.State);

export const isServiceUpdating = ({ UpdateStatus }: ServiceJson) =>
  ['updating', 'rollback_started'].includes(UpdateStatus?.State ?? '');

/** The only node with this host name. A host that joined again has left an entry that is down. */
function nodeNamed({ nodes }: Inventory, hostname: string | undefined): NodeJson | undefined {
  const named = nodes.filter(({ Description }) => Description.Hostname === hostname);
  const candidates =
    named.length > 1 ? named.filter(({ Status }) => Status.State === 'ready') : named;
  return candidates.length === 1 ? candidates[0] : undefined;
}

/** The node here that corresponds to one of Docker's. */
export function counterpart(
  id: string | undefined,
  { source, target }: Swarms,
): NodeJson | undefined {
  const hostname = source.nodes.find(({ ID }) => ID === id)?.Description.Hostname;
  return nodeNamed(source, hostname)?.ID === id ? nodeNamed(target, hostname) : undefined;
}

export function listServiceNetworks({ TaskTemplate, Networks }: ServiceSpecJson) {
  return TaskTemplate.Networks ?? Networks ?? [];
}
