import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import { readInterfaceCounters } from '../../base/io/interface-counters.ts';
import type { TaskStats } from '../../model/task-process.ts';
import { flagOf, GRACE_MS_MAX, parseStop } from '../core/parameters.ts';
import { conflict, notSupported } from '../wire/errors.ts';
import {
  type HostContainer,
  hostInspectJson,
  hostStatsJson,
  hostTopJson,
} from '../wire/host-container-json.ts';
import { encodeLines } from '../wire/log-frames.ts';
import { type Call, empty, json, type Reply } from './call.ts';
import type { HostContainers } from './container-backend.ts';
import { networkStatsJson } from './container-stats.ts';
import { HostExecs, requireRunning } from './host-exec.ts';
import { readLogQuery } from './logs.ts';
import { watchClose } from './long-operation.ts';

/** Docker's default. */
const STOP_GRACE_MS = 10_000;
const STATS_INTERVAL_MS = 1_000;
const WAIT_INTERVAL_MS = 250;

/** Docker's containers API for tasks of the host runtime. */
export class HostRoutes {
  readonly execs: HostExecs;
  readonly #host: HostContainers;

  constructor(host: HostContainers) {
    this.#host = host;
    this.execs = new HostExecs(host);
  }

  all(): Promise<readonly HostContainer[]> {
    return this.#host.list();
  }

  /** Finds a container by its full id or name, or by an unambiguous prefix of the id. */
  async find(ref: string): Promise<HostContainer | undefined> {
    const containers = await this.#host.list();
    const name = ref.replace(/^\//, '');
    const exact = containers.find((one) => one.id === name || one.name === name);
    if (exact !== undefined || !/^[0-9a-f]+$/.test(name)) return exact;
    const matches = containers.filter(({ id }) => id.startsWith(name));
    return matches.length === 1 ? matches[0] : undefined;
  }

  /** @param verb Last part of `/containers/{id}/{verb}`; empty without one. */
  async serve(method: string, verb: string, container: HostContainer, call: Call): Promise<Reply> {
    const { taskId } = container;
    switch (`${method} ${verb}`) {
      case 'GET json':
        return json(hostInspectJson(container));
      case 'GET logs':
        return this.#logs(container, call);
      case 'GET top':
        requireRunning(container);
        return json(hostTopJson(await this.#host.top(taskId)));
      case 'GET stats':
        return this.#stats(container, call);
      case 'POST stop':
        await this.#host.stop(taskId, { graceMs: STOP_GRACE_MS, ...parseStop(call.query) });
        return empty(204);
      // The gateway restarts tasks that run.
      case 'POST restart':
      case 'POST start':
        if (verb === 'start' && container.state === 'running') return empty(304);
        throw conflict(
          `${container.name} is not a running task, and only managers start tasks: use "docker service update --force"`,
        );
      case 'POST kill':
        return this.#kill(container, call);
      case 'POST wait':
        return this.#wait(container);
      case 'POST exec':
        return json(this.execs.create(container, await call.body()), 201);
      case 'DELETE ':
        if (container.state === 'running' && !flagOf(call.query, 'force'))
          throw conflict(
            `You cannot remove a running container ${container.id}. Stop the container before attempting removal or force remove`,
          );
        await this.#host.remove(taskId);
        return empty(204);
      default:
        throw notSupported(
          `tasks of the host runtime do not support ${verb === '' ? method : verb}: ${container.name} is a host process, not a container`,
        );
    }
  }

  /** Waits for the exit after SIGKILL only: the task may handle or ignore any other signal. */
  async #kill(container: HostContainer, call: Call): Promise<Reply> {
    const signal = call.query.get('signal') || 'SIGKILL';
    const isKill = /^(?:SIG)?KILL$|^9$/i.test(signal);
    requireRunning(container);
    if (isKill) await this.#host.stop(container.taskId, { signal: 'SIGKILL', graceMs: 0 });
    else {
      // An unknown signal is refused at once.
      await Promise.race([
        this.#host.stop(container.taskId, { signal, graceMs: GRACE_MS_MAX }),
        setImmediate(),
      ]);
    }
    return empty(204);
  }

  #wait(container: HostContainer): Reply {
    return {
      kind: 'raw',
      serve: async (_request, response) => {
        response.writeHead(200, { 'Content-Type': 'application/json' });
        response.flushHeaders();
        let last: HostContainer | undefined = container;
        while (last?.state === 'running' && !response.destroyed) {
          await delay(WAIT_INTERVAL_MS);
          last = await this.find(container.id);
        }
        response.end(`${JSON.stringify({ StatusCode: last?.exitCode ?? 0 })}\n`);
      },
    };
  }

  #logs(container: HostContainer, call: Call): Reply {
    const query = readLogQuery(call);
    const format = { timestamps: flagOf(call.query, 'timestamps'), framed: !container.tty };
    return {
      kind: 'raw',
      serve: async (_request, response) => {
        const closed = watchClose(response);
        const type = container.tty ? 'raw' : 'multiplexed';
        response.writeHead(200, { 'Content-Type': `application/vnd.docker.${type}-stream` });
        response.flushHeaders();
        for await (const lines of this.#host.logs(container.taskId, query, closed)) {
          if (!response.write(encodeLines(lines, format)))
            await once(response, 'drain', { signal: closed }).catch(() => undefined);
        }
        response.end();
      },
    };
  }

  #stats(container: HostContainer, call: Call): Reply {
    const isStream = call.query.get('stream') === null || flagOf(call.query, 'stream');
    const isOneShot = flagOf(call.query, 'one-shot');
    return {
      kind: 'raw',
      serve: async (_request, response) => {
        let previous: TaskStats | undefined;
        response.writeHead(200, { 'Content-Type': 'application/json' });
        for (;;) {
          const stats = await this.#host.stats(container.taskId).catch(() => undefined);
          if (stats === undefined && previous !== undefined) break;
          // A single sample that is not one-shot needs a previous one, for the CPU percentage.
          const isSent = isStream || isOneShot || previous !== undefined || stats === undefined;
          const value = {
            ...hostStatsJson(container, stats, previous, availableParallelism()),
            networks: networkStatsJson(readInterfaceCounters(container.pid) ?? []),
          };
          if (isSent) response.write(`${JSON.stringify(value)}\n`);
          if (stats === undefined || (!isStream && isSent) || response.destroyed) break;
          previous = stats;
          await delay(STATS_INTERVAL_MS);
        }
        response.end();
      },
    };
  }
}
