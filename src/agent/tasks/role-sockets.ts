/** Listens on a socket of its own for each task whose mount of Docker's socket has a role (ADR 39). */
import { mkdirSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { errorMessage } from '../../base/error.ts';
import { listenForContainers } from '../../base/io/selinux.ts';
import type { Logger } from '../../base/logger.ts';
import type { Caller } from '../../model/access.ts';
import type { TaskObject } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { readSocketRights } from '../../model/task-socket.ts';

/** One task must not use up the agent's file descriptors. */
const CONNECTIONS_MAX = 128;

export type AcceptCaller = (socket: Socket, caller: () => Caller) => void;

/** Owns the per-task API sockets, and keeps them in sync with the node's tasks. */
export class RoleSockets {
  readonly #folder: string;
  readonly #accept: AcceptCaller;
  readonly #log: Logger;
  readonly #servers = new Map<TaskId, { close(): void }>();

  /** Deletes the sockets that a killed agent has left in `folder`. */
  constructor(folder: string, accept: AcceptCaller, log: Logger) {
    this.#folder = folder;
    this.#accept = accept;
    this.#log = log;
    rmSync(folder, { recursive: true, force: true });
  }

  pathOf(id: TaskId): string {
    return join(this.#folder, id);
  }

  /** Listens for exactly these tasks. A task whose socket cannot be made does not start, because its mount has no source. */
  update(tasks: readonly TaskObject[]): void {
    const unused = new Map(this.#servers);
    for (const task of tasks) {
      if (task.spec.container.mounts === undefined || unused.delete(task.id)) continue;
      const rights = readSocketRights(task.serviceLabels);
      if (rights)
        this.#listen(task.id, { ...rights, name: task.serviceName, via: 'task', from: '' });
    }
    for (const [id, server] of unused) {
      this.#servers.delete(id);
      server.close();
    }
    if (unused.size > 0 && this.#servers.size === 0)
      rmSync(this.#folder, { recursive: true, force: true });
  }

  /** The socket is open to whichever user the task has. On the host only root passes its folder. */
  #listen(id: TaskId, caller: Caller): void {
    const onError = (error: unknown) =>
      this.#log.warn({ task: id, error: errorMessage(error) }, 'API socket of a task failed');
    const open = new Set<Socket>();
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      open.add(socket.once('close', () => open.delete(socket)));
      this.#accept(socket, () => caller);
    });
    server.maxConnections = CONNECTIONS_MAX;
    server.on('error', onError);
    const close = () => {
      server.close();
      // The task may have passed a connection to a process that outlives it.
      for (const socket of open) socket.destroy();
    };
    this.#servers.set(id, { close });
    try {
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      const path = this.pathOf(id);
      listenForContainers(path, () =>
        server.listen({ path, readableAll: true, writableAll: true }),
      );
    } catch (error) {
      onError(error);
    }
  }
}
