import { printable } from '../../base/printable.ts';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import { fetchNodes, onEach, perform } from '../../health/diagnose/cli/nodes.ts';
import { EXPOSED_PORTS_MAX, type ExposedPort, findings } from '../../health/diagnose/index.ts';
import type { Inventory } from './core/inventory.ts';

/** Prints the published ports that a node closes in DOCKER-USER, and that a cutover would therefore open. */
export async function warnOfDockerUser(here: AgentClient, { services }: Inventory): Promise<void> {
  const ports = services.flatMap(({ Spec, Endpoint }) =>
    (Endpoint?.Ports ?? []).flatMap((one): ExposedPort[] => {
      const { Protocol: protocol, PublishedPort: port, TargetPort, PublishMode } = one;
      if (!port || (protocol !== 'tcp' && protocol !== 'udp')) return [];
      const containerPort = PublishMode === 'host' ? TargetPort : undefined;
      return [{ protocol, port, containerPort, service: Spec.Name }];
    }),
  );
  if (ports.length === 0) return;
  const request = { ports: ports.slice(0, EXPOSED_PORTS_MAX) };
  const warn = (hostname: string, text: string) =>
    console.error(printable(`WARNING: ${hostname}: ${text}`));
  const nodes = (await fetchNodes(here)).filter(({ state }) => state !== 'down');
  const errors = await onEach(nodes, async (node) => {
    for (const { text, remedy } of await perform(here, node, 'docker-user', request, findings))
      warn(node.hostname, `${text}: ${remedy}`);
  });
  for (const [{ hostname }, { message }] of errors)
    warn(hostname, `its rules in DOCKER-USER were not compared with INPUT (${message})`);
}
