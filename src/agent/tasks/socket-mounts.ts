/** Gives the agent's API to tasks that mount Docker's socket, and keeps these mounts working (ADR 39). */

import { execFile } from 'node:child_process';
import { readlink, stat } from 'node:fs/promises';
import { basename, dirname, join, normalize, resolve } from 'node:path';
import { errorMessage } from '../../base/error.ts';
import { builtProgram } from '../../base/io/package-root.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Logger } from '../../base/logger.ts';
import { isHostImage } from '../../model/host-image.ts';
import { readLabel } from '../../model/labels.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import { type Mount, type TaskObject, taskName } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { canonicalSource, readSocketRights } from '../../model/task-socket.ts';
import { expandContainer, type TemplateNode } from '../../model/templates.ts';
import type { RuntimeTask } from '../../runtime/index.ts';
import { type AcceptCaller, RoleSockets } from './role-sockets.ts';

const DOCKER_SOCKET = '/run/docker.sock';
const REMOUNT_MS_MAX = 20_000;
/** The kernel's limit for one path. */
const LINKS_MAX = 40;

export interface SocketPaths {
  readonly agent: string;
  /** The agent's runtime directory. */
  readonly runDir: string;
  /** The value of `--engine-socket`. */
  readonly configuredEngine: string | undefined;
  /** Returns the socket of the engine that the agent uses, if it has found one. */
  engine(): string | undefined;
  readonly accept: AcceptCaller;
}

/** Redirects tasks' mounts of the Docker socket to the agent's API, and repairs stale mounts in running tasks. */
export class SocketMounts {
  readonly roles: RoleSockets;
  readonly #paths: SocketPaths;
  readonly #agent: string;
  readonly #node: TemplateNode;
  readonly #log: Logger;
  readonly #problems = new Map<TaskId, DetectedProblem>();
  /** Tasks whose repair waits or runs. Repairs run one by one, because each may start a process. */
  readonly #queued = new Set<string>();
  #last = Promise.resolve();

  constructor(paths: SocketPaths, node: TemplateNode, log: Logger) {
    this.#paths = paths;
    this.#agent = resolve(paths.agent);
    this.#node = node;
    this.#log = log;
    this.roles = new RoleSockets(join(paths.runDir, 'sockets', node.id), paths.accept, log);
  }

  /** Returns the task with the real sources of its mounts of Docker's socket. */
  mapSources(task: RuntimeTask, assigned: TaskObject): RuntimeTask {
    const requested = task.container.mounts;
    if (requested === undefined) return task;
    const all = [...requested, ...this.#impliedMounts(requested, assigned)];
    const mounts = all.map((mount) => this.#map(mount, assigned));
    return { ...task, container: { ...task.container, mounts } };
  }

  /**
   * Mounts this agent's sockets in running tasks that should have one and have another file, such as the deleted socket of
   * the previous agent. Never rejects.
   *
   * @param pids Process of each running task that is to be checked.
   */
  repair(tasks: readonly TaskObject[], pids: ReadonlyMap<TaskId, number>): Promise<void> {
    for (const task of tasks) {
      const pid = pids.get(task.id);
      const key = `${task.id} ${pid}`;
      if (pid === undefined || task.spec.container.mounts === undefined || this.#queued.has(key))
        continue;
      this.#queued.add(key);
      this.#last = this.#last
        .then(() => this.#repairTask(task, pid))
        .finally(() => this.#queued.delete(key));
    }
    return this.#last;
  }

  /** Returns a sentence for each of the given tasks whose mount could not be repaired, and forgets other tasks. */
  problems(running: readonly TaskObject[]): DetectedProblem[] {
    const ids = new Set(running.map(({ id }) => id));
    for (const id of this.#problems.keys()) if (!ids.has(id)) this.#problems.delete(id);
    return [...this.#problems.values()];
  }

  #socketOf({ id, serviceLabels }: TaskObject): string {
    return readSocketRights(serviceLabels) === undefined ? this.#agent : this.roles.pathOf(id);
  }

  /**
   * Returns a mount of Docker's socket for each mount of its directory, through which cAdvisor and others look for the API.
   * A role does not apply to a directory, and a mount inside a shared one would propagate to the host.
   */
  #impliedMounts(mounts: readonly Mount[], { spec, serviceLabels }: TaskObject): Mount[] {
    if (isHostImage(spec.container.image)) return [];
    if (readLabel('shoal.docker-socket', serviceLabels) !== 'agent') return [];
    const taken = new Set(mounts.map(({ target }) => canonicalSource(target)));
    const implied = mounts.flatMap(({ type, source = '', target: dir, bind }): Mount[] => {
      if (type !== 'bind' || canonicalSource(source) !== dirname(DOCKER_SOCKET)) return [];
      const target = join(dir, basename(DOCKER_SOCKET));
      if (bind?.propagation?.endsWith('shared') || taken.has(canonicalSource(target))) return [];
      return [{ type, source: DOCKER_SOCKET, target, readOnly: true }];
    });
    return implied.length > 0 && listensAtDockerSocket(this.#paths.engine()) ? implied : [];
  }

  #map(mount: Mount, task: TaskObject): Mount {
    if (mount.type !== 'bind' || mount.source?.startsWith('/') !== true) return mount;
    const { configuredEngine, engine } = this.#paths;
    const path = canonicalSource(mount.source);
    const isDockers =
      path === DOCKER_SOCKET ||
      (configuredEngine !== undefined && path === canonicalSource(resolve(configuredEngine)));
    if (!isDockers && path !== canonicalSource(this.#agent)) return mount;
    const wantsEngine =
      isDockers && readLabel('shoal.docker-socket', task.serviceLabels) === 'engine';
    // A folder in the place of a missing socket would keep its server from starting.
    const { createMountpoint: _, ...bind } = mount.bind ?? {};
    return {
      ...mount,
      bind,
      source: wantsEngine ? (engine() ?? mount.source) : this.#socketOf(task),
    };
  }

  async #repairTask(task: TaskObject, pid: number): Promise<void> {
    const socket = this.#socketOf(task);
    try {
      const { mounts = [] } = expandContainer(task, this.#node);
      const implied = new Set(this.#impliedMounts(mounts, task));
      for (const requested of [...mounts, ...implied]) {
        const mount = this.#map(requested, task);
        if (mount.type !== 'bind' || mount.source !== socket) continue;
        const current = await resolveIn(`/proc/${pid}/root`, mount.target);
        if (await isSameFile(socket, current)) continue;
        // A task that was started without this mount keeps the engine.
        if (implied.has(requested) && (await isSameFile(this.#paths.engine() ?? '', current)))
          continue;
        await remount(pid, socket, mount);
        this.#log.info({ task: task.id, target: mount.target }, 'API socket mounted again');
      }
      this.#problems.delete(task.id);
    } catch (error) {
      const hasExited = (await stat(`/proc/${pid}/root`).catch(() => undefined)) === undefined;
      if (hasExited || this.#problems.has(task.id)) return;
      const message = errorMessage(error);
      this.#log.warn({ task: task.id, error: message }, 'mounting the API socket failed');
      const fields = { task: taskName(task), service: task.serviceName, error: message };
      this.#problems.set(task.id, createProblem('task_blocked/socket', fields));
    }
  }
}

/**
 * Whether Docker's socket exists as a mount point. The container runtime would otherwise create a file there, or fail in a
 * read-only directory. An engine may have its own `/run`, as in a lab, so this looks at the path that it has bound.
 */
function listensAtDockerSocket(engineSocket = ''): boolean {
  return (
    basename(engineSocket) === basename(DOCKER_SOCKET) &&
    / (?:\/var)?\/run\/docker\.sock$/m.test(readOrEmpty('/proc/net/unix'))
  );
}

async function isSameFile(one: string, other: string): Promise<boolean> {
  const [a, b] = await Promise.all([stat(one, { bigint: true }), stat(other, { bigint: true })]);
  return a.dev === b.dev && a.ino === b.ino;
}

/** Follows links as a process with this root folder does. The kernel would take absolute ones from the agent's root. */
async function resolveIn(root: string, path: string): Promise<string> {
  const rest = normalize(path).split('/').reverse();
  let resolved = '/';
  let links = 0;
  for (let name = rest.pop(); name !== undefined; name = rest.pop()) {
    if (name === '' || name === '.') continue;
    const next = name === '..' ? dirname(resolved) : join(resolved, name);
    const link = await readlink(root + next).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EINVAL') throw new Error(`${next} cannot be read: ${error.code}`);
    });
    if (link === undefined) resolved = next;
    else {
      if (++links > LINKS_MAX) throw new Error(`${path} has too many links`);
      if (link.startsWith('/')) resolved = '/';
      rest.push(...link.split('/').reverse());
    }
  }
  return root + resolved;
}

function remount(pid: number, source: string, { target, readOnly }: Mount): Promise<void> {
  const args = [builtProgram('remount.js'), `${pid}`, source, target, readOnly ? 'ro' : 'rw'];
  const limit = { timeout: REMOUNT_MS_MAX, killSignal: 'SIGKILL' } as const;
  return new Promise((done, fail) => {
    execFile(process.execPath, args, limit, (error, _output, reason) => {
      if (error === null) done();
      else fail(new Error(reason.trim() || `no result within ${REMOUNT_MS_MAX / 1000} s`));
    });
  });
}
