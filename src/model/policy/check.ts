/** Answers `shoal policy check`, and gives `shoal trace` its sentence about policy. */
import { canonicalAddress } from '../../base/ip-address.ts';
import { nearestWord } from '../../base/nearest-word.ts';
import { readLabel } from '../labels.ts';
import { findRouteTo, isExcludedFromRoute } from '../network-route-lookup.ts';
import type { PolicyScope } from '../policy-modes.ts';
import {
  formatAcceptRule,
  formatPorts,
  formatReachRule,
  type Ports,
  parsePorts,
  type ReachRule,
} from '../policy-rules.ts';
import { NAMESPACE_LABEL } from '../service-model.ts';
import type { Labels } from '../swarm-model.ts';
import { formatIdentity, type Identity } from './identity.ts';
import {
  coversAddress,
  evaluatePolicy,
  type FlowAttempt,
  findReachRule,
  readPolicy,
  readReach,
  type Verdict,
} from './policy.ts';

export interface CheckedNetwork {
  readonly name: string;
  readonly labels: Labels;
  readonly internal: boolean;
}

export interface CheckedService {
  readonly name: string;
  readonly labels: Labels;
  /** `networks` is its overlay networks, without the ingress network. */
  readonly networks: readonly CheckedNetwork[];
  /** Its tasks have the network of their host, where no label of policy has an effect. */
  readonly isOnHost?: boolean;
  /** `addresses` is its virtual IPs, without prefix lengths. */
  readonly addresses: readonly string[];
}

export interface CheckedSwarm {
  readonly labels: Labels;
  /** The key is the name. */
  readonly services: ReadonlyMap<string, CheckedService>;
  /** The CIDRs of each overlay network. */
  readonly subnets: ReadonlyMap<CheckedNetwork, readonly string[]>;
  /** The hostnames of the nodes by their addresses. */
  readonly nodes: ReadonlyMap<string, string>;
  /** The routes of all networks, with the hostnames of their gateways. */
  readonly routes?: readonly {
    readonly network: CheckedNetwork;
    readonly prefix: string;
    readonly gateways: readonly string[];
  }[];
}

export interface Ruling {
  /** `unreachable` means that no path exists, whatever the rules say. */
  readonly verdict: Verdict | 'unreachable';
  /** `network` is absent for an unrouted flow to the outside, and if no network is shared. */
  readonly network?: string;
  readonly rule?: string;
  readonly reason: string;
  readonly remedy?: string;
}

export interface CheckAnswer {
  readonly source: string;
  readonly destination: string;
  readonly ports: string;
  /** There is one for each network that the two share, and two for a node's address if its own tasks fare differently. */
  readonly rulings: readonly Ruling[];
}

export type NamedIdentity = Extract<Identity, { readonly kind: 'service' | 'attachment' }>;

const attemptOf = ({ protocol, from }: Ports): Omit<FlowAttempt, 'source'> => ({
  protocol,
  port: from,
});

export function ruleOn(
  swarm: CheckedSwarm,
  network: CheckedNetwork,
  flow: {
    readonly source: NamedIdentity;
    readonly destination: NamedIdentity;
    readonly ports: Ports;
  },
): Ruling {
  const { source, destination, ports } = flow;
  const service = destination.kind === 'service' ? swarm.services.get(destination.name) : undefined;
  const policy = readPolicy({
    service: service?.labels,
    network: network.labels,
    swarm: swarm.labels,
  });
  const on = { network: network.name };
  if (policy === undefined)
    return { verdict: 'allowed', ...on, reason: `no policy applies to ${destination.name}` };
  const owners: Record<PolicyScope, string> = {
    service: `service ${destination.name}`,
    network: `network ${network.name}`,
    swarm: 'the swarm',
  };
  const find = (name: string) => swarm.services.get(name)?.labels;
  const { verdict, rule } = evaluatePolicy(policy, { source, ...attemptOf(ports) }, find);
  if (rule !== undefined) {
    const text = formatAcceptRule(rule);
    const reason = `the rule ${text} of ${owners[rule.scope]} allows it`;
    return { verdict, ...on, rule: text, reason };
  }
  const missing = formatAcceptRule({ source, ports });
  return {
    verdict,
    ...on,
    reason: `no rule allows it, and ${owners[policy.scope]} is in the mode ${policy.mode}`,
    remedy: `add ${missing} to the label shoal.accept of ${service ? owners.service : owners.swarm}`,
  };
}

function ruleOutside(
  swarm: CheckedSwarm,
  client: CheckedService,
  target: string,
  ports: Ports,
): Ruling[] {
  const routes = swarm.routes?.filter(({ network }) => client.networks.includes(network)) ?? [];
  const route = findRouteTo(target, routes);
  if (route === undefined || readLabel('shoal.http.proxy', client.labels))
    return ruleByReach(swarm, client, target, ports);
  const { prefix, gateways } = route;
  const network = route.network.name;
  const unreachable = (why: string, remedy: string): Ruling[] => [
    { verdict: 'unreachable', network, reason: `the route to ${prefix} ${why}`, remedy },
  ];
  if (gateways.length === 0)
    return unreachable('matches no gateway node', 'give the route a gateway');
  if (isExcludedFromRoute(target, prefix))
    return unreachable('excludes cloud metadata addresses', 'route narrower prefixes');
  // The rule `host` never matches routed traffic, so the nodes' addresses are not special.
  return ruleByReach({ ...swarm, nodes: new Map() }, client, target, ports).map((ruling) => ({
    ...ruling,
    network,
    reason: `${ruling.reason}; it takes the route to ${prefix} via ${gateways.join(' or ')}`,
  }));
}

function ruleByReach(
  swarm: CheckedSwarm,
  { name, labels, networks, isOnHost }: CheckedService,
  target: string,
  ports: Ports,
): Ruling[] {
  if (isOnHost)
    return [
      {
        verdict: 'allowed',
        reason: `shoal.reach has no effect on ${name}, which is on the network host`,
      },
    ];
  // A proxy keeps its egress when it joins the networks of routes.
  if (
    networks.length > 0 &&
    networks.every(({ internal }) => internal) &&
    !readLabel('shoal.http.proxy', labels)
  )
    return [{ verdict: 'unreachable', reason: `all networks of ${name} are internal` }];
  const reach = readReach(labels, swarm.labels);
  if (reach === undefined)
    return [{ verdict: 'allowed', reason: `no label shoal.reach applies to ${name}` }];
  const explain = (found: ReachRule | undefined, where = ''): Ruling => {
    if (found === undefined)
      return {
        verdict: reach.mode === 'audit' ? 'audited' : 'denied',
        reason: `${where}no rule allows it, and shoal.reach is in the mode ${reach.mode}`,
        remedy: `add ${formatReachRule({ target, ports })} to the label shoal.reach of service ${name}`,
      };
    const rule = formatReachRule(found);
    return {
      verdict: 'allowed',
      rule,
      reason: `${where}the rule ${rule} of shoal.reach allows it`,
    };
  };
  const attempt = attemptOf(ports);
  const found = findReachRule(reach.rules, target, attempt);
  const node = swarm.nodes.get(target);
  if (node === undefined) return [explain(found)];
  // For the tasks on that node the address belongs to `host`, and never to `internet`.
  const local = reach.rules.filter((rule) => rule.target !== 'internet');
  const own = findReachRule(local, target, attempt) ?? findReachRule(local, 'host', attempt);
  if ((own === undefined) === (found === undefined)) return [explain(found)];
  return [explain(own, `for tasks on ${node}, `), explain(found, 'for tasks on other nodes, ')];
}

/** Returns the service of a virtual IP, or `undefined` for an address that the client seeks outside. A string is a refusal. */
function findOnOverlay(
  { services, subnets }: CheckedSwarm,
  client: CheckedService | undefined,
  address: string,
): NamedIdentity | string | undefined {
  const network = (client?.networks ?? [...subnets.keys()]).find((one) =>
    subnets.get(one)?.some((cidr) => coversAddress(cidr, address)),
  );
  if (network === undefined) return undefined;
  const owner = services
    .values()
    .find(({ addresses, networks }) => networks.includes(network) && addresses.includes(address));
  return owner === undefined
    ? `${address} is on the network ${network.name}, where rules match names, not addresses: specify its service, or container:NAME`
    : { kind: 'service', name: owner.name };
}

/** A service of a stack may go by its short name, if no other stack has one of that name. A string is a refusal. */
export function findByShortName<Service extends Pick<CheckedService, 'name' | 'labels'>>(
  services: readonly Service[],
  name: string,
): Service | string | undefined {
  const found = services.filter((one) => one.name === `${one.labels[NAMESPACE_LABEL]}_${name}`);
  if (found.length <= 1) return found[0];
  return `several stacks have a service ${name}: write ${found.map((one) => one.name).join(' or ')}`;
}

/** A string is a refusal. */
export function findNamed({ services }: CheckedSwarm, text: string): NamedIdentity | string {
  const [, kind = 'service', name = ''] =
    /^(?:(service|attachment|container):)?(.*)$/s.exec(text) ?? [];
  if (kind !== 'service' && name !== '') return { kind: 'attachment', name };
  if (services.has(name)) return { kind: 'service', name };
  const short = findByShortName([...services.values()], name);
  if (typeof short === 'string') return short;
  if (short !== undefined) return { kind: 'service', name: short.name };
  const nearest = nearestWord(name, [...services.keys()]);
  const advice = nearest ? `did you mean ${nearest}?` : 'a container is written as container:NAME';
  return `no service is called '${name}': ${advice}`;
}

function parseDestination(text: string): { target: string; ports: Ports } | string {
  const end = text.lastIndexOf(':');
  const ports = parsePorts(text.slice(end + 1).trim());
  const isOne = typeof ports !== 'string' && (ports.protocol === 'icmp' || ports.from === ports.to);
  if (end < 1 || !isOne)
    return `'${text}' is not a destination with one port, such as db:5432, dns:53/udp or db:icmp`;
  const target = text.slice(0, end).trim();
  return { target: target.replace(/^\[(.*)\]$/, '$1'), ports };
}

/** @param to A service, a container, an address or `host`, with a port. @returns A string if the question is invalid. */
export function checkFlow(swarm: CheckedSwarm, from: string, to: string): CheckAnswer | string {
  const source = findNamed(swarm, from.trim());
  if (typeof source === 'string') return source;
  const parsed = parseDestination(to);
  if (typeof parsed === 'string') return parsed;
  const { target, ports } = parsed;
  const asked = { source: formatIdentity(source), ports: formatPorts(ports) };
  const serviceOf = ({ kind, name }: NamedIdentity) =>
    kind === 'service' ? swarm.services.get(name) : undefined;
  const client = serviceOf(source);
  const address = canonicalAddress(target);
  const named = () => (target === 'host' ? undefined : findNamed(swarm, target));
  const destination = address === undefined ? named() : findOnOverlay(swarm, client, address);
  const outside = address ?? target;
  if (destination === undefined)
    return client === undefined
      ? 'the label shoal.reach applies only to services, so containers reach everything outside'
      : { ...asked, destination: outside, rulings: ruleOutside(swarm, client, outside, ports) };
  if (typeof destination === 'string') return destination;
  const server = serviceOf(destination);
  if (client === undefined && server === undefined)
    return 'one of the two must be a service, because the networks of containers are not known here';
  if (server?.isOnHost)
    return `${server.name} is on the network host, where shoal.accept has no effect: write host:PORT or the address of its node`;
  const rulings = sharedNetworks(client, server).map((network) =>
    ruleOn(swarm, network, { source, destination, ports }),
  );
  const reason = `${source.name} and ${destination.name} share no network`;
  return {
    ...asked,
    destination: formatIdentity(destination),
    rulings: rulings.length > 0 ? rulings : [{ verdict: 'unreachable', reason }],
  };
}

/** A container is taken to be on all networks of the service. */
function sharedNetworks(a: CheckedService | undefined, b: CheckedService | undefined) {
  return ((a ?? b)?.networks ?? []).filter((one) => (b ?? a)?.networks.includes(one));
}
