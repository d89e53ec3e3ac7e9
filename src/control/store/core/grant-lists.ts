import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import { type GrantList, type GrantTerms, shortDigest } from '../../../model/endpoint-grants.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { siteOfNetwork, siteOfService } from '../../../model/site-rows.ts';
import type { NetworkId, NodeId, NodeObject, ServiceId } from '../../../model/swarm-model.ts';
import type { KeyedAttachment } from '../../wire/model.ts';
import { isStarting, isStopped, judgeTasks, taskOf } from './grant-terms.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

/**
 * Maintains the grant list of each node, and decides how soon a change must reach the other nodes.
 *
 * Invariant: `refresh` updates all outdated lists together. The highest version among an agent's lists therefore tells
 * any manager which ones it lacks. That does not hold in a swarm with sites, where a reconnecting agent gets all lists.
 *
 * A change that concerns only one site's endpoints goes to that site's nodes alone. The others would accept a replayed
 * record of such an endpoint on the ingress network. That is harmless while they do not publish its service's ports and
 * nothing else has its address, so they get the change as soon as one of these conditions ends.
 */
export class GrantLists {
  /** The lists that all nodes get. Replaced, never modified. */
  rows: ReadonlyMap<NodeId, GrantList> = new Map();
  /** The lists that are newer than `rows`, by the sites whose nodes need them. Replaced, never modified. */
  bySite: ReadonlyMap<string, ReadonlyMap<NodeId, GrantList>> = new Map();
  /** A change cannot wait to be batched with others. */
  isUrgent = false;
  readonly #state: ReadonlyState;
  readonly #termsOf: (row: KeyedAttachment) => GrantTerms;
  readonly #outdated = new Set<NodeId>();
  /** Those of `#outdated` that have changed for all nodes. */
  readonly #outdatedForAll = new Set<NodeId>();
  /** The sites for which a node's list has changed since it was last put into `rows`. */
  readonly #sitesOf = new MultiMap<NodeId, string>();
  /** Ingress addresses that tasks of sites have released, and that `rows` may still grant. */
  readonly #releasedAtSites = new Set<string>();
  /** Addresses that the store has released, but that `rows` still grants. */
  readonly #released = new Set<string>();
  /** The nodes on which a stopped task keeps its grants until a replacement runs. */
  readonly #awaiting = new MultiMap<ServiceId, NodeId>();

  constructor(state: ReadonlyState, termsOf: (row: KeyedAttachment) => GrantTerms) {
    this.#state = state;
    this.#termsOf = termsOf;
    for (const { id } of state.rows('node')) this.#mark(id);
    this.refresh();
  }

  get isOutdated(): boolean {
    return this.#outdated.size > 0;
  }

  /** Call it with each change that the state has applied. */
  note({ table, before, after }: StoreChange): void {
    if (table === 'attachment') this.#noteAttachment(before, after);
    else if (table === 'task' && before) this.#noteTask(before, after);
    else if (table === 'node') this.#noteNode(before, after);
    else if (table === 'service' && after) {
      for (const { networkId, address } of after.endpoint.virtualIps)
        this.#noteUse(`${networkId} ${address}`);
      if (before && siteOfService(before.spec) !== siteOfService(after.spec)) this.#shareAll();
    } else if (table === 'network' && before && after)
      if (siteOfNetwork(before) !== siteOfNetwork(after)) this.#shareAll();
  }

  refresh(): void {
    const [rows, bySite] = [new Map(this.rows), new Map(this.bySite)];
    const judge = judgeTasks(this.#state);
    for (const id of this.#outdated) {
      const node = this.#state.row('node', id);
      const list = node && this.#listOf(node, judge);
      const isForAll = this.#outdatedForAll.has(id);
      if (isForAll) setOrDelete(rows, id, list);
      for (const site of [...this.#sitesOf.get(id)]) {
        const lists = new Map(bySite.get(site));
        setOrDelete(lists, id, isForAll ? undefined : list);
        setOrDelete(bySite, site, lists.size === 0 ? undefined : lists);
        this.#sitesOf.set(id, site, !isForAll);
      }
    }
    this.rows = rows;
    this.bySite = bySite;
    this.isUrgent = false;
    this.#outdated.clear();
    this.#outdatedForAll.clear();
    this.#released.clear();
  }

  #noteAttachment(before: KeyedAttachment | undefined, after: KeyedAttachment | undefined): void {
    if (before !== undefined) {
      const { nodeId, networkId, addresses } = before;
      const site = this.#siteOf(networkId, taskOf(this.#state, before));
      const isIngress = this.#state.row('network', networkId)?.spec.ingress;
      const released = site !== undefined && isIngress ? this.#releasedAtSites : this.#released;
      this.#mark(nodeId, false, site);
      for (const address of addresses) released.add(`${networkId} ${address}`);
    }
    if (after === undefined) return;
    for (const address of after.addresses) this.#noteUse(`${after.networkId} ${address}`);
  }

  /** The grant of an address's former holder is older, and would win the conflict. */
  #noteUse(address: string): void {
    this.isUrgent ||= this.#released.has(address);
    if (this.#releasedAtSites.has(address)) this.#shareAll();
  }

  #shareAll(): void {
    for (const id of this.#sitesOf.keys()) this.#mark(id, true);
    this.#releasedAtSites.clear();
  }

  /** Returns the site whose nodes alone read the record of an endpoint, if there is one. */
  #siteOf(networkId: NetworkId, task: TaskObject | undefined): string | undefined {
    const network = this.#state.row('network', networkId);
    if (!network?.spec.ingress) return network && siteOfNetwork(network);
    const service = task && this.#state.row('service', task.serviceId);
    return service && siteOfService(service.spec);
  }

  #noteTask(before: TaskObject, after: TaskObject | undefined): void {
    if (after?.nodeId && isStopped(after) && !isStopped(before))
      for (const { networkId } of after.networks)
        this.#mark(after.nodeId, false, this.#siteOf(networkId, after));
    if (!isStarting(before) || (after && isStarting(after))) return;
    for (const id of [...this.#awaiting.get(before.serviceId)]) {
      this.#awaiting.set(before.serviceId, id, false);
      this.#mark(id);
    }
  }

  #noteNode(before: NodeObject | undefined, after: NodeObject | undefined): void {
    const node = after ?? before;
    if (node === undefined) return;
    if (after === undefined) this.#mark(node.id, true);
    if (before?.state === node.state && before.spec.availability === node.spec.availability) return;
    const tasks = this.#attachmentsOf(node.id).flatMap((row) => taskOf(this.#state, row) ?? []);
    if (tasks.some(isStopped)) this.#mark(node.id, true);
  }

  /** A node that is down cannot be told to delete its records. One that leaves does so after it has drained its tasks. */
  #mark(id: NodeId, isUrgent = false, site?: string): void {
    const node = this.#state.row('node', id);
    this.#outdated.add(id);
    if (site === undefined || !node) this.#outdatedForAll.add(id);
    else this.#sitesOf.set(id, site);
    this.isUrgent ||= isUrgent || (node?.state === 'down' && !node.hasLeft);
  }

  #attachmentsOf(id: NodeId): KeyedAttachment[] {
    return this.#state.pick('attachment', this.#state.attachmentsOf(id));
  }

  #listOf(node: NodeObject, judge: ReturnType<typeof judgeTasks>): GrantList {
    const digests = { active: [] as string[], stopping: [] as string[] };
    for (const row of this.#attachmentsOf(node.id)) {
      const task = taskOf(this.#state, row);
      const standing = task ? judge(task, node) : 'active';
      if (task && isStopped(task) && standing === 'active')
        this.#awaiting.set(task.serviceId, node.id);
      const terms = this.#termsOf(row);
      if (standing !== 'withdrawn') digests[standing].push(shortDigest(terms.digest));
    }
    const { version } = this.#state;
    return { id: node.id, version, ...digests };
  }
}
