import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import pMap from 'p-map';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { printable } from '../../../base/printable.ts';
import { type Manager, saveSnapshotFile } from '../../../control/index.ts';
import type { PartCheck } from '../../../model/backup/rotation.ts';
import type { BackupEvent, BackupRow, ItemOutcome, Success } from '../../../model/backup/state.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import { BACKUP_REQUEST_FIELDS } from '../../../previous/feature-fields.ts';
import { recordRepository } from '../../exposure/manager.ts';
import { listBuiltImages } from '../../images/core/directory.ts';
import { canCopyJointly, listCopiedClusters } from '../core/clusters.ts';
import { findDoubt } from '../core/doubts.ts';
import { planReplicas, type ReplicaPlan } from '../core/replicas.ts';
import {
  hasFailed,
  hasNewSettings,
  isCheckDue,
  isPending,
  isPruneDeferred,
} from '../core/schedule.ts';
import { describeBackups } from '../core/status.ts';
import { listHeldBackups, listLastFilled } from '../core/vanished-data.ts';
import { findNextPart, isPartDue } from '../core/verification.ts';
import { callNode } from '../node/call-node.ts';
import { withScratch } from '../node/scratch.ts';
import { requireBackups } from '../node/state.ts';
import { deriveNodeAccess, encryptState } from '../restic/keys.ts';
import { isResticError } from '../restic/process.ts';
import { Repository } from '../restic/repository.ts';
import { receiveBackup } from '../transit/receive.ts';
import { gatherParts } from '../transit/transit.ts';
import { STATE_FILE } from '../wire/manifest.ts';
import {
  barrierResponse,
  type ReplicaRequest,
  type RunContext,
  replicaResponse,
} from '../wire/requests.ts';
import { conductCopies } from './joint-copy.ts';
import { Maintenance } from './maintenance.ts';
import { stageImages } from './stage-images.ts';

const CONCURRENT_NODES = 4;
const ERROR_CHARS_MAX = 500;

const describeError = (error: unknown) =>
  printable(errorMessage(error).slice(0, ERROR_CHARS_MAX).replace(/\s+/g, ' '));

/** One run on the leader: the state, the images, the replicas, and then the repository's maintenance. */
export class BackupRun {
  readonly #agent: AgentParts;
  readonly #manager: Manager;
  /** The row when this leader took up the run. */
  readonly #row: BackupRow;
  readonly #signal: AbortSignal;
  readonly #context: RunContext;
  readonly #repository: Repository;
  /** An item has failed for lack of space in the repository. */
  #isFull = false;

  constructor(agent: AgentParts, manager: Manager, row: BackupRow, signal: AbortSignal) {
    this.#agent = agent;
    this.#manager = manager;
    this.#row = row;
    this.#signal = signal;
    const { access } = row.settings;
    const verify = row.settings.verify === 'full' ? 'full' : 'sample';
    const rehearses = row.settings.verify === 'rotate';
    this.#context = { verify, rehearses, swarm: manager.cluster().id, era: row.era, run: row.run };
    this.#repository = new Repository(agent, access, signal);
  }

  /** Records failures in the store. Rejects only if the run is cancelled, or the store refuses a write. */
  async complete(): Promise<void> {
    const pending = new Set(this.#listItems().filter((item) => isPending(this.#row, item)));
    // This also finds an unreachable or locked repository before any service is paused.
    let error = await this.#repository.awaitUnlocked().then(() => undefined, describeError);
    const needsCheck = isCheckDue(this.#row, Date.now());
    let check: PartCheck | undefined;
    let isDeferred = false;
    if (error === undefined) {
      const readRow = () => requireBackups(this.#manager);
      const readRetention = () => readRow().settings.keep;
      const maintenance = new Maintenance(
        this.#repository,
        this.#context,
        readRetention,
        needsCheck || isPartDue(this.#row),
        findNextPart(this.#row),
        () => listHeldBackups(readRow().items),
        this.#listClusters(),
      );
      // A failure here must not prevent backups. If it lasts, the second pass reports it.
      await this.#freeSpaceFirst(maintenance).catch(() => {});
      if (pending.has('swarm') || pending.has('images')) await this.#saveSwarm();
      await this.#saveReplicas(pending);
      isDeferred = !this.#isFull && isPruneDeferred(readRow(), Date.now());
      const needsPrune = !isDeferred && (needsCheck || this.#isFull);
      // The check stays due until the prune has followed it, but a retry that fails again need not repeat it.
      if (!isDeferred || this.#row.retry === 0 || this.#row.maintenanceError !== undefined)
        error = await maintenance.perform(needsPrune).then(() => undefined, describeError);
      check = maintenance.partCheck;
    } else for (const item of pending) await this.#record(item, { error });
    await this.#propose({
      type: 'end',
      run: this.#row.run,
      items: this.#listItems(),
      isChecked: needsCheck && !isDeferred && error === undefined,
      ...(check && { check }),
      ...(error !== undefined && { error }),
    });
  }

  #listItems(): string[] {
    return describeBackups(this.#manager, requireBackups(this.#manager), 0).items.map(
      ({ item }) => item,
    );
  }

  #listClusters(): string[][] {
    const plans = planReplicas(this.#manager, this.#row.items);
    const specs = this.#manager.services().map(({ spec }) => spec);
    return listCopiedClusters(plans, specs).map((members) => members.map(({ item }) => item));
  }

  /** The images are saved first, so that an interrupted run leaves no state without them. */
  async #saveSwarm(): Promise<void> {
    const { dataDir, hostname } = this.#agent.config;
    const manifest = { schema: 1, hostname, nodeId: this.#manager.group.nodeId } as const;
    const atMs = Date.now();
    const state = saveSnapshotFile(this.#manager);
    const wanted = listBuiltImages(this.#manager);
    const specs = this.#manager.services().map(({ spec }) => spec);
    const saveImages = async (directory: string) => {
      const { images, bytes } = await stageImages(dataDir, wanted, directory);
      // The lost image of a stack's earlier release cannot be uploaded again, so it does not fail every later backup.
      const missing = new Set(wanted.filter((image) => !images.includes(image)));
      const lacking = specs.find(({ task }) => missing.has(task.container.image));
      if (lacking !== undefined)
        throw new Error(
          `manager ${hostname} lacks the image of ${lacking.name}: if this persists, deploy the service again`,
        );
      // restic refuses to save an empty directory.
      if (images.length === 0) await writeFile(join(directory, 'none'), '');
      const header = { item: 'images', method: 'images', atMs, bytes } as const;
      return this.#repository.save(this.#context, header, directory, { ...manifest, images });
    };
    const saveState = async (directory: string) => {
      const { settings, repositoryId } = this.#row;
      const file = await encryptState(state, settings.access.password, repositoryId);
      await writeFile(join(directory, STATE_FILE), file, { mode: 0o600 });
      const header = { item: 'swarm', method: 'state', atMs, bytes: state.length } as const;
      return this.#repository.save(this.#context, header, directory, manifest);
    };
    if (wanted.length > 0) await this.#attempt('images', withScratch(dataDir, 'disk', saveImages));
    await this.#attempt('swarm', withScratch(dataDir, 'memory', saveState));
  }

  async #saveReplicas(pending: ReadonlySet<string>): Promise<void> {
    const plan = () => planReplicas(this.#manager, this.#row.items);
    const clusters = this.#listClusters().map((items) => new Set(items));
    const members = new Set(clusters.flatMap((items) => [...items]));
    const all = plan().filter(({ item }) => pending.has(item) && !members.has(item));
    // Untrusted nodes come last, so that they cannot hold up the others.
    const rank = (id: string) => Number(isUntrusted(this.#manager.node(id)));
    const nodeIds = [...new Set(all.map(({ nodeId }) => nodeId))].sort((a, b) => rank(a) - rank(b));
    await pMap(
      nodeIds,
      async (nodeId) => {
        for (const { item } of all.filter((one) => one.nodeId === nodeId)) {
          // The replica may have been moved or restarted during the earlier items.
          const current = plan().find((one) => one.item === item);
          if (current !== undefined) await this.#attempt(item, this.#saveReplica(current));
        }
      },
      { concurrency: CONCURRENT_NODES },
    );
    for (const items of clusters) {
      const list = () => plan().filter(({ item }) => items.has(item));
      const due = list().filter(({ item }) => pending.has(item));
      await this.#saveCluster(due);
      // A retry or a new leader has saved only some members. Once none fails, all get a backup of the same instant.
      const isGood = () =>
        !requireBackups(this.#manager).items.some(
          ({ item, failure }) => failure && items.has(item),
        );
      if (due.length > 0 && due.length < items.size && isGood()) await this.#saveCluster(list());
    }
  }

  async #saveCluster(members: readonly ReplicaPlan[]): Promise<void> {
    const isJoint = members.length > 1 && canCopyJointly(members);
    const markApart = (success: Success): Success => ({ ...success, isApart: true });
    if (!isJoint) {
      for (const one of members)
        await this.#attempt(one.item, this.#saveReplica(one).then(markApart));
      return;
    }
    const started = members.map((one) => {
      const token = randomUUID();
      const advance = async (barrier: number, signal: AbortSignal) => {
        const [path, request] = ['/shoal/v1/backup/barrier', { token, barrier }];
        return (await callNode(this.#agent, one.nodeId, path, request, barrierResponse, signal))
          .hasWaited;
      };
      return { item: one.item, saving: this.#saveReplica(one, token), advance };
    });
    const joint = await conductCopies(started);
    await Promise.all(
      started.map(({ item, saving }, at) =>
        this.#attempt(item, joint[at] ? saving : saving.then(markApart)),
      ),
    );
  }

  async #saveReplica(planned: ReplicaPlan, token?: string): Promise<Success> {
    const { nodeId, hostname, ...plan } = planned;
    const node = this.#manager.node(nodeId);
    if (node === undefined || node.state === 'down')
      throw new Error(
        `node ${hostname}, which has the data, is down: start it, or restore the service on another node`,
      );
    const { items, settings, repositoryId } = this.#row;
    const previous = items.find(({ item }) => item === plan.item)?.success;
    const doubt = findDoubt(this.#manager, planned, Date.now());
    const order = {
      ...this.#context,
      ...plan,
      doubt,
      token,
      ...BACKUP_REQUEST_FIELDS,
      filled: listLastFilled(previous),
    };
    const save = (request: ReplicaRequest, signal: AbortSignal) =>
      callNode(this.#agent, nodeId, '/shoal/v1/backup/replica', request, replicaResponse, signal);
    const saveDirectly = async () => {
      const access = await deriveNodeAccess(settings.access, repositoryId);
      await recordRepository(this.#manager.group, nodeId, access, repositoryId);
      return save({ ...order, access }, this.#signal);
    };
    const saved = await (isUntrusted(node)
      ? receiveBackup(
          gatherParts(this.#agent, node, settings.access),
          order,
          previous?.id,
          save,
          this.#signal,
        )
      : saveDirectly());
    return { ...saved, sources: plan.replica.sources.map(({ source }) => source) };
  }

  async #freeSpaceFirst(maintenance: Maintenance): Promise<void> {
    if (!hasNewSettings(this.#row)) return;
    if (hasFailed(this.#row) || (await maintenance.listExpired()).length > 0)
      await maintenance.perform(true);
  }

  async #attempt(item: string, saving: Promise<Success>): Promise<void> {
    const outcome = await saving.then(
      (success) => ({ success }),
      (error) => {
        this.#isFull ||= isResticError(error, 'full');
        return { error: describeError(error) };
      },
    );
    await this.#record(item, outcome);
  }

  async #record(item: string, outcome: ItemOutcome): Promise<void> {
    await this.#propose({ type: 'item', run: this.#row.run, item, ...outcome });
    // An error may name a user's file, and a bug report hides the field `output`.
    if ('error' in outcome) this.#agent.log.warn({ item, output: outcome.error }, 'backup failed');
    else this.#agent.log.info({ item, id: outcome.success.id }, 'backup saved');
  }

  async #propose(event: BackupEvent): Promise<void> {
    this.#signal.throwIfAborted();
    await this.#manager.group.propose({ kind: 'backup_event', event });
    const { run, isRunning } = requireBackups(this.#manager);
    if (event.type !== 'end' && !(isRunning && run === this.#row.run))
      throw new Error('the run was cancelled');
  }
}
