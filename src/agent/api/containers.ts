import {
  ApiError,
  type ContainerBackend,
  type ContainerNetworks,
  type HostContainers,
  type SwarmNodes,
  type Upstream,
} from '../../api/index.ts';
import { isTerminal, type TaskObject, taskName } from '../../model/service-model.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { TaskInsight } from '../../model/task-process.ts';
import { type KnownTask, type Runtime, RuntimeError } from '../../runtime/index.ts';
import type { Engine } from '../host/engine.ts';
import { DOCKER_PREFIX } from '../peers/peer-protocol.ts';
import { peerUpstream } from '../peers/peer-upstream.ts';
import { type OwnNode, requireSwarm } from '../swarm/swarm-view.ts';
import { listHostPorts, localTask } from './local-tasks.ts';

/** Shorter references are not matched against prefixes of ids. */
const PREFIX_CHARS_MIN = 6;

/** Locates containers for the Docker API: in the engine, the host runtime, or on another node. */
export function createContainerBackend(
  node: OwnNode,
  engine: Engine | undefined,
  hostRuntime: Runtime | undefined,
  networks: ContainerNetworks | undefined,
): ContainerBackend {
  return {
    engine: () => (engine?.socketPath === undefined ? undefined : engine),
    ...(networks && { networks }),
    ...(hostRuntime && { host: hostContainers(hostRuntime as Runtime & TaskInsight, node) }),
    findRemote(ref) {
      const manager = node.active?.manager;
      if (manager === undefined) return undefined;
      const task = findTask(manager.tasks(), ref);
      if (task?.nodeId === undefined || task.nodeId === node.active?.identity.nodeId) {
        return undefined;
      }
      return {
        nodeId: task.nodeId,
        containerId: task.status.container?.id ?? taskName(task),
        ...(task.id.startsWith(ref) && { task }),
      };
    },
    restartTask: async (taskId, how) =>
      (await node.active?.tasks?.worker.restart(taskId as TaskId, how).catch(throwForApi)) ?? false,
    node(nodeId) {
      const name =
        node.active?.assignments.nodes.find(({ id }) => id === nodeId)?.hostname ?? nodeId;
      return {
        ...nodeUpstream(node, nodeId, DOCKER_PREFIX, 'client'),
        name: `node ${name}`,
        tooOldText: `the task runs on node ${name}, whose agent does not accept this command from other nodes: run it on ${name}, or upgrade that agent`,
      };
    },
  };
}

export function swarmNodes(node: OwnNode): SwarmNodes {
  return {
    list() {
      const { identity, assignments } = requireSwarm(node);
      return assignments.nodes.map((entry) => ({ ...entry, isSelf: entry.id === identity.nodeId }));
    },
    upstream: (nodeId, user = 'agent') => nodeUpstream(node, nodeId, '', user),
  };
}

/** The Docker API of another node, through a tunnel. @param user Selects the budget of tunnels. */
export function nodeUpstream(
  node: OwnNode,
  nodeId: string,
  prefix: string,
  user: 'agent' | 'client',
): Upstream {
  return peerUpstream(nodeId, prefix, async (signal) => {
    const { active } = node;
    if (active === undefined)
      throw new SwarmError(
        { code: 'SWARM_INACTIVE' },
        "this node is no longer part of a swarm: join one with 'shoal swarm join'",
      );
    const { gossip } = active;
    return user === 'agent'
      ? gossip.openTunnel(nodeId, signal)
      : gossip.openClientTunnel(nodeId, signal);
  });
}

/** Finds a task by container name, or by a unique prefix of its own or its container's id. */
function findTask(tasks: readonly TaskObject[], ref: string): TaskObject | undefined {
  const name = ref.replace(/^\//, '');
  const byName = tasks.find((task) => taskName(task) === name);
  if (byName !== undefined || name.length < PREFIX_CHARS_MIN) return byName;
  const matches = tasks.filter(
    ({ id, status }) => id.startsWith(name) || status.container?.id.startsWith(name) === true,
  );
  const running = matches.filter(({ status }) => !isTerminal(status.state));
  const candidates = running.length > 0 ? running : matches;
  return candidates.length === 1 ? candidates[0] : undefined;
}

function hostContainers(runtime: Runtime & TaskInsight, node: OwnNode): HostContainers {
  return {
    async list() {
      const known = await runtime.list();
      return known.map((task) => hostContainer(task, localTask(node, task.id)));
    },
    stop: (id, how) => runtime.stop(id, how).catch(throwForApi),
    logs: (...request) => runtime.logs(...request),
    remove: (id) => runtime.remove(id),
    exec: (...request) => runtime.exec(...request),
    stats: (id) => runtime.stats(id),
    top: (id) => runtime.top(id),
  };
}

function throwForApi(error: unknown): never {
  if (!(error instanceof RuntimeError)) throw error;
  const code = error.code === 'RUNTIME_REJECTED' ? 'API_BAD_REQUEST' : 'API_CONFLICT';
  throw new ApiError({ code }, error.message, { cause: error });
}

/** @param task Has the spec, which the runtime does not keep. */
function hostContainer(known: KnownTask, task: TaskObject | undefined) {
  const { container } = task?.spec ?? {};
  const { id: taskId, containerId: id, labels, startedAtMs } = known;
  const finishedAtMs = known.state === 'exited' ? task?.endedAtMs : undefined;
  return {
    ...known,
    id,
    taskId,
    name: labels['com.docker.swarm.task.name'] ?? taskId,
    image: container?.image ?? 'host',
    command: [...(container?.command ?? []), ...(container?.args ?? [])],
    env: container?.env ?? [],
    tty: container?.tty ?? false,
    ports: known.state === 'running' ? listHostPorts(task) : [],
    createdAtMs: task?.createdAtMs ?? startedAtMs ?? 0,
    ...(finishedAtMs !== undefined && { finishedAtMs }),
  };
}
