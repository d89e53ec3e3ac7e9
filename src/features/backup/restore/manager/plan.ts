/** Chooses the backup, the node and the mounts of a restore. Nothing is changed here. */
import { randomBytes } from 'node:crypto';
import type { AgentParts } from '../../../../agent/swarm/node-feature.js';
import type { Manager } from '../../../../control/index.js';
import { BACKUP_LEVEL } from '../../../../model/backup/state.js';
import { levelOf } from '../../../../model/feature-level.js';
import { hasRuntime } from '../../../../model/host-image.js';
import { readLabel } from '../../../../model/labels.js';
import { chooseVolumeRuntime, isVolumeName, listDataMounts } from '../../../../model/pins.js';
import type { ServiceSpec } from '../../../../model/service-model.js';
import type { NodeObject } from '../../../../model/swarm-model.js';
import { requireBackups } from '../../node/state.js';
import { deriveNodeAccess } from '../../restic/keys.js';
import { Repository } from '../../restic/repository.js';
import { chooseLatest } from '../core/latest-backup.js';
import { listSharing, nameItem, type ServicePin } from '../core/pin-changes.js';
import { isBind } from '../core/staging.js';
import type { RestoreJob, RestoreRequest, RestoreSource } from '../wire/requests.js';
import { findService } from './tasks.js';

export const listPins = (manager: Manager): ServicePin[] =>
  manager.pins().flatMap(({ service, pins }) => pins.map((pin) => ({ ...pin, service })));

export function findGroup(manager: Manager, item: string) {
  const pins = listPins(manager);
  const pin = pins.find((one) => nameItem(one) === item);
  if (pin === undefined) throw new Error(`${item} is not pinned to a node: see 'shoal volume ls'`);
  return { pin, group: listSharing(pins, pin) };
}

export async function planRestore(agent: AgentParts, request: RestoreRequest, signal: AbortSignal) {
  const { manager } = agent.node;
  const { item, isDrill = false } = request;
  const { settings, repositoryId, items } = requireBackups(manager);
  const access = await deriveNodeAccess(settings.access, repositoryId);
  const repository = new Repository(agent, access, signal);
  const backups = await repository.list();
  const backup = request.backup
    ? backups.find((one) => one.item === item && one.id === request.backup)
    : chooseLatest(
        backups.filter(({ swarm }) => swarm === manager.cluster().id),
        item,
        manager.group.member.era,
        items.find((one) => one.item === item),
      );
  const replica = backup && (await repository.readManifest(backup)).replica;
  if (backup === undefined || replica === undefined)
    throw new Error(
      `${item} has no backup${request.backup ? ` ${request.backup}` : ''}: see 'shoal backup ls --all'`,
    );
  const { pin } = findGroup(manager, item);
  const service = findService(manager, pin.service);
  // If every mount was copied too, the files are complete, and loading the dump would duplicate their data.
  const isDump = backup.method === 'dump' && replica.sources.some(({ isCopied }) => !isCopied);
  const command = service && readLabel('shoal.backup.restore', service.spec.labels);
  if (isDump && command === undefined)
    throw new Error(
      `backup ${backup.id} is a dump: deploy ${pin.service} with the label shoal.backup.restore`,
    );
  const sources = matchSources(replica.sources, pin, service?.spec, isDump);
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
    attempt: randomBytes(4).toString('hex'),
    dataSnapshot: backup.dataSnapshot,
    bytes: backup.bytes,
    runtime: service ? chooseVolumeRuntime(service.spec) : replica.runtime,
  };
  const node = chooseNode(manager, job, request);
  return {
    backup,
    job,
    node,
    slot: pin.slot,
    dump: isDump && service && command ? { service, command } : undefined,
  };
}

/** The current spec says where data goes, never the repository. A renamed volume is found by its mount target. */
function matchSources(
  saved: readonly RestoreSource[],
  pin: ServicePin,
  spec: ServiceSpec | undefined,
  isDump: boolean,
): RestoreSource[] {
  if (spec === undefined) return saved.filter(({ source }) => pin.data.includes(source));
  const mounts = listDataMounts(spec, pin.slot).filter(
    ({ readOnly, source }) =>
      !(isDump && readOnly) || saved.some((one) => one.isCopied && one.source === source),
  );
  const renamed = mounts.filter(({ source }) => !saved.some((one) => one.source === source));
  return saved.flatMap((one) => {
    const mount =
      mounts.find(({ source }) => source === one.source) ??
      renamed.find(({ target }) => target === one.target);
    if (mount === undefined) return [];
    const { source, volume } = mount;
    // With its driver's options, a staged volume would be a second mount of the live data.
    if (
      Object.keys(volume?.driver?.options ?? {}).length > 0 ||
      source.includes('{{') ||
      !(isBind(source) || isVolumeName(source))
    )
      throw new Error(
        `${source} has mount options, or a name that depends on the node: extract the backup with restic`,
      );
    return { ...one, source };
  });
}

export function chooseNode(
  manager: Manager,
  job: RestoreJob,
  { nodeId: wanted, successorId }: RestoreRequest,
): NodeObject {
  const { pin, group } = findGroup(manager, job.item);
  const pins = listPins(manager);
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
  const needsTask = group.some(({ service, slot }) => {
    const mode = findService(manager, service)?.spec.mode;
    return !job.isDrill && mode?.kind === 'replicated' && slot <= mode.replicas;
  });
  const findObstacle = (node: NodeObject) => {
    const isHome = node.id === pin.nodeId;
    if (node.state !== 'ready') return 'is not ready';
    if (levelOf(node.description) < BACKUP_LEVEL) return 'needs an upgrade';
    if (!hasRuntime(node, job.runtime)) return `lacks the ${job.runtime} runtime`;
    const { availability } = node.spec;
    if (availability !== 'active' && (needsTask || job.isDump || !isHome))
      return `is ${availability === 'drain' ? 'drained' : 'paused'}, and needs 'shoal node update --availability active ${node.description.hostname}'`;
    if (isHome || job.isDrill) return undefined;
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
