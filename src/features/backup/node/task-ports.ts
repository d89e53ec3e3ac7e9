import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { listeningPorts } from '../../../dataplane/io/index.ts';
import type { TaskId } from '../../../model/swarm-model.ts';

/** Returns whether the task has a TCP port other than on loopback, or `undefined` if it is not running on this node. */
export function isListening(
  { node }: Pick<AgentParts, 'node'>,
  taskId: string,
): boolean | undefined {
  const status = node.active?.tasks?.worker.status(taskId as TaskId);
  if (status?.state !== 'running' || !status.container?.pid) return undefined;
  try {
    return listeningPorts(`/proc/${status.container.pid}/ns/net`, 'tcp').size > 0;
  } catch {
    // The process has just exited.
    return undefined;
  }
}
