import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import { formsCluster } from '../../../model/cluster-members.ts';
import type { BackendEntry } from './backend-set.ts';

type Words = readonly number[];

export interface AddressedBackend extends BackendEntry {
  readonly words4: Words | undefined;
  readonly words6: Words | undefined;
}

interface Member {
  readonly cluster: string;
  /** By task id. A VIP's clients are always on this node, so remote tasks are omitted. */
  readonly localTasks: Map<string, AddressedBackend>;
}

/** Tells by its address whether a VIP's client is a task of the same cluster (see `deriveMemberKey`). */
export class VipClusters {
  readonly #members = new Map<string, Member>();
  readonly #byCluster = new MultiMap<string, Member>();

  /** Puts a VIP, without any tasks, into a cluster or into none. @returns The test for its clients. */
  set(vip: string, cluster: string | undefined): ((client: Int32Array) => boolean) | undefined {
    const before = this.#members.get(vip);
    if (before !== undefined) this.#byCluster.set(before.cluster, before, false);
    this.#members.delete(vip);
    if (cluster === undefined) return undefined;
    const member = { cluster, localTasks: new Map() };
    this.#members.set(vip, member);
    this.#byCluster.set(cluster, member);
    return (client) => this.#includes(cluster, client);
  }

  changeTasks(vip: string, removed: readonly string[], set: readonly AddressedBackend[]): void {
    const tasks = this.#members.get(vip)?.localTasks;
    if (tasks === undefined) return;
    for (const key of removed) tasks.delete(key);
    for (const task of set) setOrDelete(tasks, task.key, task.isLocal ? task : undefined);
  }

  #includes(cluster: string, client: Int32Array): boolean {
    const members = this.#byCluster.get(cluster);
    if (!formsCluster(members.size)) return false;
    for (const { localTasks } of members)
      for (const { words4, words6 } of localTasks.values())
        if (isAddress(words4, client) || isAddress(words6, client)) return true;
    return false;
  }
}

/** The tables' words are unsigned, and a packet's are signed. */
function isAddress(words: Words | undefined, client: Int32Array): boolean {
  if (words === undefined) return false;
  for (let at = 0; at < 4; at++) if (((words[at] as number) | 0) !== client[at]) return false;
  return true;
}
