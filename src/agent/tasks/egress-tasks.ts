import { networkInterfaces } from 'node:os';
import type { DataClient } from '../../data-process/client.ts';
import { currentIdentityOf } from '../../data-process/namespaces.ts';
import { needsForwarder } from '../../dataplane/names/index.ts';

/** Lets a feature restrict what the tasks on the egress bridge may reach. */
export interface EgressHooks {
  add(taskId: string, netns: string): void;
  remove(taskId: string): void;
  /** Resolves when the task's rules are in force. @throws Error if they cannot be enforced, so that it does not start. */
  confirm(taskId: string): Promise<void>;
  isRestricted(taskId: string): boolean;
  /** Whether the task must not use the host's name servers directly. */
  needsResolver?(taskId: string): boolean;
}

export interface EgressTasksDependencies {
  readonly data: Pick<DataClient, 'set' | 'inherited'>;
  /** Resolves when the proxy process has applied the rows. */
  apply(): Promise<void>;
  restoreEgress(namespaces: readonly string[]): Promise<void>;
  /** The name servers in the host's resolv.conf. */
  hostUpstreams(): readonly string[];
}

interface EgressTask {
  readonly netns: string;
  readonly needsResolver: boolean;
  /** Adds the resolver to the resolv.conf of a task without an overlay. Never rejects. Cleared once it is called. */
  readonly useResolver?: (() => Promise<void>) | undefined;
}

/**
 * The local tasks that are meant to have egress. Those without an overlay have no resolver, and use the host's name
 * servers directly. If only the host can reach one, such as systemd-resolved's stub, they get a resolver that forwards to it.
 */
export class EgressTasks {
  readonly #deps: EgressTasksDependencies;
  readonly #hooks: EgressHooks[] = [];
  readonly #tasks = new Map<string, EgressTask>();
  readonly #running = new Set<string>();
  /** The identities of the namespaces with an open resolver, by task. */
  readonly #resolvers = new Map<string, string>();

  /** Keeps the resolvers of the previous agent open until `adopt`. */
  constructor(dependencies: EgressTasksDependencies) {
    this.#deps = dependencies;
    for (const [netnsId, row] of dependencies.data.inherited.of('resolvers')) {
      if (row.taskId === undefined) continue;
      this.#resolvers.set(row.taskId, netnsId);
      dependencies.data.set('resolvers', netnsId, row);
    }
  }

  /** Call this before the first task is added: hooks are not told about existing tasks. */
  addHooks(hooks: EgressHooks): void {
    this.#hooks.push(hooks);
  }

  /** Whether one of the host's name servers cannot be reached from another namespace. */
  get #hasLocalUpstream(): boolean {
    const own = Object.values(networkInterfaces()).flatMap((all = []) =>
      all.map(({ address }) => address),
    );
    return this.#deps.hostUpstreams().some((upstream) => needsForwarder(upstream, own));
  }

  /** Whether a task without an overlay needs a resolver. */
  needsResolver(id: string): boolean {
    return this.#hasLocalUpstream || this.#hooks.some((one) => one.needsResolver?.(id));
  }

  /** Returns the namespaces of the running tasks whose flows to the outside are neither denied nor audited. */
  namespaces(): string[] {
    const open = this.#running
      .values()
      .filter((id) => !this.#hooks.some((one) => one.isRestricted(id)))
      .toArray();
    return open.flatMap((id) => this.#tasks.get(id)?.netns ?? []);
  }

  has(id: string): boolean {
    return this.#tasks.has(id);
  }

  /** A task whose resolver is open keeps it, because its resolv.conf names it. */
  add(id: string, task: EgressTask): void {
    this.#tasks.set(id, { ...task, needsResolver: task.needsResolver || this.#resolvers.has(id) });
    for (const hooks of this.#hooks) hooks.add(id, task.netns);
  }

  /** Gives the resolver to a task that may have been prepared without it. */
  async addResolver(id: string): Promise<void> {
    const task = this.#tasks.get(id);
    if (task?.useResolver === undefined) return;
    this.#tasks.set(id, { netns: task.netns, needsResolver: true });
    if (this.#running.has(id)) await this.started(id);
    await task.useResolver();
  }

  /**
   * Closes the resolvers of the previous agent whose tasks have not been added and started.
   *
   * @param isAwaited Whether another runtime may still report the task.
   */
  adopt(isAwaited: (id: string) => boolean = () => false): void {
    for (const id of this.#resolvers.keys())
      if (!this.#running.has(id) && !isAwaited(id)) this.stopped(id);
  }

  /** Tells the data process of the running tasks, which may have started without egress under another one. Never rejects. */
  async restoreEgress(): Promise<void> {
    const ids = [...this.#running];
    if (ids.length === 0) return;
    try {
      // The rows that restrict these tasks must arrive first.
      await this.#deps.apply();
      await this.#deps.restoreEgress(ids.flatMap((id) => this.#tasks.get(id)?.netns ?? []));
    } catch {
      // The data process is lost, and this is repeated for the next one.
    }
  }

  /** Readies a task that is about to start. @throws Error if its rules cannot be enforced. */
  async starting(id: string): Promise<void> {
    for (const hooks of this.#hooks) await hooks.confirm(id);
    await this.started(id);
  }

  /** Resolves when the task's resolver is open, if it needs one. */
  async started(id: string): Promise<void> {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    this.#running.add(id);
    if (!task.needsResolver) return;
    const netnsId = currentIdentityOf(task.netns);
    const before = this.#resolvers.get(id);
    if (netnsId === undefined || netnsId === before) return;
    if (before !== undefined) this.#deps.data.set('resolvers', before, undefined);
    this.#resolvers.set(id, netnsId);
    this.#deps.data.set('resolvers', netnsId, {
      netns: task.netns,
      networks: [],
      serviceId: undefined,
      hasUpstreams: true,
      requested: [],
      taskId: id,
    });
    await this.#deps.apply();
  }

  /** Closes the task's resolver, whose sockets would keep the namespace alive. */
  stopped(id: string): void {
    this.#running.delete(id);
    const netnsId = this.#resolvers.get(id);
    if (netnsId === undefined) return;
    this.#resolvers.delete(id);
    this.#deps.data.set('resolvers', netnsId, undefined);
    void this.#deps.apply();
  }

  remove(id: string): void {
    this.stopped(id);
    this.#tasks.delete(id);
    for (const hooks of this.#hooks) hooks.remove(id);
  }
}
