import type { TaskId } from '../../base/swarm-model.js';
import type { EgressBridge } from '../../dataplane/host/index.js';
import type { PreparedTask, Runtime, RuntimeTask } from '../../runtime/index.js';
import type { Log } from '../host/log.js';

/** Wraps a runtime so that tasks have external connectivity before they start. */
export class EgressRuntime implements Runtime {
  readonly kind: Runtime['kind'];
  readonly #inner: Runtime;
  readonly #egress: Pick<EgressBridge, 'join'>;
  readonly #overlayCount: (id: TaskId) => number | undefined;
  readonly #log: Log;
  readonly exec?: NonNullable<Runtime['exec']>;
  readonly stats?: NonNullable<Runtime['stats']>;
  readonly top?: NonNullable<Runtime['top']>;

  /** @param overlayCount Returns the number of a task's overlays, or `undefined` if they allow no external connectivity. */
  constructor(
    inner: Runtime,
    egress: Pick<EgressBridge, 'join'>,
    overlayCount: (id: TaskId) => number | undefined,
    log: Log,
  ) {
    this.kind = inner.kind;
    this.#inner = inner;
    this.#egress = egress;
    this.#overlayCount = overlayCount;
    this.#log = log;
    if (inner.exec !== undefined) this.exec = inner.exec.bind(inner);
    if (inner.stats !== undefined) this.stats = inner.stats.bind(inner);
    if (inner.top !== undefined) this.top = inner.top.bind(inner);
  }

  async prepare(
    task: RuntimeTask,
    signal: AbortSignal,
    onPull?: () => void,
  ): Promise<PreparedTask> {
    const prepared = await this.#inner.prepare(task, signal, onPull);
    const overlayCount = this.#overlayCount(task.id);
    if (prepared.netns === undefined || overlayCount === undefined) return prepared;
    try {
      await this.#egress.join(prepared.netns, overlayCount);
    } catch (error) {
      // The task's overlay networks work without it.
      this.#log.warn(
        { task: task.id, error: (error as Error).message },
        'no external connectivity for task',
      );
    }
    return prepared;
  }

  describe() {
    return this.#inner.describe();
  }

  start(id: TaskId) {
    return this.#inner.start(id);
  }

  stop(...how: Parameters<Runtime['stop']>) {
    return this.#inner.stop(...how);
  }

  remove(id: TaskId) {
    return this.#inner.remove(id);
  }

  list() {
    return this.#inner.list();
  }

  onEvent(...listener: Parameters<Runtime['onEvent']>) {
    return this.#inner.onEvent(...listener);
  }

  logs(...query: Parameters<Runtime['logs']>) {
    return this.#inner.logs(...query);
  }

  close() {
    return this.#inner.close();
  }
}
