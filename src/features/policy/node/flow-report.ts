import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import {
  type GuardedClient,
  LISTED_MAX,
  REPORTED_OUTCOMES_MAX,
  type RefusedFlow,
} from '../../../health/problems/index.ts';
import { OUTCOME_WINDOW_MS } from '../../../model/outcomes.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { ServiceDependency } from '../../../model/releases.ts';
import { withRouteNetworks } from '../../../model/route-networks.ts';
import { createEvaluator } from '../core/verdicts.ts';
import {
  type Edge,
  FLOW_WINDOW_MS,
  findPolicyFlaws,
  formatEdgePort,
  formatEnd,
  OUTSIDE,
  type PolicyFlaw,
  parsePolicyIdentity,
} from '../index.ts';
import type { FlowRecorder } from './flow-recorder.ts';

/** A denial is the policy at work, and is listed only while it goes on. */
const RECENT_MS = 600_000;
/** The first packet of a new task can be faster than its record, and its sender is then unknown. */
const UNKNOWN_FLOWS_MIN = 100;
/** A client keeps trying. The span is short, because counts are dated when they are taken, up to 15 s after their flows. */
const DENIALS = { count: 4, spanMs: 10_000, lastMs: 30_000 };

/** Lists the flows that the present labels still refuse, so that a new rule ends its problem at once. */
export function reportRefusedFlows(
  flows: FlowRecorder,
  assignments: SwarmView['assignments'],
): RefusedFlow[] {
  const { edges } = flows.read({ sinceMs: FLOW_WINDOW_MS }, ({ verdict }) => verdict !== 'allowed');
  if (edges.length === 0) return [];
  const evaluate = createEvaluator(assignments);
  return edges
    .filter(({ verdict, lastAgeMs }) => verdict === 'audited' || lastAgeMs < RECENT_MS)
    .filter(({ source, count }) => source !== 'unknown' || count >= UNKNOWN_FLOWS_MIN)
    .filter((edge) => evaluate(edge) === edge.verdict)
    .sort((a, b) => b.count - a.count)
    .slice(0, LISTED_MAX)
    .map((edge) => {
      const { source, destination, count, firstAgeMs, lastAgeMs } = edge;
      const isOutside = destination.startsWith(OUTSIDE);
      const owner = parsePolicyIdentity(isOutside ? source : destination);
      return {
        service: owner.kind === 'service' ? owner.name : undefined,
        peer: formatEnd(isOutside ? destination : source),
        text: `${formatEnd(source)} to ${formatEnd(destination)} at ${formatEdgePort(edge)}`,
        verdict: edge.verdict === 'denied' ? 'denied' : 'audited',
        isOutside,
        count,
        lastAgeMs,
        since: { ageMs: firstAgeMs, isFirstSeen: true },
      };
    });
}

/** Lists what the present labels mean for the clients of the services that enforce rules. */
export function reportGuardedClients(
  flows: FlowRecorder,
  assignments: SwarmView['assignments'],
): GuardedClient[] {
  const evaluate = createEvaluator(assignments);
  const guarded = new Map<string, boolean>();
  const isGuarded = (edge: Edge) =>
    !edge.destination.startsWith(OUTSIDE) &&
    edge.source !== 'unknown' &&
    guarded.getOrInsertComputed(
      `${edge.network} ${edge.destination}`,
      () => evaluate({ ...edge, source: 'unknown', protocol: 'other', port: 0 }) === 'denied',
    );
  const read = (sinceMs: number, wasDenied: boolean) =>
    flows.read({ sinceMs }, (edge) => (edge.verdict === 'denied') === wasDenied && isGuarded(edge))
      .edges;
  const lasting = read(OUTCOME_WINDOW_MS, true).filter(
    ({ count, firstAgeMs, lastAgeMs }) =>
      count >= DENIALS.count &&
      firstAgeMs - lastAgeMs >= DENIALS.spanMs &&
      lastAgeMs < DENIALS.lastMs,
  );
  return [...lasting, ...read(FLOW_WINDOW_MS, false)]
    .flatMap((edge) => {
      const owner = parsePolicyIdentity(edge.destination);
      const isDenied = evaluate(edge) === 'denied';
      if (owner.kind !== 'service' || (edge.verdict === 'denied' && !isDenied)) return [];
      const state = edge.verdict === 'denied' ? 'denied' : isDenied ? 'revoked' : 'admitted';
      const { source, lastAgeMs } = edge;
      return {
        service: owner.name,
        peer: formatEnd(source),
        port: formatEdgePort(edge),
        state,
        lastAgeMs,
      };
    })
    .slice(0, REPORTED_OUTCOMES_MAX);
}

/** Lists which services have connected to which within the last hour, the most recent first. */
export function listCalls(flows: FlowRecorder): ServiceDependency[] {
  const { edges } = flows.read(
    { sinceMs: FLOW_WINDOW_MS },
    ({ verdict, destination }) => verdict !== 'denied' && !destination.startsWith(OUTSIDE),
  );
  return edges.toReversed().flatMap(({ source, destination }): ServiceDependency[] => {
    const [client, server] = [parsePolicyIdentity(source), parsePolicyIdentity(destination)];
    return client.kind === 'service' && server.kind === 'service'
      ? [[client.name, server.name]]
      : [];
  });
}

export function checkUncountedFlows(flows: FlowRecorder): DetectedProblem[] {
  if (flows.read({ sinceMs: FLOW_WINDOW_MS }, () => false).uncounted === 0) return [];
  return [createProblem('flows_uncounted')];
}

export function checkPolicies({ manager, assignments }: SwarmView): PolicyFlaw[] {
  if (manager === undefined) return [];
  const { services, networks, cluster } = assignments;
  return findPolicyFlaws(
    withRouteNetworks(services).map(({ name, labels, networks }) => ({
      name,
      labels,
      networkIds: networks.map(({ target }) => target),
    })),
    [
      ...networks.map(({ spec: { name, labels } }) => ({
        scope: 'network' as const,
        name,
        labels,
      })),
      { scope: 'swarm', name: 'swarm', labels: cluster.policyLabels ?? {} },
    ],
  );
}
