import type {
  AssignedCertificate,
  ManagerFeature,
  ManagerHooks,
  ManagerParts,
} from '../../control/index.ts';
import {
  ONLY_ROW,
  type ReadonlyState,
  type StoreChange,
  secretsOf,
} from '../../control/store/index.ts';
import type { RepositoryAccess } from '../../model/backup/settings.ts';
import type { ExposedItem, Exposure } from '../../model/exposure.ts';
import { isProxy, isProxyTask } from '../../model/https/http-routes.ts';
import { compareTaskStates, type TaskObject } from '../../model/service-model.ts';
import type { NodeObject } from '../../model/swarm-model.ts';
import { isUntrusted } from '../../model/untrusted.ts';
import { type Credential, lacksFingerprint, newFingerprintKey, toItem } from './fingerprints.ts';
import {
  listManagerItems,
  listProxyItems,
  listRepositoryItems,
  listStoreItems,
  listTaskItems,
  makeItem,
} from './items.ts';
import { Uses } from './uses.ts';

/** Rows of credentials that the swarm no longer uses. Older ones are dropped. */
export const RETIRED_MAX = 2048;
const PRUNE_EVERY_ROWS = 128;
/** Keeps a log entry below 1 MB. */
const BATCH_CHARS = 200_000;

const UNRECORDED = makeItem('unrecorded', '', '');

const listSwarmKeys = (state: ReadonlyState) => secretsOf(state).fingerprintKeys ?? [];

/** The functions by which HTTPS assigns keys to proxies. */
interface ProxyKeys {
  listProxyCertificates(state: ReadonlyState): readonly AssignedCertificate[];
  listNodeCertificates(state: ReadonlyState, nodeId: string): readonly AssignedCertificate[];
}

export const exposureOnManager =
  (keys: ProxyKeys): ManagerFeature =>
  (group, wake) =>
    new ExposureRecorder(group, wake, keys);

/** Returns whether the task's node gets its secrets. */
const isSent = (task: TaskObject | undefined): task is TaskObject =>
  task !== undefined &&
  compareTaskStates(task.status.state, 'assigned') >= 0 &&
  compareTaskStates(task.desiredState, 'complete') <= 0;

/** Notes what nodes receive. Every manager does, so that a new leader stores what the last one has not. */
export class ExposureRecorder implements ManagerHooks {
  readonly #group: ManagerParts;
  readonly #keys: ProxyKeys;
  /** What the store lacks, by key. */
  readonly #pending = new Map<string, { item: ExposedItem; nodes: Set<string> }>();
  readonly #storedNodes = new WeakMap<Exposure, Set<string>>();
  /** Lets a report follow values while the swarm has no key. No stored row has it. */
  readonly #reportKey = newFingerprintKey();
  #hasScanned = false;
  #hasConverted = false;
  #areKeysStale = true;
  #pruneAtRows = RETIRED_MAX;

  constructor(group: ManagerParts, wake: () => void, keys: ProxyKeys) {
    this.#keys = keys;
    this.#group = group;
    group.replica.store.watch((changes) => {
      for (const change of changes) this.#note(change);
      if (this.#pending.size > 0 || this.#areKeysStale) wake();
    });
  }

  /** Returns the stored and the pending record. */
  list(): Exposure[] {
    this.#scan();
    return [...this.#state.rows('exposure'), ...this.#listPending()];
  }

  findUses(): Uses {
    const state = this.#state;
    const stored = listSwarmKeys(state);
    const swarmKeys = stored.length > 0 ? stored : [this.#reportKey];
    return new Uses(state, this.#keys.listProxyCertificates(state), swarmKeys, this.#group.nowMs());
  }

  async settle(): Promise<void> {
    this.#scan();
    const converted = await this.#convertStored();
    const left = this.#listPending();
    while (left.length > 0) {
      let [count, chars] = [0, 0];
      while (count < left.length && chars < BATCH_CHARS)
        chars += JSON.stringify(left[count++]).length;
      await this.#group.propose({ kind: 'exposure_record', add: left.splice(0, count), drop: [] });
    }
    // The rows without fingerprints are dropped only after their replacements are stored.
    for (let at = 0; at < (converted?.length ?? 0); at += RETIRED_MAX) {
      const drop = converted?.slice(at, at + RETIRED_MAX) ?? [];
      await this.#group.propose({ kind: 'exposure_record', add: [], drop });
    }
    this.#hasConverted ||= converted !== undefined;
    if (this.#state.size('exposure') > this.#pruneAtRows) await this.#prune();
  }

  /**
   * Creates the swarm's key when the first row needs it, and notes the replacements of stored rows without fingerprints.
   *
   * @returns The keys of those rows, or `undefined` if there is nothing to do.
   */
  async #convertStored(): Promise<string[] | undefined> {
    if (this.#hasConverted) return undefined;
    const listUnkeyed = () => [...this.#state.rows('exposure')].filter(lacksFingerprint);
    if (listSwarmKeys(this.#state).length === 0) {
      if (listUnkeyed().length === 0 && !this.#listPending().some(lacksFingerprint))
        return undefined;
      const fingerprintKey = newFingerprintKey();
      await this.#group.propose({ kind: 'exposure_record', add: [], drop: [], fingerprintKey });
    }
    return this.#convert(listUnkeyed());
  }

  /** Notes the rows with fingerprints that replace these. Returns the keys of the replaced ones. */
  #convert(rows: readonly Exposure[]): string[] {
    if (rows.length === 0) return [];
    const uses = this.findUses();
    return rows.flatMap((row) => {
      const converted = uses.convert(row);
      if (converted[0] === row) return [];
      for (const { nodes, ...item } of converted)
        for (const id of nodes) this.#addItems(id, [item]);
      return row.key;
    });
  }

  get #state() {
    return this.#group.replica.state;
  }

  #listPending(): Exposure[] {
    return Array.from(this.#pending.values(), ({ item, nodes }) => ({
      ...item,
      nodes: [...nodes],
    }));
  }

  #note({ table, key, before, after }: StoreChange): void {
    if (table === 'task' && isSent(after) && !isSent(before)) this.#addTask(after);
    else if (table === 'node') this.#noteNode(before, after);
    else if (table === 'exposure') {
      const { item, nodes = [] } = this.#pending.get(key) ?? {};
      this.#pending.delete(key);
      if (item) for (const id of nodes) this.#addItems(id, [item]);
    } else if (table === 'secrets' && !before?.fingerprintKeys && after?.fingerprintKeys) {
      const unkeyed = this.#listPending().filter(lacksFingerprint);
      for (const replaced of this.#convert(unkeyed)) this.#pending.delete(replaced);
    } else if (table === 'service' && after) {
      this.#areKeysStale ||= after.spec !== before?.spec && 'shoal.http.host' in after.spec.labels;
      // A task that has not pulled its image yet gets the new login.
      if (after.registryAuth !== before?.registryAuth)
        for (const task of this.#state
          .pick('task', this.#state.tasksOfService(after.id))
          .filter(isSent))
          if (compareTaskStates(task.status.state, 'ready') < 0) this.#addTask(task);
    } else if (table === 'certificate')
      this.#areKeysStale ||= before?.issued?.keyPem !== after?.issued?.keyPem;
    else if (table === 'secret' || table === 'cluster') this.#areKeysStale = true;
  }

  #noteNode(before: NodeObject | undefined, after: NodeObject | undefined): void {
    // Listing each credential keeps a CA rotation alone from clearing a former manager's record.
    if (before?.manager && !after?.manager)
      this.#add(
        before.id,
        listStoreItems(this.#state, this.#keys.listProxyCertificates(this.#state)),
      );
    if (before && !after) {
      const kind = before.hasLeft ? 'departure' : 'removal';
      this.#addItems(before.id, [makeItem(kind, before.description.hostname, before.id)]);
    } else if (after && after.spec !== before?.spec) {
      if (after.spec.role === 'manager') this.#add(after.id, listManagerItems(this.#state));
      // An untrusted node's labels select its sites.
      this.#areKeysStale ||= isUntrusted(before);
    }
  }

  /** Notes what no single change shows: the state at the start, and the keys that all managers or proxies get. */
  #scan(): void {
    const state = this.#state;
    if (!this.#hasScanned) {
      const isFirst = state.row('exposure', UNRECORDED.key) === undefined;
      if (isFirst) this.#addUnrecorded();
      for (const task of state.rows('task'))
        if (isFirst ? task.runningAtMs || isSent(task) : isSent(task) && !task.runningAtMs)
          this.#addTask(task);
    }
    if (this.#areKeysStale) {
      for (const { id, spec } of state.rows('node'))
        if (spec.role === 'manager') this.#add(id, listManagerItems(state));
      const proxies = [...state.rows('service')].filter(({ spec }) => isProxy(spec.labels));
      for (const task of proxies.flatMap(({ id }) => state.pick('task', state.tasksOfService(id))))
        if (isSent(task)) this.#addTask(task);
    }
    this.#hasScanned = true;
    this.#areKeysStale = false;
  }

  /** Any node from before the record may have saved or restored a backup. The only node of a swarm is its manager. */
  #addUnrecorded(): void {
    const backup = this.#state.row('backup', ONLY_ROW);
    const items = backup ? listRepositoryItems(backup.settings.access, backup.repositoryId) : [];
    this.#pending.set(UNRECORDED.key, { item: UNRECORDED, nodes: new Set() });
    if (this.#state.size('node') > 1)
      for (const { id } of this.#state.rows('node'))
        this.#add(id, [{ item: UNRECORDED }, ...items]);
  }

  #addTask(task: TaskObject): void {
    const state = this.#state;
    const { nodeId = '' } = task;
    this.#add(nodeId, listTaskItems(state, task));
    if (isProxyTask(task))
      this.#add(nodeId, listProxyItems(state, this.#keys.listNodeCertificates(state, nodeId)));
  }

  #add(nodeId: string, credentials: readonly Credential[]): void {
    const [swarmKey] = listSwarmKeys(this.#state);
    this.#addItems(
      nodeId,
      credentials.map((one) => toItem(one, swarmKey)),
    );
  }

  #addItems(nodeId: string, items: readonly ExposedItem[]): void {
    const state = this.#state;
    if (!state.row('node', nodeId) && !state.row('removed', nodeId)) return;
    for (const item of items) {
      const row = state.row('exposure', item.key);
      if (row && this.#storedNodes.getOrInsertComputed(row, () => new Set(row.nodes)).has(nodeId))
        continue;
      this.#pending
        .getOrInsertComputed(item.key, () => ({ item, nodes: new Set<string>() }))
        .nodes.add(nodeId);
    }
  }

  async #prune(): Promise<void> {
    const state = this.#state;
    const uses = this.findUses();
    const drop = [...state.rows('exposure')]
      .filter((row) => uses.convert(row).every((one) => uses.find(one).length === 0))
      .filter(({ key }) => key !== UNRECORDED.key)
      .sort((a, b) => b.atMs - a.atMs)
      .slice(RETIRED_MAX, 2 * RETIRED_MAX)
      .map(({ key }) => key);
    if (drop.length > 0) await this.#group.propose({ kind: 'exposure_record', add: [], drop });
    this.#pruneAtRows = drop.length === RETIRED_MAX ? 0 : state.size('exposure') + PRUNE_EVERY_ROWS;
  }
}

/** Call before a repository's credentials are sent to a node. */
export async function recordRepository(
  group: ManagerParts,
  nodeId: string,
  access: RepositoryAccess,
  repositoryId: string,
): Promise<void> {
  const { state } = group.replica;
  const [stored] = listSwarmKeys(state);
  const fingerprintKey = stored === undefined ? newFingerprintKey() : undefined;
  const add = listRepositoryItems(access, repositoryId)
    .map((credential) => toItem(credential, stored ?? fingerprintKey))
    .filter(({ key }) => !state.row('exposure', key)?.nodes.includes(nodeId))
    .map((item) => ({ ...item, nodes: [nodeId] }));
  if (add.length > 0)
    await group.propose({
      kind: 'exposure_record',
      add,
      drop: [],
      ...(fingerprintKey && { fingerprintKey }),
    });
}
