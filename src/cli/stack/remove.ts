import { printable } from '../../base/printable.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { routedLast } from './network-routes.ts';

/** Removes a stack's services, secrets, configs and networks. Returns false if it has none. */
export async function removeStack(
  api: SwarmApi,
  name: string,
  print: (line: string) => void,
): Promise<boolean> {
  const parts = {
    services: (await api.services(name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
    secrets: (await api.blobs('secrets', name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
    configs: (await api.blobs('configs', name)).map(({ ID, Spec }) => [ID, Spec.Name] as const),
    networks: routedLast(await api.networks(name)).map(({ Id, Name }) => [Id, Name] as const),
  };
  for (const [kind, objects] of Object.entries(parts))
    for (const [id, object] of objects) {
      print(`Removing ${kind.slice(0, -1)} ${printable(object)}`);
      await api.remove(kind as keyof typeof parts, id);
    }
  return Object.values(parts).some((part) => part.length > 0);
}
