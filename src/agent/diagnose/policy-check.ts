import { json, type Reply } from '../../api/index.js';
import type { Assignments } from '../../control/index.js';
import { type CheckedSwarm, checkFlow } from '../../policy/index.js';
import { invalid } from './endpoints.js';

/** Returns the labels and networks as this node knows them. */
export function checkedSwarmOf({ cluster, networks, services }: Assignments): CheckedSwarm {
  const overlays = new Map(networks.flatMap(({ id, spec }) => (spec.ingress ? [] : [[id, spec]])));
  const checked = services.map(({ name, labels, networks: targets }) => ({
    name,
    labels,
    networks: targets.flatMap(({ target }) => overlays.get(target) ?? []),
  }));
  return {
    labels: cluster.policyLabels ?? {},
    services: new Map(checked.map((one) => [one.name, one])),
  };
}

/** Any node answers, from its assignments. */
export function answerCheck(assignments: Assignments, query: URLSearchParams): Reply {
  const swarm = checkedSwarmOf(assignments);
  const answer = checkFlow(swarm, query.get('from') ?? '', query.get('to') ?? '');
  if (typeof answer === 'string') throw invalid(answer);
  return json(answer);
}
