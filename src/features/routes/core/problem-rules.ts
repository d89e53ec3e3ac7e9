import { groupBy } from '../../../base/collections.ts';
import {
  describeGatewayState,
  isBrokenState,
} from '../../../data-process/routes/core/gateway-states.ts';
import { linkBetween, type RuleContext, type Rules } from '../../../health/problems/core/rule.ts';
import { listNodes, listWords } from '../../../health/problems/core/words.ts';
import { readLabel } from '../../../model/labels.ts';
import { ROUTES_LABEL } from '../../../model/network-routes.ts';
import type { Condition, DetectedProblem } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { assessRoutes, type GatewayHealth, isImpaired, type RouteHealth } from './route-health.ts';

/** A new gateway needs a few seconds, and clients check standbys only every 5 s. */
const SETTLE_MS = 10_000;

interface Fields {
  readonly network: string;
  /** The routed prefixes, in words. */
  readonly destination: string;
}

const changeRoute = ({ network }: Pick<Fields, 'network'>) =>
  `'shoal network update --route-add ROUTE ${network}'`;

function listCauses({ node, state, unreachableFrom }: GatewayHealth): Condition[] {
  const links = unreachableFrom.map(({ id }) => linkBetween(id, node.id));
  return state === 'down' ? [`node ${node.id}`, ...links] : links;
}

const createProblem = defineProblems({
  'gateway_missing/unmatched': (f: Fields & { via: string }) => ({
    text: `network ${f.network} has no gateway for ${f.destination}: no node matches ${f.via}`,
    remedy: `label a node with 'shoal node update --label-add KEY=VALUE NODE', or name other gateways with ${changeRoute(f)}`,
  }),
  'gateway_missing/unavailable': (
    f: Fields & { gateways: readonly GatewayHealth[]; where: string; isUnheld: boolean },
  ) => ({
    text: `network ${f.network} has no working gateway for ${f.destination}${f.where}`,
    remedy: f.isUnheld
      ? `choose a free source address in the subnet of a link that the gateways share, and set it with ${changeRoute(f)}`
      : `fix the cause listed for a gateway, or add another with ${changeRoute(f)}`,
    causes: f.gateways.flatMap(listCauses),
  }),
  gateway_down: (f: Fields & { gateways: readonly GatewayHealth[]; impaired: string }) => ({
    text: `network ${f.network} cannot use ${f.impaired} for ${f.destination}, and relies on its other gateways`,
    remedy: `fix the cause listed for the gateway, or replace it with ${changeRoute(f)}`,
    causes: f.gateways.flatMap(listCauses),
  }),
  'routes_not_applied/conflict': (f: { endpoints: string; destination: string }) => ({
    text: `${f.endpoints} cannot reach ${f.destination}, which several attached networks route through different gateways`,
    remedy: 'disconnect all but one of these networks, or give their routes the same gateways',
  }),
  'routes_not_applied/hidden': (
    f: Fields & { prefix: string; subnets: string; nodes: string },
  ) => ({
    text: `the route of network ${f.network} to ${f.destination} does not reach ${f.subnets}, which a local subnet on ${f.nodes} hides`,
    remedy: `route only the subnets that you need with 'shoal network update --route-rm ${f.prefix} --route-add ROUTE ${f.network}', or move the local subnet: the bridge shoal-out moves when its node is drained and activated again, on a gateway at a reboot; for the ingress network, run 'shoal network move-ingress'`,
  }),
  'routes_not_applied/error': (f: { endpoints: string }) => ({
    text: `the routes of ${f.endpoints} could not be installed`,
    remedy:
      'check whether a program in that namespace changes its interfaces, and restart the task or container',
  }),
  'routes_not_applied/inactive': (f: Pick<Fields, 'network'>) => ({
    text: `the label ${ROUTES_LABEL} of network ${f.network} is inactive, because it was set before the swarm supported routes`,
    remedy: `review the routes, and declare them with ${changeRoute(f)}`,
  }),
});

/** A reader without a login gets no label values. */
const describePrefixes = (prefixes: readonly string[], isPublic: boolean) =>
  isPublic ? 'a routed prefix' : listWords(prefixes);

function explain({ node, state, error, unreachableFrom }: GatewayHealth, isPublic: boolean) {
  if (!isBrokenState(state) && unreachableFrom.length > 0)
    return `${node.name} is unreachable from ${listNodes(unreachableFrom)}`;
  return `${node.name} ${describeGatewayState(state).text}${error && !isPublic ? `: ${error}` : ''}`;
}

/** Names the other hosts that respond for the route's source address. */
function explainConflict({ route, gateways }: RouteHealth): string[] {
  const reports = gateways.flatMap(({ node }) => node.report?.addresses ?? []);
  const macs = reports.flatMap((one) => (one.address === route.address && one.foreignMac) || []);
  return Array.from(new Set(macs), (mac) => `the host with the MAC ${mac} uses ${route.address}`);
}

/** Routes of a network that fail in the same way make one problem. */
function findRouteProblems(
  context: RuleContext,
  state: RouteHealth['state'],
  describe: (health: RouteHealth, fields: Fields) => DetectedProblem,
): DetectedProblem[] {
  const { isPublic } = context;
  const blamed = ({ gateways }: RouteHealth) =>
    state === 'degraded' ? gateways.filter(isImpaired) : gateways;
  const evidenceOf = (health: RouteHealth) => [
    ...blamed(health).map((one) => explain(one, isPublic)),
    ...(isPublic || state === 'degraded' ? [] : explainConflict(health)),
  ];
  const groups = groupBy(
    assessRoutes(context).filter(
      (health) => health.state === state && (state !== 'degraded' || blamed(health).length > 0),
    ),
    (health) => `${health.network} ${health.route.via} ${evidenceOf(health)}`,
  );
  return Array.from(groups.values(), (group) => {
    const [health] = group;
    const { network, gateways, rejecting } = health;
    const prefixes = group.map(({ route }) => route.prefix);
    return {
      ...describe(health, { network, destination: describePrefixes(prefixes, isPublic) }),
      object: { kind: 'network', name: network },
      evidence: evidenceOf(health),
      nodes: [...blamed(health).map(({ node }) => node), ...rejecting],
      // A host's own routing needs no time to settle. Waiting would show no problem after the last gateway has failed.
      durationMsMin: gateways.every(({ state }) => state === 'no_route') ? 0 : SETTLE_MS,
    };
  });
}

function findClientFailures({ nodes, isPublic }: RuleContext): DetectedProblem[] {
  return nodes.flatMap((node) => {
    const failures = node.report?.networkRoutes?.failures ?? [];
    const groups = groupBy(failures, ({ conflicts, error }) => `${conflicts} ${error}`);
    return Array.from(groups.values(), (group) => {
      const [{ conflicts, error }] = group;
      const names = isPublic ? 'an endpoint' : listWords(group.map(({ name }) => name));
      const endpoints = `${names} on ${node.name}`;
      const destination = describePrefixes(conflicts, isPublic);
      const problem =
        conflicts.length > 0
          ? createProblem('routes_not_applied/conflict', { endpoints, destination })
          : createProblem('routes_not_applied/error', { endpoints });
      const evidence = error && !isPublic ? [error] : [];
      return {
        ...problem,
        evidence,
        nodes: [node],
        durationMsMin: conflicts.length > 0 ? 0 : SETTLE_MS,
      };
    });
  });
}

function findHiddenParts(context: RuleContext): DetectedProblem[] {
  const { isPublic } = context;
  return assessRoutes(context).flatMap(({ network, route, hidden }): DetectedProblem[] => {
    if (hidden.length === 0) return [];
    const nodes = [...new Set(hidden.map(({ node }) => node))];
    const subnets = [...new Set(hidden.map(({ subnet }) => subnet))];
    const problem = createProblem('routes_not_applied/hidden', {
      network,
      destination: describePrefixes([route.prefix], isPublic),
      prefix: isPublic ? 'PREFIX' : route.prefix,
      subnets: isPublic ? 'a part of it' : listWords(subnets),
      nodes: listNodes(nodes),
    });
    return [{ ...problem, severity: 'warning', object: { kind: 'network', name: network }, nodes }];
  });
}

const findInactiveLabels = ({ routedNetworks = [] }: RuleContext): DetectedProblem[] =>
  routedNetworks
    .filter(({ routes, spec }) => !routes && readLabel(ROUTES_LABEL, spec.labels)?.length)
    .map(({ spec: { name } }) => ({
      ...createProblem('routes_not_applied/inactive', { network: name }),
      severity: 'warning',
      object: { kind: 'network', name },
    }));

export const NETWORK_ROUTE_RULES: Rules = {
  gateway_missing: (context) =>
    findRouteProblems(context, 'unavailable', ({ route, gateways, rejecting }, fields) => {
      const via = context.isPublic ? 'the route' : route.via.join(' or ');
      if (gateways.length === 0)
        return createProblem('gateway_missing/unmatched', { ...fields, via });
      return createProblem('gateway_missing/unavailable', {
        ...fields,
        gateways,
        where:
          rejecting.length > 0 ? `, so connections from ${listNodes(rejecting)} are rejected` : '',
        isUnheld: gateways.every(({ state }) => state === 'no_address'),
      });
    }),
  gateway_down: (context) =>
    findRouteProblems(context, 'degraded', ({ gateways }, fields) => {
      const nodes = gateways.filter(isImpaired).map(({ node }) => node);
      return createProblem('gateway_down', { ...fields, gateways, impaired: listNodes(nodes) });
    }),
  routes_not_applied: (context) => [
    ...findClientFailures(context),
    ...findHiddenParts(context),
    ...findInactiveLabels(context),
  ],
};
