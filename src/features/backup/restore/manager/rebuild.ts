/** The steps of `node add --restore` on the first host. Each can be repeated. */
import { mkdir, readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { AgentParts } from '../../../../agent/swarm/node-feature.ts';
import { errorCode } from '../../../../base/error.ts';
import { formatHostPort } from '../../../../base/host-port.ts';
import { type Manager, parseSnapshotFile } from '../../../../control/index.ts';
import { inspectSnapshot } from '../../../../control/store/index.ts';
import { isTerminal } from '../../../../model/service-model.ts';
import type { Labels } from '../../../../model/swarm-model.ts';
import { loadSys } from '../../../volumes/storage/sys.ts';
import type { Backup } from '../../core/catalog.ts';
import { planReplicas } from '../../core/replicas.ts';
import { withScratch } from '../../node/scratch.ts';
import { holdBackups, requireBackups } from '../../node/state.ts';
import { Repository } from '../../restic/repository.ts';
import { listSharing, nameItem } from '../core/pin-changes.ts';
import { chooseBackups } from '../core/rebuild-plan.ts';
import type { FormerSwarm, LostReplica, RebuildRequest } from '../wire/requests.ts';
import { listPins } from './plan.ts';
import { expectGlobalReplica } from './rebuild-globals.ts';
import { findService } from './tasks.ts';

const HOLD_MS = 3_600_000;
const UPDATE_ATTEMPTS_MAX = 10;

export async function runRebuildStep(
  agent: AgentParts,
  request: RebuildRequest,
  signal: AbortSignal,
): Promise<object> {
  if (request.step === 'activate') {
    const { manager } = agent.node;
    const { labels, globals: former = [] } = request;
    // The labels decide where a global service may run.
    if (former.length > 0) await updatePaused(manager, labels, 'pause');
    const globals = [];
    for (const one of former) globals.push((await expectGlobalReplica(agent, one, signal)) ?? []);
    await updatePaused(manager, labels, 'active');
    return { lost: listLost(manager), globals: globals.flat() };
  }
  const repository = new Repository(agent, request.access, signal);
  const backups = await repository.list();
  const chosen = chooseBackups(backups, request.backup);
  const bytes = await repository.readState(chosen.state);
  const former = describeFormer(chosen, bytes);
  checkTarget(agent, chosen.state, former, backups);
  if (request.step === 'inspect') return former;
  if (agent.node.active === undefined) {
    if (chosen.images) await restoreImages(agent.config.dataDir, repository, chosen.images);
    await agent.node.initFromSnapshot(bytes, request.advertiseAddress);
  }
  const { manager } = agent.node;
  await markRebuilt(manager, former);
  await holdBackups(manager, HOLD_MS);
  for (const { id } of former.nodes) if (manager.node(id)) await manager.removeNode(id, true);
  // The repository may have moved, or got new credentials, since the backup.
  const { settings, repositoryId, era } = requireBackups(manager);
  await repository.admitNodes(repositoryId);
  const configuration = { settings: { ...settings, access: request.access }, repositoryId, era };
  await manager.group.proposeForCaller({ kind: 'backup_configure', configuration });
  return {};
}

/** The former nodes are removed afterwards, so a repeated rebuild does not undo the user's confirmation. */
async function markRebuilt(manager: Manager, { nodes }: FormerSwarm): Promise<void> {
  if (!nodes.some(({ id }) => manager.node(id))) return;
  const { version, spec } = manager.cluster();
  await manager.updateCluster(version, {
    ...spec,
    labels: { ...spec.labels, 'shoal.rebuilt': 'true' },
  });
}

function describeFormer(
  { state: backup, items }: ReturnType<typeof chooseBackups>,
  bytes: Buffer,
): FormerSwarm {
  const { head, data } = parseSnapshotFile(bytes);
  const { state } = inspectSnapshot(data);
  const pinned = new Set(
    [...state.rows('pin')].flatMap(({ pins }) => pins.map(({ nodeId }) => nodeId)),
  );
  return {
    // Unlike the tags, the snapshot is authenticated, so an old state cannot pose as a new one.
    id: head.clusterId,
    atMs: head.createdAtMs,
    backup: backup.id,
    items: Object.fromEntries(Array.from(items, ([item, { id }]) => [item, id])),
    nodes: [...state.rows('node')].map((node) => ({
      id: node.id,
      hostname: node.description.hostname,
      address: node.address,
      endpoints: [
        formatHostPort({ address: node.gossipAddress, port: node.gossipPort }),
        ...(node.manager ? [node.manager.address] : []),
      ],
      labels: node.spec.labels,
      hasData: pinned.has(node.id),
    })),
  };
}

/** The only swarm that may exist here is an earlier attempt's, in which no former node is alive. */
function checkTarget(
  { node, config }: AgentParts,
  backup: Backup,
  former: FormerSwarm,
  all: readonly Backup[],
): void {
  if (node.describe().state === 'inactive') return;
  const { manager } = node;
  const isAlive = former.nodes.some(
    ({ id }) => manager.node(id)?.spec.role === 'manager' || manager.node(id)?.state === 'ready',
  );
  if (manager.cluster().id === backup.swarm && manager.group.member.era > backup.era && !isAlive)
    return;
  // An unfinished rebuild starts its own backups when the hold expires.
  const original = all.find(
    ({ method, swarm, era }) =>
      method === 'state' && swarm === manager.cluster().id && era < backup.era,
  );
  const hint = original ? `; to continue an interrupted rebuild, add --backup ${original.id}` : '';
  throw new Error(
    `${config.hostname} is in a running swarm: name empty hosts, or restore single services with 'shoal backup restore'${hint}`,
  );
}

async function restoreImages(
  dataDir: string,
  repository: Repository,
  backup: Backup,
): Promise<void> {
  const store = join(dataDir, 'images');
  await mkdir(store, { recursive: true, mode: 0o700 });
  await withScratch(dataDir, 'disk', async (directory) => {
    await repository.extract(backup, directory);
    const entries = await readdir(directory, { withFileTypes: true });
    for (const { name } of entries.filter((entry) => entry.isFile()))
      if (/^[\da-f]{64}$/.test(name)) await rename(join(directory, name), join(store, name));
  });
  await (await loadSys()).syncFileSystem(store);
}

/** The new nodes were paused until now. One transaction opens them all, so that tasks spread and obey the labels. */
async function updatePaused(
  manager: Manager,
  labels: Readonly<Record<string, Labels>>,
  availability: 'pause' | 'active',
  attempt = 1,
): Promise<void> {
  const commands = manager
    .nodes()
    .filter(({ id, spec }) => id in labels && spec.availability === 'pause')
    .map(({ id, version, spec }) => ({
      kind: 'node_update' as const,
      nodeId: id,
      version,
      spec: { ...spec, availability, labels: { ...labels[id], ...spec.labels } },
    }));
  if (commands.length === 0) return;
  await manager.group.proposeForCaller({ kind: 'transaction', commands }).catch((error) => {
    // A node that has just joined changes its own record, which can outdate the transaction.
    if (errorCode(error) !== 'SWARM_OUT_OF_SEQUENCE' || attempt >= UPDATE_ATTEMPTS_MAX) throw error;
    return updatePaused(manager, labels, availability, attempt + 1);
  });
}

/** Lists the replicas that still lack their data. One that has it is never restored again, because it may have new writes. */
function listLost(manager: Manager): LostReplica[] {
  const plans = new Map(
    planReplicas(manager, requireBackups(manager).items).map((one) => [one.item, one]),
  );
  const pins = listPins(manager);
  const listed = new Set<string>();
  return pins.flatMap((pin) => {
    const { service, slot, nodeId } = pin;
    // A pin also moves when a replica that shares one of its volumes is restored.
    const isWaiting = manager
      .tasksOfService(findService(manager, service)?.id ?? '')
      .some(
        (task) =>
          task.slot === slot &&
          !isTerminal(task.status.state) &&
          task.status.data?.wait?.reason === 'missing',
      );
    if (manager.node(nodeId) !== undefined && !isWaiting) return [];
    const isCovered = listSharing(pins, pin).some((one) => plans.has(nameItem(one)));
    const { sources = [], runtime } = plans.get(nameItem(pin))?.replica ?? {};
    const keys = sources.map(({ source }) => `${nodeId} ${runtime} ${source}`);
    if (isCovered && keys.every((key) => listed.has(key))) return [];
    for (const key of keys) listed.add(key);
    return { service, slot, nodeId, isCovered };
  });
}
