import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { errorCode } from '../../../base/error.ts';
import { decodeSegment, flowFilter } from '../../../dataplane/inspect/index.ts';
import {
  inNetnsOrHere,
  listeningPorts,
  netnsPathOfPid,
  RawSocket,
} from '../../../dataplane/io/index.ts';
import type { TraceObservations, Watched, WatchRequest } from '../index.ts';
import { localEndpoints, requireService } from './endpoints.ts';
import type { Keep } from './watches.ts';

const HEADERS_BYTES = 256;
const SIGHTINGS_MAX = 256;
const BUFFER_BYTES = 1 << 20;

/** Calls `work` with the namespace of each local task of the service, skipping those that have just ended. */
function forTasks<Result>(
  swarm: SwarmView<'attachments' | 'tasks'>,
  service: string,
  work: (netns: string, taskId: string) => Result,
): Result[] {
  const { id } = requireService(swarm, service);
  const tasks = new Map<string, string>();
  // A task whose ports are all in host mode may have no endpoint.
  for (const task of swarm.assignments.tasks) {
    const { container, ports } =
      (task.serviceId === id && swarm.tasks?.worker.status(task.id)) || {};
    if (container?.pid && ports?.length) tasks.set(task.id, netnsPathOfPid(container.pid));
  }
  for (const { assigned, netns } of localEndpoints(swarm))
    if (assigned?.service?.id === id && netns !== undefined)
      tasks.set(assigned.service.taskId, netns);
  return [...tasks].flatMap(([taskId, netns]) => {
    try {
      return [work(netns, taskId)];
    } catch (error) {
      if (errorCode(error) === 'NETNS_NOT_FOUND') return [];
      throw error;
    }
  });
}

export function listenersOf(swarm: SwarmView<'attachments' | 'tasks'>, service: string): Watched {
  return forTasks(swarm, service, (netns, taskId) => ({
    taskId,
    listening: [...listeningPorts(netns, 'tcp')].sort((a, b) => a - b),
  }));
}

/** Watches for the handshake of one connection, in the tasks and as VXLAN on the host's links. */
export function watchRequestOf(
  swarm: SwarmView<'attachments' | 'tasks'>,
  { service, sequence }: WatchRequest,
  keep: Keep,
): () => TraceObservations {
  const filter = flowFilter(sequence);
  const open = () => keep(RawSocket.onLink({ header: 'ip', filter, bufferBytes: BUFFER_BYTES }));
  const tasks = forTasks(swarm, service, (netns) => inNetnsOrHere(netns, open));
  const underlay = open();
  const read = (socket: RawSocket, at: TraceObservations[number]['at'], vxlanPort?: number) =>
    socket.drain(HEADERS_BYTES).flatMap(({ bytes, isOutgoing, atUs }) => {
      const segment = decodeSegment(bytes, sequence, vxlanPort);
      // A task may also be the client.
      if (segment === undefined || (at === 'task' && isOutgoing === (segment.kind === 'request')))
        return [];
      return { at, atUs, ...segment };
    });
  return () =>
    [
      ...read(underlay, 'underlay', swarm.assignments.cluster.dataPathPort),
      ...tasks.flatMap((socket) => read(socket, 'task')),
    ]
      .sort((a, b) => a.atUs - b.atUs)
      .slice(0, SIGHTINGS_MAX);
}
