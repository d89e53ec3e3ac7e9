/** Chooses the backup, the node and the mounts of a restore. Nothing is changed here. */

import { randomBytes } from 'node:crypto';
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import type { Manager } from '../../../../control/index.ts';
import { hasRuntime } from '../../../../model/host-image.ts';
import { readLabel } from '../../../../model/labels.ts';
import {
  chooseVolumeRuntime,
  findPin,
  listData,
  withImageVolumes,
} from '../../../../model/pins.ts';
import type { NodeObject } from '../../../../model/swarm-model.ts';
import { isPlacedOn, isUntrusted } from '../../../../model/untrusted.ts';
import type { Backup } from '../../core/catalog.ts';
import { describeGlobalReplica, isSavedPerNode } from '../../core/global-replicas.ts';
import { listEngineMounts } from '../../core/shared-replicas.ts';
import { requireBackups } from '../../node/state.ts';
import { deriveNodeAccess } from '../../restic/keys.ts';
import { Repository } from '../../restic/repository.ts';
import { chooseLatest, requireFilled, warnOfDoubts } from '../core/latest-backup.ts';
import { listBindings, matchSources } from '../core/match-sources.ts';
import { isKnownMount, selectSources } from '../core/omissions.ts';
import { listSharing, nameItem, type ServicePin, splitItem } from '../core/pin-changes.ts';
import type { RestoreJob, RestoreRequest, RestoreSource } from '../wire/requests.ts';
import { findUnpinnable, requireUnused } from './shared.ts';
import { findService } from './tasks.ts';

export const listPins = (manager: Manager): ServicePin[] =>
  manager.pins().flatMap(({ service, pins }) => pins.map((pin) => ({ ...pin, service })));

/** It need not have run yet. `templates` are the unexpanded names of its data that depend on the node. */
function findGlobalReplica(manager: Manager, item: string) {
  const { name, suffix } = splitItem(item);
  const service = findService(manager, name);
  if (service === undefined || !isSavedPerNode(service)) return undefined;
  const replica = describeGlobalReplica(manager, service, suffix);
  return (
    replica && {
      pin: { ...replica.pin, service: name },
      service: { ...service, spec: replica.spec },
      templates: listData(service.spec, 0).filter((one) => !replica.pin.data.includes(one)),
    }
  );
}

/** The replica of a global service has slot 0. It has no stored pin, so it is not in its own group. */
export function findGroup(manager: Manager, item: string) {
  const pins = listPins(manager);
  const pin = pins.find((one) => nameItem(one) === item) ?? findGlobalReplica(manager, item)?.pin;
  if (pin !== undefined)
    return { pin, group: listSharing(pins, pin).filter(({ slot }) => slot > 0) };
  const shared = findUnpinnable(manager, item);
  if (shared !== undefined) return { pin: shared, group: [] };
  throw new Error(`${item} is not pinned to a node: see 'shoal volume ls'`);
}

export async function openRepository(agent: AgentParts, signal: AbortSignal) {
  const { settings, repositoryId } = requireBackups(agent.node.manager);
  const access = await deriveNodeAccess(settings.access, repositoryId);
  return { access, repository: new Repository(agent, access, signal) };
}

export function chooseDefault(manager: Manager, backups: readonly Backup[], item: string): Backup {
  const backup = chooseLatest(
    backups.filter(({ swarm }) => swarm === manager.cluster().id),
    item,
    manager.group.member.era,
    requireBackups(manager).items.find((one) => one.item === item),
  );
  if (backup !== undefined) return backup;
  throw new Error(
    `${item} has no backup: if it had another name, pass --backup with one from 'shoal backup ls --all'`,
  );
}

/** For a member of a group (`isMember`), `exclude` may also name the mounts of other members. */
export async function planRestore(
  agent: AgentParts,
  request: RestoreRequest & { readonly isMember?: boolean },
  signal: AbortSignal,
) {
  const { manager } = agent.node;
  const { item, isDrill = false } = request;
  const { access, repository } = await openRepository(agent, signal);
  const backups = await repository.list();
  const backup = request.backup
    ? backups.find((one) => one.id === request.backup)
    : chooseDefault(manager, backups, item);
  if (backup === undefined)
    throw new Error(`${item} has no backup ${request.backup}: see 'shoal backup ls --all'`);
  const { replica, changes, isServer, filled = [] } = await repository.readManifest(backup);
  if (replica === undefined)
    throw new Error(
      `backup ${backup.id} has the item ${backup.item}, not the data of a service: see 'shoal backup ls --all'`,
    );
  const { pin } = findGroup(manager, item);
  const global = findGlobalReplica(manager, item);
  const stored = findService(manager, pin.service);
  const own = findPin(manager.pinsOf(pin.service), pin.slot) ?? {};
  const service =
    global?.service ?? (stored && { ...stored, spec: withImageVolumes(stored.spec, own) });
  // If every mount was copied too, the files are complete, and loading the dump would duplicate their data.
  const needsDump = (sources: readonly RestoreSource[]) =>
    backup.method === 'dump' && sources.some(({ isCopied }) => !isCopied);
  const saved = { item: backup.item, isDump: needsDump(replica.sources), sources: replica.sources };
  const remote = service ? listEngineMounts(manager, service, pin.slot) : [];
  const matched = matchSources(saved, pin, service?.spec, request.exclude, remote);
  const excluded = (request.exclude ?? []).filter(
    (name) => !request.isMember || isKnownMount(name, replica.sources, matched),
  );
  const { sources, excludedMounts, optional, omitted } = selectSources(
    replica.sources,
    matched,
    excluded,
    service && readLabel('shoal.backup.exclude', service.spec.labels),
  );
  if (!isDrill && (request.isDefault || request.backup === undefined))
    requireFilled(backup, sources, filled);
  const mounted = sources.flatMap(({ source, needsMount }) => (needsMount ? source : []));
  if (!isDrill) requireUnused(manager, mounted);
  // After a crash, a node would undo a group's switch without the mount.
  if (request.isMember && mounted.length > 0)
    throw new Error(
      `${item} has the shared volume ${mounted[0]}, so it cannot switch with other replicas: restore it alone, with 'shoal backup restore ${item}'`,
    );
  const isDump = needsDump(sources);
  const command = service && readLabel('shoal.backup.restore', service.spec.labels);
  if (isDump && command === undefined)
    throw new Error(
      `backup ${backup.id} is a dump: deploy ${pin.service} with the label shoal.backup.restore${service ? '' : `, or restore another service with --backup ${backup.id}`}`,
    );
  if (matched.length > 0 && sources.length === 0)
    throw new Error(`--exclude leaves nothing of backup ${backup.id} to restore: exclude less`);
  if (sources.length === 0)
    throw new Error(
      `${item} has none of the mounts in backup ${backup.id}: deploy it with them, or extract the backup with restic`,
    );
  const job: RestoreJob = {
    item,
    isDrill,
    isDump,
    access,
    sources,
    isPartial: omitted.length > 0,
    excludedMounts,
    bindings: service && listBindings(service.spec, pin.slot, sources),
    templates: global?.templates,
    attempt: randomBytes(4).toString('hex'),
    dataSnapshot: backup.dataSnapshot,
    filesSnapshot: backup.filesSnapshot,
    bytes: backup.bytes,
    runtime: service ? chooseVolumeRuntime(service.spec) : replica.runtime,
  };
  return {
    backup,
    changes,
    warnings: warnOfDoubts(backups, backup, manager.group.member.era),
    omitted,
    excluded,
    /** The sources that had files at the backup, and that the user expects back. */
    expected: sources.flatMap(({ name, source }) =>
      filled.some((one) => one.name === name && !one.backup) && !optional.includes(name)
        ? source
        : [],
    ),
    job,
    slot: pin.slot,
    dump: isDump && service && command ? { service, command, isServer } : undefined,
  };
}

export function chooseNode(
  manager: Manager,
  job: RestoreJob,
  { nodeId: wanted, successorId }: RestoreRequest,
  pins: readonly ServicePin[] = listPins(manager),
): NodeObject {
  const { pin, group } = findGroup(manager, job.item);
  const listPinsOn = ({ id }: NodeObject) => pins.filter(({ nodeId }) => nodeId === id);
  const home = manager.node(pin.nodeId);
  const isHomeLost = (home?.state ?? 'down') === 'down';
  const spec = findService(manager, pin.service)?.spec;
  const data = group.flatMap((one) => one.data);
  const running = group.find(({ service, slot }) =>
    manager
      .tasksOfService(findService(manager, service)?.id ?? '')
      .some((task) => task.slot === slot && task.status.state === 'running'),
  );
  // The switch replaces the tasks, and only an active node gets new ones.
  const needsTask = [pin, ...group].some(({ service, slot }) => {
    const mode = findService(manager, service)?.spec.mode;
    const isWanted = mode?.kind === 'replicated' ? slot <= mode.replicas : mode?.kind === 'global';
    return !job.isDrill && isWanted;
  });
  const findObstacle = (node: NodeObject) => {
    const isHome = node.id === pin.nodeId;
    if (node.state !== 'ready') return 'is not ready';
    if (!hasRuntime(node, job.runtime)) return `lacks the ${job.runtime} runtime`;
    const { availability } = node.spec;
    if (availability !== 'active' && (needsTask || job.isDump || !isHome))
      return `is ${availability === 'drain' ? 'drained' : 'paused'}, and needs 'shoal node update --availability active ${node.description.hostname}'`;
    if (isUntrusted(node) && !(spec && isPlacedOn(node, spec.task)))
      return 'is untrusted, and no constraint places the service on it';
    if (isHome || job.isDrill) return undefined;
    if (pin.slot === 0) return 'cannot take over a replica of a global service';
    if (spec && !manager.isAllowed(node.id, spec.task))
      return "does not satisfy the service's constraints";
    if (running && !isHomeLost) return `cannot take over until you stop ${nameItem(running)}`;
    const owner = listPinsOn(node).find((other) => other.data.some((name) => data.includes(name)));
    return owner && `has data of the same name for ${nameItem(owner)}`;
  };
  const only = wanted ?? (isHomeLost ? undefined : pin.nodeId);
  const candidates = [...manager.group.replica.state.rows('node')]
    .filter(({ id }) => id === (only ?? id))
    .sort((a, b) => listPinsOn(a).length - listPinsOn(b).length);
  const suitable = candidates.filter((one) => findObstacle(one) === undefined);
  const node = suitable.find(({ id }) => id === successorId) ?? suitable[0];
  if (node !== undefined) return node;
  const reasons = candidates
    .slice(0, 5)
    .map((one) => `${one.description.hostname} ${findObstacle(one)}`);
  throw new Error(
    `${job.item} cannot be restored (${reasons.join('; ') || 'no such node'}): correct that, or choose a node with 'shoal backup restore --node'`,
  );
}
