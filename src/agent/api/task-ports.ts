import { Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import {
  conflict,
  json,
  plainRoute,
  type Route,
  resolveReference,
  type TaskPorts,
} from '../../api/index.ts';
import { currentIdentityOf, identifyNamespace } from '../../data-process/namespaces.ts';
import {
  inNetnsOrHere,
  listeningPorts,
  netnsPathOfPid,
  openTcpClientInNetns,
} from '../../dataplane/io/index.ts';
import { compareTaskStates } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { OwnNode } from '../swarm/swarm-view.ts';
import { nodeUpstream } from './containers.ts';
import { localTask } from './local-tasks.ts';

/** A connection inside a namespace is answered at once, unless the listener's queue is full. */
const CONNECT_MS_MAX = 5_000;

/** Connects to ports from inside the tasks' network namespaces, so neither policies nor published ports matter. */
export function taskPorts(node: OwnNode): TaskPorts {
  return {
    async connect(taskId, port) {
      let failure = 'ECONNREFUSED';
      for (const address of inNetnsOrHere(netnsOf(node, taskId), ownAddresses)) {
        // The namespace is looked up again, because the task may have ended during the last attempt.
        const outcome = await connectIn(netnsOf(node, taskId), address, port);
        if (outcome instanceof Socket) return outcome;
        if (outcome === 'ETIMEDOUT') failure = outcome;
      }
      const why = failure === 'ETIMEDOUT' ? 'does not answer on' : 'does not listen on';
      throw conflict(`task ${taskId} ${why} port ${port}`);
    },
    otherNode(ref) {
      const { assignments, identity } = node.requireActive();
      const { id } = resolveReference('node', ref, assignments.nodes, (one) => [one.hostname]);
      return id === identity.nodeId ? undefined : nodeUpstream(node, id, '', 'client');
    },
  };
}

/** The client asks here first: an agent that cannot forward ports lacks this route, and a task that cannot be reached is refused. */
export function taskPortRoutes(node: OwnNode): Route[] {
  return [
    plainRoute('GET', '/shoal/v1/tasks/:id/ports', (call) => {
      const ports = listeningPorts(netnsOf(node, call.param('id')), 'tcp', true);
      return json({ listening: [...ports].sort((a, b) => a - b) });
    }),
  ];
}

function netnsOf(node: OwnNode, taskId: string): string {
  const status = node.requireActive().tasks?.worker.status(taskId as TaskId);
  const pid = status?.state === 'running' ? status.container?.pid : undefined;
  const netns = pid ? netnsPathOfPid(pid) : undefined;
  const identity = netns && currentIdentityOf(netns);
  if (netns === undefined || identity === undefined)
    throw conflict(`task ${taskId} is not running: see 'shoal service ps SERVICE'`);
  const { desiredState = 'shutdown' } = localTask(node, taskId) ?? {};
  // The client then turns to the task's successor, and open connections can finish.
  if (compareTaskStates(desiredState, 'shutdown') >= 0)
    throw conflict(`task ${taskId} is stopping: connect to another task`);
  // Its loopback is the host's, where other programs listen too.
  if (identity === identifyNamespace(undefined))
    throw conflict(`task ${taskId} uses the network of its host: connect to that host's port`);
  return netns;
}

/** Loopback comes first. A program that binds to the address of an overlay is found on that. */
function ownAddresses(): string[] {
  return Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ scopeid }) => !scopeid)
    .sort((a, b) => Number(b.internal) - Number(a.internal))
    .map(({ address }) => address);
}

/** Resolves to the name of the error if the connection fails. */
function connectIn(netns: string, host: string, port: number): Promise<Socket | string> {
  const fd = openTcpClientInNetns(netns, host);
  const socket = new Socket({ fd, readable: true, writable: true, allowHalfOpen: true });
  return new Promise((resolve) => {
    const fail = (code: string) => {
      socket.destroy();
      resolve(code);
    };
    socket.setTimeout(CONNECT_MS_MAX, () => fail('ETIMEDOUT'));
    socket.on('error', ({ code = 'EIO' }: NodeJS.ErrnoException) => fail(code));
    socket.connect({ host, port }, () => resolve(socket.setTimeout(0).setNoDelay()));
  });
}
