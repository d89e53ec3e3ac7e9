import { request } from 'node:http';
import { Socket } from 'node:net';
import { formatHostPort } from '../../base/host-port.js';
import { CoreDriver } from '../../base/io/driver.js';
import type { CheckConfig } from '../../model/check-labels.js';
import { type ChecksReady, TaskChecks } from '../../runtime/index.js';

export interface CheckTarget {
  readonly serviceId: string;
  readonly netns: string;
  /** IP address. */
  readonly address: string;
}

export interface NodeChecksDependencies {
  readonly seed: number;
  /** The service's current health check, if any. */
  checkOf(serviceId: string): CheckConfig | undefined;
  /** Creates a TCP socket in the namespace and returns its file descriptor. @throws Error if the namespace is gone. */
  openIn(netns: string, address: string): number;
  /** Called when a task becomes unhealthy or healthy. */
  changed(taskId: string, isFailing: boolean): void;
}

/**
 * Active health checks of this node's tasks, configured by labels of their services.
 *
 * Only the node that runs a task checks it, from inside the task's namespace. The result is published with the
 * task's endpoint record, for the load balancers of all nodes.
 */
export class NodeChecks {
  readonly #deps: NodeChecksDependencies;
  readonly #core: TaskChecks;
  readonly #driver: CoreDriver<Parameters<TaskChecks['step']>[0], ChecksReady>;
  readonly #targets = new Map<string, CheckTarget>();

  constructor(dependencies: NodeChecksDependencies) {
    this.#deps = dependencies;
    this.#core = new TaskChecks(dependencies.seed);
    this.#driver = new CoreDriver(this.#core, (ready) => this.#perform(ready));
  }

  add(taskId: string, target: CheckTarget): void {
    this.#targets.set(taskId, target);
    this.update();
  }

  remove(taskId: string): void {
    if (this.#targets.delete(taskId)) this.update();
  }

  /** Applies changes of the services' labels. */
  update(): void {
    const tasks = [...this.#targets].flatMap(([id, { serviceId }]) => {
      const check = this.#deps.checkOf(serviceId);
      return check === undefined ? [] : [{ id, check }];
    });
    this.#driver.input({ kind: 'tasks', tasks });
  }

  stats(): TaskChecks['counts'] & TaskChecks['totals'] {
    return { ...this.#core.counts, ...this.#core.totals };
  }

  close(): void {
    this.#driver.stop();
  }

  #perform({ changes, starts }: ChecksReady): void {
    for (const { id, isFailing } of changes) this.#deps.changed(id, isFailing);
    for (const { run, task } of starts) {
      const target = this.#targets.get(task.id);
      const result =
        target === undefined ? Promise.resolve(false) : this.#check(task.check, target);
      void result.then((isGood) => this.#driver.input({ kind: 'result', run, isGood }));
    }
  }

  #check(check: CheckConfig, { netns, address }: CheckTarget): Promise<boolean> {
    return new Promise((resolve) => {
      let socket: Socket;
      try {
        socket = new Socket({
          fd: this.#deps.openIn(netns, address),
          readable: true,
          writable: true,
        });
      } catch {
        resolve(false);
        return;
      }
      const end = (isGood: boolean) => {
        clearTimeout(timer);
        socket.destroy();
        resolve(isGood);
      };
      const timer = setTimeout(() => end(false), check.timeoutMs);
      socket.on('error', () => end(false));
      socket.on('close', () => end(false));
      if (check.kind === 'tcp') socket.once('connect', () => end(true));
      else requestHttp(socket, check, address, end);
      socket.connect({ host: address, port: check.port });
    });
  }
}

/** Only the response status matters; the body is not read. */
function requestHttp(
  socket: Socket,
  { path, port, status }: CheckConfig,
  address: string,
  end: (isGood: boolean) => void,
): void {
  const host = formatHostPort({ address, port });
  const headers = { host, 'user-agent': 'shoal-check', connection: 'close' };
  const sent = request({ path, headers, createConnection: () => socket });
  sent.on('error', () => end(false));
  sent.once('response', ({ statusCode = 0 }) =>
    end(status.some(([from, to]) => from <= statusCode && statusCode <= to)),
  );
  sent.end();
}
