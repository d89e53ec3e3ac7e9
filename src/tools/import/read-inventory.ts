import { type AgentClient, ignoreNotFound } from '../../cli/client/agent-client.js';
import { type Inventory, listServiceNetworks } from './core/inventory.js';

/** @throws CliError CLI_UNREACHABLE, CLI_REFUSED */
export async function readInventory(client: AgentClient): Promise<Inventory> {
  const { ID: id } = await client.get('/swarm');
  const services = await client.get('/services');
  const networks = (await client.get('/networks')).filter(({ Scope }) => Scope === 'swarm');
  // The list omits the swarm's entries for `host` and `bridge`.
  for (const { Target } of services.flatMap(({ Spec }) => listServiceNetworks(Spec)))
    if (!networks.some(({ Id }) => Id === Target))
      networks.push(await client.get(`/networks/${encodeURIComponent(Target)}?scope=swarm`));
  return {
    id,
    services,
    networks,
    nodes: await client.get('/nodes'),
    configs: await client.get('/configs'),
    secrets: await client.get('/secrets'),
    tasks: await client.get('/tasks'),
  };
}

/** Resolves to `undefined` while a manager is too old for pins. */
export async function readPins(client: AgentClient): Promise<Inventory['pins']> {
  const answer = (await client.call('GET', '/shoal/v1/pins').catch(ignoreNotFound)) as
    | { readonly isSupported: boolean; readonly pins: Inventory['pins'] }
    | undefined;
  return answer?.isSupported ? answer.pins : undefined;
}
