/**
 * Accounts for all data of the swarm's services. It starts from their mounts, and looks for each in the last good
 * backups, so a mount that no plan covers is listed too.
 */

import { compareText, groupBy } from '../../../base/collections.ts';
import { cleanPath, parentOf } from '../../../base/paths.ts';
import type { ItemState } from '../../../model/backup/state.ts';
import { findBoundDirectory } from '../../../model/bound-volumes.ts';
import { readLabel } from '../../../model/labels.ts';
import { holdsData, isDisposable } from '../../../model/lasting-data.ts';
import {
  chooseVolumeRuntime,
  findHolders,
  isEverywhere,
  isPinned,
  listFollowed,
  listWrites,
  type Pin,
  type ServicePins,
  selectsTarget,
  withImageVolumes,
} from '../../../model/pins.ts';
import {
  isTerminal,
  type Mount,
  type ServiceObject,
  type ServiceSpec,
  type TaskObject,
} from '../../../model/service-model.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { awaitsSwitch } from '../../../model/task-predicates.ts';
import { expandForReplica } from '../../../model/templates.ts';
import { isSavedPerNode, listGlobalReplicas } from './global-replicas.ts';
import { keyOf, type PinnedState, type ReplicaPlan } from './replicas.ts';
import { listShared } from './shared-replicas.ts';

export interface MountStatus {
  readonly service: string;
  /** May be unknown for a removed service. */
  readonly target?: string | undefined;
  /** A volume's name, or the path of a bind mount. An anonymous volume has none. */
  readonly source?: string | undefined;
  /**
   * `saved` and `dump` describe the last good backups. `pending` is in the plan, but in no good backup yet. If the
   * replicas differ, this is the state of the worst one.
   */
  readonly state: 'saved' | 'dump' | 'pending' | 'excluded' | 'unsaved';
  /** The items that save it, or will. */
  readonly items: readonly string[];
  /** For `dump`: the files and directories of the source that are saved beside it. */
  readonly paths?: readonly string[];
  /** For `excluded`: the label that says so. */
  readonly label?: string;
  /** For `unsaved`: the step that includes it. */
  readonly remedy?: string;
  /** For `unsaved`: it fails no backup, because it is anonymous, or its service has never started or was removed. */
  readonly isExempt?: true;
}

type Verdict = Pick<MountStatus, 'state' | 'items' | 'paths' | 'label' | 'remedy' | 'isExempt'>;
type Replica = Pick<Pin, 'slot' | 'nodeId' | 'imageVolumes'>;
/** `spec` has the replica's mounts, with the sources that they have on that node. */
type Place = Replica & { readonly spec: ServiceSpec };

/** What one item does with one volume or bind mount. */
interface Cover {
  readonly key: string;
  readonly item: string;
  readonly state: (typeof BEST_FIRST)[number];
  readonly paths?: readonly string[];
}

const BEST_FIRST = ['saved', 'dump', 'pending'] as const;
/** Takes the place of a node's id in the key of shared data. */
const ANY_NODE = '*';
const ON_SERVER = 'back it up on its storage server';

const unsaved = (remedy: string): Verdict => ({ state: 'unsaved', items: [], remedy });
const exempt = (remedy: string): Verdict => ({ ...unsaved(remedy), isExempt: true });
const excludedBy = (label: string): Verdict => ({ state: 'excluded', items: [], label });
/** It is no lasting data, but is listed, because its user may take it for that. */
const isAnonymous = (mount: Mount) =>
  mount.type === 'volume' && !mount.source && holdsData({ ...mount, source: 'any' });
const isListed = (mount: Mount) => holdsData(mount) || isAnonymous(mount);
const rank = ({ state }: Cover) => BEST_FIRST.indexOf(state);

function listCovers(plans: readonly ReplicaPlan[], items: readonly ItemState[]): Cover[] {
  const successes = new Map(items.map(({ item, success }) => [item, success]));
  return plans.flatMap(({ item, nodeId, replica, isShared }) => {
    const success = successes.get(item);
    return replica.sources.map(({ name, source, isCopied, needsMount }): Cover => {
      const key = keyOf(isShared || needsMount ? ANY_NODE : nodeId, replica.runtime, source);
      if (!success?.sources?.includes(source)) return { key, item, state: 'pending' };
      // The labels may have changed since the backup, so they count only if the node has sent no report.
      const copied = success.dump?.copied ?? (isCopied ? [name] : []);
      if (success.method !== 'dump' || copied.includes(name)) return { key, item, state: 'saved' };
      const paths = copied.flatMap((path) =>
        path.startsWith(`${name}/`) ? path.slice(name.length + 1) : [],
      );
      return { key, item, state: 'dump', paths };
    });
  });
}

/** A bind mount is also saved with any directory that contains it. */
function listContaining(source: string): string[] {
  if (!source.startsWith('/')) return [source];
  const paths = [];
  for (let path = cleanPath(source); path !== '/'; path = parentOf(path)) paths.push(path);
  return paths;
}

/** Returns whether the nodes have found no directory on a persistent filesystem at a bind mount's path. */
function isTransientBind({ source, target }: Mount, tasks: readonly TaskObject[]): boolean {
  const reports = tasks
    .filter(({ spec }) =>
      spec.container.mounts?.some((one) => one.source === source && one.target === target),
    )
    .flatMap(({ status }) => status.data?.binds ?? []);
  return reports.length > 0 && reports.every(({ transient }) => transient.includes(target));
}

/** Returns the remedy for a mount whose files a backup cannot read. */
function findObstacle(
  spec: ServiceSpec,
  { source = '', volume }: Mount,
  expanded: readonly string[],
): string | undefined {
  const { name, options = {} } = volume?.driver ?? {};
  if (isEverywhere(source, name, options['type'])) return ON_SERVER;
  if (readLabel('shoal.backup.dump', spec.labels) !== undefined) return undefined;
  if (expanded.some((one) => one.includes('{{')))
    return 'use a source that does not depend on the node or the task';
  if (Object.keys(options).length > 0 && !findBoundDirectory(volume?.driver))
    return 'use a bind mount instead of a volume with mount options, or add the label shoal.backup.dump';
  return undefined;
}

class Inventory {
  readonly #state: PinnedState;
  readonly #pins: ReadonlyMap<string, ServicePins>;
  readonly #covers: ReadonlyMap<string, readonly Cover[]>;
  /** The services that have data, and where their replicas are. */
  readonly #places: ReadonlyMap<ServiceObject, readonly Place[]>;
  readonly #writers: ReadonlyMap<string, readonly { readonly name: string }[]>;

  constructor(state: PinnedState, plans: readonly ReplicaPlan[], items: readonly ItemState[]) {
    this.#state = state;
    this.#pins = new Map(state.pins().map((row) => [row.service, row]));
    this.#covers = groupBy(listCovers(plans, items), ({ key }) => key);
    const services = state
      .services()
      .filter(
        ({ spec }) => spec.task.container.mounts?.some(isListed) || this.#pins.has(spec.name),
      );
    this.#places = new Map(services.map((one) => [one, this.#findPlaces(one, items)]));
    const writes = [...this.#places.values()].flatMap((places) =>
      places.flatMap(({ slot, nodeId, spec }) =>
        listWrites(spec, slot).map((source) => ({
          key: keyOf(nodeId, chooseVolumeRuntime(spec), source),
          name: spec.name,
        })),
      ),
    );
    this.#writers = groupBy(writes, ({ key }) => key);
  }

  list(): MountStatus[] {
    const existing = new Set(this.#state.services().map(({ spec }) => spec.name));
    return [
      ...[...this.#places].flatMap(([service, places]) => this.#listOfService(service, places)),
      ...this.#pins
        .values()
        .filter(({ service }) => !existing.has(service))
        .toArray()
        .flatMap((row) => this.#listOfRemoved(row)),
    ].sort((a, b) => compareText(a.service, b.service));
  }

  #findPlaces(service: ServiceObject, items: readonly ItemState[]): Place[] {
    const state = this.#state;
    if (isSavedPerNode(service))
      return listGlobalReplicas(state, service, items).map(({ pin, spec }) => ({ ...pin, spec }));
    return this.#findReplicas(service).map((replica) => ({
      ...replica,
      spec: withImageVolumes(service.spec, replica),
    }));
  }

  #findReplicas(service: ServiceObject): readonly Replica[] {
    const { id, spec } = service;
    const row = this.#pins.get(spec.name);
    if (row !== undefined && isPinned(service, row)) return row.pins;
    const tasks = this.#state.tasksOfService(id);
    const wanted = tasks.filter((task) => !isTerminal(task.desiredState) && !awaitsSwitch(task));
    const places = (wanted.length > 0 ? wanted : tasks).flatMap(({ slot, nodeId }) =>
      nodeId === undefined ? [] : { slot, nodeId },
    );
    if (places.length > 0) return places;
    // A job that has not run yet will follow the pins of its volumes.
    return listFollowed(spec, 1)
      .flatMap((volume) =>
        [...this.#pins.values()].flatMap(({ pins }) => findHolders(pins, volume)),
      )
      .map(({ slot, nodeId }) => ({ slot, nodeId }));
  }

  #listOfService(service: ServiceObject, places: readonly Place[]): MountStatus[] {
    const { spec } = service;
    const all = [...places, service].flatMap((one) => one.spec.task.container.mounts ?? []);
    const mounts = new Map(all.filter(isListed).map((mount) => [mount.target, mount]));
    return [...mounts.values()].flatMap((mount) => {
      const verdict = this.#check(service, mount, places);
      const { target, source } = mount;
      return verdict ? { service: spec.name, target, source: source || undefined, ...verdict } : [];
    });
  }

  /** Returns `undefined` for a mount that is not saved, and has no lasting data either. */
  #check(service: ServiceObject, mount: Mount, places: readonly Place[]): Verdict | undefined {
    const { spec } = service;
    const runtime = chooseVolumeRuntime(spec);
    const sources = places.flatMap(({ slot, nodeId, spec: own }) => {
      const { source } =
        own.task.container.mounts?.find((one) => one.target === mount.target) ?? {};
      return source ? { nodeId, source: expandForReplica(source, spec, slot) } : [];
    });
    const shared = listShared(this.#state, service, 1).find(
      ({ target }) => target === mount.target,
    );
    if (shared && sources.length === 0)
      sources.push({ nodeId: ANY_NODE as NodeId, source: shared.source });
    const keys = sources.map(({ nodeId, source }) =>
      (shared ? [nodeId, ANY_NODE] : [nodeId]).flatMap((place) =>
        listContaining(source).map((one) => keyOf(place, runtime, one)),
      ),
    );
    const covered = this.#findCovered(keys);
    const expanded = sources.map(({ source }) => source);
    const obstacle = shared?.isReadable ? undefined : findObstacle(spec, mount, expanded);
    if (covered !== undefined && obstacle === undefined) return covered;
    if (selectsTarget(readLabel('shoal.backup.exclude', spec.labels) ?? [], mount.target))
      return excludedBy('shoal.backup.exclude');
    if (isDisposable(spec.labels)) return excludedBy('shoal.volumes=free');
    if (isAnonymous(mount))
      return exempt('mount a named volume there, because each task gets a new anonymous one');
    if (!service.lastingData && !isPinned(service, this.#pins.get(spec.name))) return undefined;
    if (isTransientBind(mount, this.#state.tasksOfService(service.id))) return undefined;
    if (obstacle !== undefined) return unsaved(obstacle);
    return shared ? unsaved(ON_SERVER) : this.#explainGap(service, keys.flat());
  }

  /** @param places For each replica, the keys under which its data may be saved. */
  #findCovered(places: readonly (readonly string[])[]): Verdict | undefined {
    const best: Cover[] = [];
    for (const keys of places) {
      const covers = keys.flatMap((key) => this.#covers.get(key) ?? []);
      const [first] = covers.sort((a, b) => rank(a) - rank(b));
      if (first === undefined) return undefined;
      best.push(first);
    }
    const [worst] = best.toSorted((a, b) => rank(b) - rank(a));
    const items = best.filter(({ state }) => state === worst?.state).map(({ item }) => item);
    if (worst === undefined) return undefined;
    const { state, paths = [] } = worst;
    const common = paths.filter((path) => best.every((one) => one.paths?.includes(path) ?? true));
    return { state, items: [...new Set(items)], ...(common.length > 0 && { paths: common }) };
  }

  #explainGap({ spec: { name, mode } }: ServiceObject, keys: readonly string[]): Verdict {
    if (mode.kind.startsWith('global') && keys.length === 0)
      return exempt('start the service: it has not run on any node');
    if (!mode.kind.startsWith('global') && !this.#pins.has(name))
      return exempt(
        `start the service, or name the node of its data with 'shoal volume pin ${name}.1 NODE'`,
      );
    const others = new Set(
      keys.flatMap((key) => this.#writers.get(key) ?? []).map((one) => one.name),
    );
    others.delete(name);
    // A job's data is saved with the service that owns it.
    return mode.kind.endsWith('job') && others.size > 0
      ? unsaved(`remove it from the label shoal.backup.exclude of ${[...others].sort().join(', ')}`)
      : unsaved('complete the update that mounts it: backups still save the previous volume');
  }

  #listOfRemoved({ service, pins }: ServicePins): MountStatus[] {
    const held = pins.flatMap(({ nodeId, data, claims = [] }) =>
      data.map((source) => ({
        source,
        target: claims.find(({ name }) => name === source)?.target,
        key: keyOf(nodeId, claims[0]?.runtime ?? 'engine', source),
      })),
    );
    // Data with a new owner is listed for that service.
    const abandoned = held.filter(({ key }) => !this.#writers.has(key));
    return [...groupBy(abandoned, ({ source }) => source)].map(([source, copies]) => ({
      service,
      target: copies[0]?.target,
      source,
      ...(this.#findCovered(copies.map(({ key }) => [key])) ??
        exempt(
          `deploy the removed service again, or give up its pin with 'shoal volume release ${service}'`,
        )),
    }));
  }
}

/** Returns the lasting data that no backup will save, and that the user has not excluded. */
export const listUnsaved = (mounts: readonly MountStatus[]): MountStatus[] =>
  mounts.filter(({ state, isExempt }) => state === 'unsaved' && !isExempt);

/** Lists the mounts with lasting data and the anonymous volumes, sorted by service. */
export const listMounts = (
  state: PinnedState,
  plans: readonly ReplicaPlan[],
  items: readonly ItemState[],
) => new Inventory(state, plans, items).list();
