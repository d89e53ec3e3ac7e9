import type { Assigned } from '../../../agent/network/attachment.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { groupBy } from '../../../base/collections.ts';
import { listeningPorts } from '../../../dataplane/io/index.ts';
import { LISTED_MAX, type NonListeningTask } from '../index.ts';

/** The kernel walks all sockets of the host for each look, so a report takes only a few. */
const LOOKS_MAX = 8;
const MEMORY_MS = { listening: 600_000, notListening: 3000 };

type OtherPorts = Pick<NonListeningTask, 'listensOn' | 'onLoopback'>;

type Targets = readonly (readonly number[])[];

interface Look {
  readonly atMs: number;
  /** `others` is absent if the task listens on a target port. */
  readonly others: OtherPorts | undefined;
}

interface ListenOptions {
  /** A task does not count as running until it listens, so those that wait for that are looked at too. */
  readonly isProbed?: boolean;
  readonly protocol?: 'tcp' | 'udp';
}

/** Finds the services whose tasks on this node all lack a group of target ports. A standby alone may lack them. */
export class ListenWatch {
  /** The key is the task with its target ports. */
  #looks = new Map<string, Look>();
  readonly #targetsOf: (assigned: Assigned) => Targets;
  readonly #isProbed: boolean;
  readonly #protocol: 'tcp' | 'udp';

  /** @param targetsOf By default the targets of the published TCP ports are one group. */
  constructor(
    targetsOf = ({ ports }: Assigned): Targets => (ports?.tcp?.length ? [ports.tcp] : []),
    { isProbed = false, protocol = 'tcp' }: ListenOptions = {},
  ) {
    this.#protocol = protocol;
    this.#isProbed = isProbed;
    this.#targetsOf = targetsOf;
  }

  /** @param failing The ports of these services fail, so an old look at their tasks is worth nothing. */
  find(
    { attachments, assignments, tasks }: SwarmView<'attachments' | 'tasks'>,
    failing: ReadonlySet<string>,
  ): NonListeningTask[] {
    const nowMs = performance.now();
    const byId = new Map(assignments.tasks.map((task) => [task.id as string, task]));
    const candidates = attachments
      .list()
      .flatMap(({ assigned, netns }) => {
        const task = byId.get(assigned?.service?.taskId ?? '');
        const status = task && tasks?.worker.status(task.id);
        const targets = task && assigned ? this.#targetsOf(assigned) : [];
        const waits =
          this.#isProbed && status?.state === 'starting' && status.health !== 'starting';
        const isUp =
          (status?.state === 'running' || waits) && assigned?.endpointState !== 'draining';
        if (!task || !isUp || netns === undefined || targets.length === 0) return [];
        const { id: taskId, serviceName: service } = task;
        const key = `${taskId} ${targets}`;
        return { key, service, netns, targets, waits, startedMs: status.atMs };
      })
      .sort((a, b) => Number(a.waits) - Number(b.waits) || a.startedMs - b.startedMs);
    const before = this.#looks;
    const lookedMs = (key: string) => before.get(key)?.atMs ?? -1;
    this.#looks = new Map();
    let looks = 0;
    const lookAt = ({ key, service, netns, targets }: (typeof candidates)[number]) => {
      let look = before.get(key);
      const isSuspect = look?.others !== undefined || failing.has(service);
      const isDue =
        !look || nowMs - look.atMs > MEMORY_MS[isSuspect ? 'notListening' : 'listening'];
      if (isDue && looks++ < LOOKS_MAX)
        look = { atMs: nowMs, others: findOtherPorts(netns, this.#protocol, targets) };
      if (look !== undefined) this.#looks.set(key, look);
      return look?.others;
    };
    return [...groupBy(candidates, ({ service }) => service).values()]
      .sort(([a], [b]) => lookedMs(a.key) - lookedMs(b.key))
      .flatMap(([oldest, ...younger]) => {
        const others = lookAt(oldest);
        if (others === undefined || !younger.slice(0, LOOKS_MAX - 1).every(lookAt)) return [];
        const since = { ageMs: Math.max(0, Date.now() - oldest.startedMs), isFirstSeen: true };
        return { service: oldest.service, ...others, since };
      })
      .slice(0, LISTED_MAX);
  }
}

function findOtherPorts(
  netns: string,
  protocol: 'tcp' | 'udp',
  targets: Targets,
): OtherPorts | undefined {
  try {
    const open = listeningPorts(netns, protocol);
    if (targets.every((group) => group.some((port) => open.has(port)))) return undefined;
    const local = listeningPorts(netns, protocol, true)
      .values()
      .filter((port) => !open.has(port))
      .toArray();
    // A port that was opened between the two looks is not on loopback.
    const again = local.length > 0 ? listeningPorts(netns, protocol) : open;
    const onLoopback = local.filter((port) => !again.has(port)).slice(0, LISTED_MAX);
    return { listensOn: [...open].slice(0, LISTED_MAX), onLoopback };
  } catch {
    // The task has ended.
    return undefined;
  }
}
