/** What a task publishes so that its peers can find it in DNS before it is ready. */
import { attempt } from '../../base/attempt.ts';
import { isEncodableName } from '../../dataplane/names/index.ts';
import { isHostImage } from '../../model/host-image.ts';
import type { TaskObject } from '../../model/service-model.ts';
import { expandContainer, type TemplateNode } from '../../model/templates.ts';
import { SHORT_ID_CHARS } from '../../runtime/index.ts';
import type { Attachments } from '../network/attachments.ts';

/** Most tasks are ready sooner, and need no extra gossip message. */
const WAITING_AFTER_MS = 200;

/** False for the ingress network, which has no names, and whose records go to every node. */
const hasNames = ({ spec }: TaskObject, networkId: string): boolean =>
  spec.networks?.some(({ target }) => target === networkId) === true;

/** Returns the hostname that the task's runtime sets, or `undefined` if it is not a DNS name on this network. */
export function findHostname(
  task: TaskObject,
  networkId: string,
  node: TemplateNode,
  runtime: { readonly containerId: string; readonly isPodman: boolean },
): string | undefined {
  if (!hasNames(task, networkId)) return undefined;
  // Podman needs the hostname before the container has an id.
  const id =
    runtime.isPodman && !isHostImage(task.spec.container.image) ? task.id : runtime.containerId;
  const hostname =
    attempt(() => expandContainer(task, node).hostname)?.replace(/\.$/, '') ||
    id.slice(0, SHORT_ID_CHARS);
  return isEncodableName(hostname) ? hostname : undefined;
}

/** Marks the task's endpoints as waiting, unless its readiness check ends soon. Returns the result of the check. */
export function discoverWhile<Result>(
  readiness: Promise<Result>,
  task: TaskObject,
  attachments: Pick<Attachments, 'setEndpointWaiting'>,
): Promise<Result> {
  const timer = setTimeout(() => {
    for (const { networkId, attachmentId } of task.networks)
      if (hasNames(task, networkId)) attachments.setEndpointWaiting(attachmentId);
  }, WAITING_AFTER_MS).unref();
  return readiness.finally(() => clearTimeout(timer));
}
