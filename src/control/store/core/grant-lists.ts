import { MultiMap, setOrDelete } from '../../../base/collections.js';
import { type GrantList, type GrantTerms, shortDigest } from '../../../model/endpoint-grants.js';
import type { TaskObject } from '../../../model/service-model.js';
import {
  hasNodeLeft,
  type NodeId,
  type NodeObject,
  type ServiceId,
} from '../../../model/swarm-model.js';
import { isLegacy } from '../../../model/trust.js';
import type { KeyedAttachment } from '../../wire/model.js';
import { isStarting, isStopped, judgeTasks, taskOf } from './grant-terms.js';
import type { ReadonlyState, StoreChange } from './state.js';

/**
 * Maintains the grant list of each node, and decides how soon a change must reach the other nodes.
 *
 * Invariant: `refresh` updates all outdated lists together. The highest version among an agent's lists therefore tells
 * any manager which ones it lacks.
 */
export class GrantLists {
  /** Replaced, never modified. */
  rows: ReadonlyMap<NodeId, GrantList> = new Map();
  /** A change cannot wait to be batched with others. */
  isUrgent = false;
  readonly #state: ReadonlyState;
  readonly #termsOf: (row: KeyedAttachment) => GrantTerms;
  readonly #outdated = new Set<NodeId>();
  /** Addresses that the store has released, but that `rows` still grants. */
  readonly #released = new Set<string>();
  /** The nodes on which a stopped task keeps its grants until a replacement runs. */
  readonly #awaiting = new MultiMap<ServiceId, NodeId>();

  constructor(state: ReadonlyState, termsOf: (row: KeyedAttachment) => GrantTerms) {
    this.#state = state;
    this.#termsOf = termsOf;
    for (const { id } of state.rows('node')) this.#outdated.add(id);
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
    else if (table === 'service')
      for (const { networkId, address } of after?.endpoint.virtualIps ?? [])
        this.isUrgent ||= this.#released.has(`${networkId} ${address}`);
  }

  refresh(): void {
    const rows = new Map(this.rows);
    const judge = judgeTasks(this.#state);
    for (const id of this.#outdated) {
      const node = this.#state.row('node', id);
      setOrDelete(rows, id, node && this.#listOf(node, judge));
    }
    this.rows = rows;
    this.isUrgent = false;
    this.#outdated.clear();
    this.#released.clear();
  }

  #noteAttachment(before: KeyedAttachment | undefined, after: KeyedAttachment | undefined): void {
    if (before !== undefined) {
      this.#mark(before.nodeId);
      for (const address of before.addresses) this.#released.add(`${before.networkId} ${address}`);
    }
    if (after === undefined) return;
    // The former holder's grant is older, and would win the conflict.
    this.isUrgent ||= after.addresses.some((one) =>
      this.#released.has(`${after.networkId} ${one}`),
    );
    if (this.rows.get(after.nodeId)?.vouched) this.#mark(after.nodeId, true);
  }

  #noteTask(before: TaskObject, after: TaskObject | undefined): void {
    if (after?.nodeId && after.networks.length > 0 && isStopped(after) && !isStopped(before))
      this.#mark(after.nodeId);
    if (!isStarting(before) || (after && isStarting(after))) return;
    for (const id of [...this.#awaiting.get(before.serviceId)]) {
      this.#awaiting.set(before.serviceId, id, false);
      this.#mark(id);
    }
  }

  #noteNode(before: NodeObject | undefined, after: NodeObject | undefined): void {
    const node = after ?? before;
    if (node === undefined) return;
    // The templates in vouched hostnames depend on the node's name.
    const vouchedAs = (one?: NodeObject) =>
      one && isLegacy(one) ? one.description.hostname : undefined;
    if (after === undefined || vouchedAs(before) !== vouchedAs(after)) this.#mark(node.id, true);
    if (before?.state === node.state && before.spec.availability === node.spec.availability) return;
    const tasks = this.#attachmentsOf(node.id).flatMap((row) => taskOf(this.#state, row) ?? []);
    if (tasks.some(isStopped)) this.#mark(node.id, true);
  }

  /** A node that is down cannot be told to delete its records. One that leaves does so after it has drained its tasks. */
  #mark(id: NodeId, isUrgent = false): void {
    const node = this.#state.row('node', id);
    this.#outdated.add(id);
    this.isUrgent ||= isUrgent || (node?.state === 'down' && !hasNodeLeft(node));
  }

  #attachmentsOf(id: NodeId): KeyedAttachment[] {
    return this.#state.pick('attachment', this.#state.attachmentsOf(id));
  }

  #listOf(node: NodeObject, judge: ReturnType<typeof judgeTasks>): GrantList {
    const digests = { active: [] as string[], stopping: [] as string[] };
    const vouched: GrantTerms[] = [];
    for (const row of this.#attachmentsOf(node.id)) {
      const task = taskOf(this.#state, row);
      const standing = task ? judge(task, node) : 'active';
      if (task && isStopped(task) && standing === 'active')
        this.#awaiting.set(task.serviceId, node.id);
      const terms = this.#termsOf(row);
      if (standing !== 'withdrawn') digests[standing].push(shortDigest(terms.digest));
      vouched.push(terms);
    }
    const { version } = this.#state;
    return { id: node.id, version, ...digests, ...(isLegacy(node) && { vouched }) };
  }
}
