// Finds the software besides Shoal that needs security fixes: the agents' Node, and the image of the HTTP proxy.
import type { AgentClient } from '../cli/client/agent-client.ts';
import type { DistributionJson, NodeJson } from '../cli/client/docker-json.ts';
import { ignoreCliError } from '../cli/error.ts';
import { isManagedProxy } from '../model/https/http-routes.ts';

/** Returns `undefined` if the node does not respond, or its release lacks the route. */
export async function readRuntime(
  client: AgentClient,
  { ID, Status }: NodeJson,
): Promise<string | undefined> {
  if (Status.State !== 'ready') return undefined;
  const versions = await client.call('GET', `/shoal/v1/nodes/${ID}/versions`).catch(ignoreCliError);
  const { nodejs } = (versions ?? {}) as { readonly nodejs?: unknown };
  return typeof nodejs === 'string' ? /^\d+\.\d+\.\d+/.exec(nodejs)?.[0] : undefined;
}

/** Returns a note if the proxy's tag has moved since it was pinned. An upgrade restarts no task, so the user applies it. */
export async function checkProxyImage(client: AgentClient): Promise<string | undefined> {
  const proxy = (await client.get('/services')).find(({ Spec }) =>
    isManagedProxy(Spec.Labels ?? {}),
  );
  const [tag = '', pinned] = proxy?.Spec.TaskTemplate.ContainerSpec?.Image?.split('@') ?? [];
  if (proxy === undefined || pinned === undefined || !tag.split('/').at(-1)?.includes(':'))
    return undefined;
  const found = await client.call('GET', `/distribution/${tag}/json`).catch(ignoreCliError);
  const digest = (found as DistributionJson | undefined)?.Descriptor.digest;
  if (!digest)
    return `note: the HTTP proxy was not checked for fixes, because the manager cannot look up ${tag} in its registry`;
  if (digest === pinned) return undefined;
  return `note: the HTTP proxy's image ${tag} has a newer build: roll it out with 'shoal service update --image ${tag}@${digest} ${proxy.Spec.Name}'`;
}
