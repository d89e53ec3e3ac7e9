import type { HostContainer, LocalAttachment } from '../../api/index.ts';
import type { Assignments, Manager } from '../../control/index.ts';
import { isHostPortLink } from '../../model/host-port-subnet.ts';
import type { TaskObject } from '../../model/service-model.ts';
import { viewAttachment } from '../network/attachment.ts';
import type { OwnNode } from '../swarm/swarm-view.ts';

/** The parts of a swarm that know this node's tasks. */
export interface TaskSources {
  readonly manager: Pick<Manager, 'task'> | undefined;
  readonly assignments: Pick<Assignments, 'tasks'>;
}

/** A task of this node: from the store on managers, else as it was assigned. */
export function localTask(
  { active }: { readonly active: TaskSources | undefined },
  id: string,
): TaskObject | undefined {
  return active?.manager?.task(id) ?? active?.assignments.tasks.find((task) => task.id === id);
}

/** Ports that a task publishes on its node (publish mode `host`). Workers only know those with a requested number. */
export function listHostPorts(task: TaskObject | undefined): NonNullable<HostContainer['ports']> {
  if (task === undefined) return [];
  const { ports = task.ports } = task.status;
  return ports.flatMap(({ publishMode, protocol, targetPort, publishedPort = 0 }) =>
    publishMode === 'host' && publishedPort > 0 && protocol !== 'sctp'
      ? [{ protocol, targetPort, publishedPort }]
      : [],
  );
}

/** Attachments that the managers created, with their containers as far as they are known. */
export function assignedAttachments(node: OwnNode): readonly LocalAttachment[] {
  const attachments = node.active?.attachments.list() ?? [];
  return attachments.flatMap((attachment) => {
    const { assigned } = attachment;
    if (assigned === undefined || isHostPortLink(attachment.saved)) return [];
    const view = viewAttachment(attachment);
    // Docker gives these names to the ingress endpoint.
    if (assigned.purpose === 'ingress')
      return [{ ...view, container: 'ingress-sbox', name: 'ingress-endpoint' }];
    const container = localTask(node, assigned.service?.taskId ?? '')?.status.container?.id;
    return [{ ...view, ...(container !== undefined && { container }) }];
  });
}
