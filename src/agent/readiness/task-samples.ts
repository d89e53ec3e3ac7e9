import { attempt } from '../../base/attempt.ts';
import { dropOldest } from '../../base/collections.ts';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import { SAMPLED_PORTS_MAX, type TaskSample } from '../../model/readiness-evidence.ts';
import type { TaskObject } from '../../model/service-model.ts';
import {
  passesProbe,
  routeOfProbe,
  type TaskNetworks,
  type TaskProbe,
} from '../../runtime/index.ts';
import type { ReadinessDependencies } from './watched-task.ts';

/** The last sample delays a task's stop by at most this time. */
const FINAL_SAMPLE_MS_MAX = 1000;
const FINAL_SAMPLES_MAX = 1024;

export interface SampleDependencies extends Pick<ReadinessDependencies, 'listeningPorts' | 'ask'> {
  /** Returns `undefined` for a task that has not reported any port. */
  probesOf(task: TaskObject): readonly TaskProbe[] | undefined;
  /** @throws Error if the namespace is gone. */
  connectedPorts(netns: string): readonly number[];
}

/**
 * Samples how this node's tasks serve, so that new tasks can be compared with them. A stop-first update ends a task
 * before its successor starts, so each task is also sampled when it drains.
 */
export class TaskSamples {
  readonly #deps: SampleDependencies;
  readonly #live = new Map<string, { readonly task: TaskObject; readonly netns: string }>();
  readonly #final = new Map<string, Promise<TaskSample | undefined>>();

  constructor(dependencies: SampleDependencies) {
    this.#deps = dependencies;
  }

  extend(inner: TaskNetworks): TaskNetworks {
    return {
      wire: (task, netns, endpoint) => {
        this.#live.set(task.id, { task, netns });
        this.#final.delete(task.id);
        return inner.wire(task, netns, endpoint);
      },
      unwire: (id) => {
        this.#live.delete(id);
        inner.unwire(id);
      },
      announce: (id) => inner.announce(id),
      drain: async (id) => {
        const drained = inner.drain(id);
        const live = this.#live.get(id);
        if (live === undefined || this.#deps.probesOf(live.task) === undefined) return drained;
        const sample = waitAtMost(FINAL_SAMPLE_MS_MAX, this.take(id));
        dropOldest(this.#final.set(id, sample), FINAL_SAMPLES_MAX);
        await Promise.all([drained, sample]);
      },
    };
  }

  /** Resolves to `undefined` if the task is unknown, or has exited by itself. */
  async take(taskId: string): Promise<TaskSample | undefined> {
    const live = this.#live.get(taskId);
    if (live === undefined || this.#final.has(taskId)) return this.#final.get(taskId);
    const { task, netns } = live;
    const { listeningPorts, connectedPorts, probesOf, ask } = this.#deps;
    const bound = (ports: Iterable<number>) =>
      [...new Set(ports)].sort((a, b) => a - b).slice(0, SAMPLED_PORTS_MAX);
    const ports = attempt(() => ({
      tcp: bound(listeningPorts(netns, 'tcp')),
      udp: bound(listeningPorts(netns, 'udp')),
      connected: bound(connectedPorts(netns)),
    }));
    if (ports === undefined) return undefined;
    const address = withoutPrefix(task.networks[0]?.addresses[0] ?? '');
    const responses = (probesOf(task) ?? [])
      .filter(({ port }) => ports.tcp.includes(port))
      .map(async (probe) => {
        const answer = await ask(probe, netns, address);
        return { route: routeOfProbe(probe), answer, passes: passesProbe(probe, answer) };
      });
    return { ...ports, responses: await Promise.all(responses) };
  }
}
