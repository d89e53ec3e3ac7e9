import { printable } from '../../base/printable.ts';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import { specError } from '../../cli/error.ts';
import { fetchNodes, onEach, perform } from '../../health/diagnose/cli/nodes.ts';
import { EXPOSED_PORTS_MAX, type ExposedPort, findings } from '../../health/diagnose/index.ts';
import type { Inventory } from './core/inventory.ts';
import type { ServiceMove } from './core/plan.ts';

/**
 * Refuses to move ports that a node closes in DOCKER-USER, which Shoal's ports do not pass. A node that cannot be asked
 * may have such rules too.
 *
 * @throws CliError, after printing the rules to add.
 */
export async function checkDockerUser(
  here: AgentClient,
  { services }: Inventory,
  moves: readonly ServiceMove[],
): Promise<void> {
  const moving = services.filter(({ Spec }) => moves.some(({ name }) => name === Spec.Name));
  const ports = moving.flatMap(({ Spec, Endpoint }) =>
    (Endpoint?.Ports ?? []).flatMap((one): ExposedPort[] => {
      const { Protocol: protocol, PublishedPort: port, TargetPort, PublishMode } = one;
      if (!port || (protocol !== 'tcp' && protocol !== 'udp')) return [];
      const containerPort = PublishMode === 'host' ? TargetPort : undefined;
      return [{ protocol, port, containerPort, service: Spec.Name }];
    }),
  );
  if (ports.length === 0) return;
  const obstacles: string[] = [];
  const errors = await onEach(await fetchNodes(here), async (node) => {
    for (let at = 0; at < ports.length; at += EXPOSED_PORTS_MAX) {
      const request = { ports: ports.slice(at, at + EXPOSED_PORTS_MAX) };
      for (const { text, remedy } of await perform(here, node, 'docker-user', request, findings))
        obstacles.push(`${node.hostname}: ${text}: ${remedy}`);
    }
  });
  for (const [{ hostname }, { message }] of errors)
    obstacles.push(`${hostname}: its rules in DOCKER-USER cannot be read (${message})`);
  if (obstacles.length === 0) return;
  for (const text of obstacles) console.error(printable(`error: ${text}`));
  throw specError(
    'nothing was moved',
    'the cutover could open ports that DOCKER-USER closes: correct the errors above, or pass --ignore-docker-user',
  );
}
