/** Says what a problem of a node means for network policy. */
import { listPolicyModes } from '../../../model/policy-modes.ts';
import { listNetworks } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import type { Facts, NodeFacts, ServiceFacts } from './facts.ts';

function listModes({ labelled }: Facts, { stored }: ServiceFacts, labels: Labels) {
  const targets = stored === undefined ? [] : listNetworks(stored.spec);
  return listPolicyModes(labels, {
    networks: targets.map(({ target }) => labelled.find(({ id }) => id === target)?.labels ?? {}),
    swarm: labelled.find(({ scope }) => scope === 'swarm')?.labels ?? {},
  });
}

/** Returns the names of the services that deny unknown senders, and run on the node. */
export function listProtectedOn(facts: Facts, { id }: NodeFacts): string[] {
  return facts.services
    .filter(({ tasks }) =>
      tasks.some((task) => task.nodeId === id && task.status.state === 'running'),
    )
    .filter((service) => listModes(facts, service, service.labels).includes('enforce', 1))
    .map(({ name }) => name);
}
