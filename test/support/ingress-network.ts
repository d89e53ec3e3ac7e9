import type { AgentClient } from '../../src/cli/client/agent-client.js';

/** Replaces the ingress network of a swarm without published ports by an encrypted one. */
export async function encryptIngress(manager: AgentClient): Promise<void> {
  await manager.call('DELETE', '/networks/ingress');
  await manager.call('POST', '/networks/create', {
    Name: 'ingress',
    Driver: 'overlay',
    Ingress: true,
    Options: { encrypted: 'true' },
  });
}
