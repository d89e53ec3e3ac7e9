import { attempt } from '../../base/attempt.ts';
import { removeGuestLinks } from '../../data-process/guests/io/guest-links.ts';
import { identifyNamespace } from '../../data-process/namespaces.ts';
import { type HostState, INGRESS_IFNAME, removeHostState } from '../../dataplane/host/index.ts';
import { deleteLink } from '../../dataplane/io/index.ts';
import { removeKernelPath } from '../../dataplane/kernel/index.ts';
import type { Grace } from '../../model/lasting-data.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { Runtime } from '../../runtime/index.ts';
import type { SavedAttachment } from '../host/state-file.ts';
import { guestLinksOf, netnsOf } from '../network/attachment.ts';

// Removal of what an earlier agent has left running.

/** A package manager or a client waits meanwhile, so longer grace periods are cut. */
export const TASK_GRACE_MS_MAX = 10_000;

/** Removes the tasks and interfaces of a node that leaves its swarm without having reconnected to it. */
export async function removeLeftovers(
  runtimes: readonly Runtime[],
  attachments: readonly SavedAttachment[],
  host: HostState,
): Promise<void> {
  // An engine that is unreachable must not keep the node from leaving.
  await Promise.allSettled(
    runtimes.map((runtime) => removeTasks(runtime, () => ({ graceMs: TASK_GRACE_MS_MAX }))),
  );
  await removeNetworking(attachments, host);
}

export async function removeTasks(runtime: Runtime, graceOf: (id: TaskId) => Grace): Promise<void> {
  const removals = (await runtime.list()).map(async ({ id }) => {
    await runtime.stop(id, graceOf(id));
    await runtime.remove(id);
  });
  await Promise.all([...removals, runtime.keepVolumes?.([])]);
}

export async function removeNetworking(
  attachments: readonly SavedAttachment[],
  host: HostState,
): Promise<void> {
  for (const guest of attachments.flatMap((one) => guestLinksOf(one) ?? []))
    await removeGuestLinks(guest);
  for (const { target, ifname } of attachments.filter(hasNamespace))
    await deleteLink(netnsOf(target), ifname);
  await deleteLink(undefined, INGRESS_IFNAME);
  await removeHostNetworking(host);
}

export async function removeHostNetworking(host: HostState): Promise<void> {
  await removeHostState(host);
  await removeKernelPath();
}

/** Returns whether the attachment's namespace still exists. Its path or pid may belong to another one by now. */
function hasNamespace({ target, netnsId }: SavedAttachment): boolean {
  return attempt(() => identifyNamespace(netnsOf(target))) === netnsId;
}
