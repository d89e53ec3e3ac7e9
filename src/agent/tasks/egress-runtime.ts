import { errorMessage } from '../../base/error.js';
import {
  isInterfaceSysctl,
  type Sysctls,
  UNPRIVILEGED_SYSCTLS,
} from '../../model/network-sysctls.js';
import type { TaskId } from '../../model/swarm-model.js';
import {
  type PreparedTask,
  type Runtime,
  type RuntimeTask,
  rejected,
} from '../../runtime/index.js';
import type { Log } from '../host/log.js';
import { setNamespaceSysctls } from '../host/namespace-sysctls.js';
import type { HostClient } from '../network/host-client.js';
import type { EgressTasks } from './egress-tasks.js';

/** Docker 20.10 switches IPv6 off in a namespace that has none of its own IPv6 networks. */
const SANDBOX_SYSCTLS = { ...UNPRIVILEGED_SYSCTLS, 'net.ipv6.conf.all.disable_ipv6': '0' };

/** Wraps a runtime so that tasks have external connectivity before they start. */
export class EgressRuntime implements Runtime {
  readonly kind: Runtime['kind'];
  readonly #inner: Runtime;
  readonly #egress: Pick<HostClient, 'joinEgress'>;
  readonly #tasks: EgressTasks;
  readonly #overlayCount: (id: TaskId) => number | undefined;
  readonly #log: Log;
  /** The sysctls that wait for a container's interfaces, until its start. */
  readonly #lateSysctls = new Map<TaskId, { netns: string; sysctls: Sysctls }>();
  readonly exec?: NonNullable<Runtime['exec']>;
  readonly stats?: NonNullable<Runtime['stats']>;
  readonly top?: NonNullable<Runtime['top']>;

  /** @param overlayCount Returns the number of a task's overlays, or `undefined` if they allow no external connectivity. */
  constructor(
    inner: Runtime,
    egress: Pick<HostClient, 'joinEgress'>,
    tasks: EgressTasks,
    overlayCount: (id: TaskId) => number | undefined,
    log: Log,
  ) {
    this.kind = inner.kind;
    this.#inner = inner;
    this.#egress = egress;
    this.#tasks = tasks;
    this.#overlayCount = overlayCount;
    this.#log = log;
    if (inner.exec !== undefined) this.exec = inner.exec.bind(inner);
    if (inner.stats !== undefined) this.stats = inner.stats.bind(inner);
    if (inner.top !== undefined) this.top = inner.top.bind(inner);
  }

  async prepare(
    task: RuntimeTask,
    signal: AbortSignal,
    onPull?: (progress?: string) => void,
  ): Promise<PreparedTask> {
    const needsResolver =
      task.network === 'isolated' &&
      !task.container.dns?.nameservers?.length &&
      this.#needsResolver(task.id);
    const network = needsResolver ? 'resolver' : task.network;
    const prepared = await this.#inner.prepare({ ...task, network }, signal, onPull);
    if (this.kind === 'engine' && prepared.netns !== undefined) {
      const { sysctls = {} } = task.container;
      setNamespaceSysctls(prepared.netns, SANDBOX_SYSCTLS, sysctls);
      const late = Object.entries(sysctls).filter(([name]) => isInterfaceSysctl(name));
      this.#lateSysctls.set(task.id, { netns: prepared.netns, sysctls: Object.fromEntries(late) });
    }
    const overlayCount = this.#overlayCount(task.id);
    if (prepared.netns === undefined || overlayCount === undefined) return prepared;
    this.#tasks.add(task.id, { netns: prepared.netns, needsResolver });
    try {
      await this.#egress.joinEgress(prepared.netns, overlayCount);
    } catch (error) {
      // The task's overlay networks work without it.
      this.#log.warn(
        { task: task.id, error: errorMessage(error) },
        'no external connectivity for task',
      );
    }
    return prepared;
  }

  async exposedPorts(id: TaskId) {
    return (await this.#inner.exposedPorts?.(id)) ?? [];
  }

  describe() {
    return this.#inner.describe();
  }

  async start(id: TaskId) {
    const late = this.#lateSysctls.get(id);
    const [failed] = late ? setNamespaceSysctls(late.netns, late.sysctls) : [];
    if (failed !== undefined)
      throw rejected(`cannot set sysctl ${failed}: check its interface, its name and its value`);
    this.#lateSysctls.delete(id);
    await this.#tasks.starting(id);
    return this.#inner.start(id);
  }

  stop(...how: Parameters<Runtime['stop']>) {
    return this.#inner.stop(...how);
  }

  releaseTask(id: TaskId) {
    this.#tasks.remove(id);
    return this.#inner.releaseTask(id);
  }

  remove(id: TaskId) {
    this.#lateSysctls.delete(id);
    this.#tasks.remove(id);
    return this.#inner.remove(id);
  }

  /** Lists the tasks, and adopts those of the previous agent. */
  async list() {
    const known = await this.#inner.list();
    for (const { id, netns, state, isReleased } of known) {
      if (netns === undefined || isReleased || this.#tasks.has(id)) continue;
      if (this.#overlayCount(id) === undefined) continue;
      this.#tasks.add(id, { netns, needsResolver: this.#needsResolver(id) });
      if (state === 'running') void this.#tasks.started(id);
    }
    const own = new Set(known.map(({ id }) => id));
    this.#tasks.adopt((id) => !own.has(id as TaskId) && this.#overlayCount(id as TaskId) === 0);
    return known;
  }

  onEvent(listener: Parameters<Runtime['onEvent']>[0]) {
    return this.#inner.onEvent((event) => {
      if (event.kind === 'exited') this.#tasks.stopped(event.id);
      listener(event);
    });
  }

  logs(...query: Parameters<Runtime['logs']>) {
    return this.#inner.logs(...query);
  }

  close() {
    return this.#inner.close();
  }

  #needsResolver(id: TaskId): boolean {
    return this.#overlayCount(id) === 0 && this.#tasks.hasLocalUpstream;
  }
}
