import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { toConstrainedNode } from '../../../cli/client/docker-json.ts';
import { warn } from '../../../cli/warn.ts';
import { fitsPlacement } from '../../../model/constraint.ts';
import type { VolumeNode } from './inventory.ts';

/** Warns of each service whose constraints exclude the node that its replica is about to be pinned to. */
export async function warnIfExcluded(
  client: AgentClient,
  replicas: readonly { readonly service: string }[],
  { id, hostname }: VolumeNode,
): Promise<void> {
  for (const service of new Set(replicas.map((one) => one.service))) {
    const { Spec } = (await client.find(`/services/${service}`)) ?? {};
    const constraints = Spec?.TaskTemplate.Placement?.Constraints ?? [];
    const node = constraints.length > 0 ? await client.find(`/nodes/${id}`) : undefined;
    if (node === undefined) continue;
    const unmet = constraints.filter(
      (one) => !fitsPlacement(toConstrainedNode(node), { constraints: [one] }),
    );
    if (unmet.length === 0) continue;
    const warning = `service ${service} cannot start on ${hostname} until you change its constraint ${unmet.join(', ')}`;
    warn(warning, 'next_step');
  }
}
