import type { Assignments } from '../../../control/index.ts';
import { type Edge, OUTSIDE } from '../../../model/policy/flows.ts';
import { parsePolicyIdentity } from '../../../model/policy/identity.ts';
import {
  evaluatePolicy,
  readIngressPolicy,
  readPolicy,
  readReach,
} from '../../../model/policy/policy.ts';
import { reachesOutside } from './suggest.ts';

/** Returns a function that gives the verdict which a flow would get by the present labels. */
export function createEvaluator({ services, networks, cluster }: Assignments) {
  const byName = new Map(services.map((service) => [service.name, service]));
  const find = (name: string) => byName.get(name)?.labels;
  const swarm = cluster.policyLabels ?? {};
  const serviceOf = (key: string) => {
    const identity = parsePolicyIdentity(key);
    return identity.kind === 'service' ? byName.get(identity.name) : undefined;
  };
  const policyOf = (edge: Omit<Edge, 'verdict'>) => {
    if (parsePolicyIdentity(edge.destination).kind === 'gateway') return undefined;
    const service = serviceOf(edge.destination);
    const labels = { service: service?.labels, swarm };
    const network = networks.find(({ spec }) => spec.name === edge.network)?.spec;
    if (network?.ingress !== true) return readPolicy({ ...labels, network: network?.labels ?? {} });
    const own = networks.filter(({ id }) => service?.networks.some(({ target }) => target === id));
    return readIngressPolicy(
      labels,
      own.flatMap(({ spec }) => (spec.ingress ? [] : [spec.labels])),
    );
  };
  return (edge: Omit<Edge, 'verdict'>): Edge['verdict'] => {
    if (!edge.destination.startsWith(OUTSIDE))
      return evaluatePolicy(
        policyOf(edge),
        { ...edge, source: parsePolicyIdentity(edge.source) },
        find,
      ).verdict;
    const reach = readReach(serviceOf(edge.source)?.labels ?? {}, swarm);
    if (reach === undefined || reachesOutside(reach, edge)) return 'allowed';
    return reach.mode === 'audit' ? 'audited' : 'denied';
  };
}
