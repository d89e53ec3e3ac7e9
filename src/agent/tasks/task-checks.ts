import { request } from 'node:http';
import { Socket } from 'node:net';
import { formatHostPort } from '../../base/host-port.js';
import { CoreDriver } from '../../base/io/driver.js';
import type { CheckConfig } from '../../model/check-labels.js';
import {
  type ChecksReady,
  type ProbeAnswer,
  passesProbe,
  TaskChecks,
  type TaskProbe,
} from '../../runtime/index.js';

export interface CheckTarget {
  readonly serviceId: string;
  readonly netns: string;
  /** IP address. */
  readonly address: string;
}

export interface NodeChecksDependencies {
  readonly seed: number;
  /** The service's current health check, if any. */
  checkOf(serviceId: string, taskId: string): CheckConfig | undefined;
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
      const check = this.#deps.checkOf(serviceId, id);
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
      const answer =
        target === undefined
          ? Promise.resolve('silent' as const)
          : askTask(task.check, target.address, () =>
              this.#deps.openIn(target.netns, target.address),
            );
      void answer.then((one) =>
        this.#driver.input({ kind: 'result', run, isGood: passesProbe(task.check, one) }),
      );
    }
  }
}

/** The connection preface of HTTP/2 with empty settings, which a server answers with its own (RFC 9113 §3.4). */
const H2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0', 'latin1');
const HEADER_BYTES_MAX = 1 << 18;
const H2_SETTINGS = { type: 4, typeAt: 3 };

/** Sends one probe to a task. @param open Returns the file descriptor of a TCP socket in the task's namespace. */
export function askTask(
  probe: TaskProbe,
  address: string,
  open: () => number,
): Promise<ProbeAnswer> {
  return new Promise((resolve) => {
    let socket: Socket;
    try {
      socket = new Socket({ fd: open(), readable: true, writable: true });
    } catch {
      resolve('silent');
      return;
    }
    const end = (answer: ProbeAnswer) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(answer);
    };
    const timer = setTimeout(() => end('silent'), probe.timeoutMs);
    socket.on('error', () => end('silent'));
    socket.on('close', () => end('silent'));
    if (probe.kind === 'tcp') socket.once('connect', () => end('accepted'));
    else if (probe.kind === 'http') requestHttp(socket, probe, address, end);
    else {
      socket.once('connect', () => socket.write(H2_PREFACE));
      socket.once('data', (bytes: Buffer) =>
        end(bytes[H2_SETTINGS.typeAt] === H2_SETTINGS.type ? 'accepted' : 'silent'),
      );
    }
    socket.connect({ host: address, port: probe.port });
  });
}

/** Only the response status matters; the body is not read. The parser accepts what the proxy would pass on. */
function requestHttp(
  socket: Socket,
  { path, port, host }: TaskProbe,
  address: string,
  end: (answer: ProbeAnswer) => void,
): void {
  const sent = request({
    path,
    headers: {
      host: host ?? formatHostPort({ address, port }),
      'user-agent': 'shoal-check',
      connection: 'close',
    },
    insecureHTTPParser: true,
    maxHeaderSize: HEADER_BYTES_MAX,
    createConnection: () => socket,
  });
  sent.on('error', () => end('silent'));
  sent.once('response', ({ statusCode = 0 }) => end(statusCode));
  sent.end();
}
