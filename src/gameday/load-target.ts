/** Decides where a scenario's requests go. */

import { isInSubnet } from '../base/ip-address.ts';
import { printable } from '../base/printable.ts';
import type { ServiceJson } from '../cli/client/docker-json.ts';
import { specError, usage } from '../cli/error.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { ADDRESS_PREFIX_BITS } from '../lab/state.ts';
import { NODE_VARIABLE } from './load-spec.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { assertionsOf, type Scenario } from './scenario.ts';

export interface LoadTarget extends Pick<ScenarioOutcome, 'url' | 'requestsTo'> {
  readonly warning?: string;
  /** Nothing depends on the requests, so they are dropped if the service does not answer HTTP. */
  readonly isOptional?: boolean;
}

type Ports = NonNullable<ServiceJson['Endpoint']>['Ports'];

export const tcpPortsOf = (ports: Ports = []): number[] =>
  ports
    .filter(({ Protocol = 'tcp' }) => Protocol === 'tcp')
    .map(({ PublishedPort = 0 }) => PublishedPort);

export const urlOfPort = (port: number | undefined) => `http://${NODE_VARIABLE}:${port}/`;

/** A scenario that names no application of its own is run against Shoal's test service. */
export const usesBuiltInService = ({ load, compose, writes }: Scenario) =>
  [load.url, load.service, load.command, compose, writes].every((one) => one === undefined);

/**
 * @param ports The published TCP ports of `load.service`.
 * @throws CliError CLI_SPEC if the requests would say nothing about that service.
 */
export function chooseLoadTarget(scenario: Scenario, ports: readonly number[]): LoadTarget {
  const { url, service, command } = scenario.load;
  const reject = (message: string) =>
    specError(printable(`${scenario.name}: load`), printable(message));
  if (command !== undefined) return { requestsTo: 'command', url: '' };
  if (url !== undefined) {
    const port = nodePortOf(url);
    if (service === undefined || port === undefined || ports.includes(port))
      return { requestsTo: 'url', url };
    const warning = `the requests go to port ${port}, which service ${service} does not publish`;
    if (scenario.compose) throw reject(`${warning}: correct the port, or omit 'service'`);
    // The watched service may be behind a proxy.
    return { requestsTo: 'url', url, warning };
  }
  if (service === undefined)
    return { requestsTo: usesBuiltInService(scenario) ? 'built-in' : 'none', url: '' };
  const isOptional =
    !scenario.compose &&
    !assertionsOf(scenario).some(({ metric }) => metric.startsWith('requests.'));
  if (ports.length === 1) return { requestsTo: 'url', url: urlOfPort(ports[0]), isOptional };
  const cause = `service ${service} publishes ${ports.length === 0 ? 'no TCP port' : 'several TCP ports'}`;
  if (isOptional)
    return { requestsTo: 'none', url: '', warning: `no requests are sent, because ${cause}` };
  throw reject(
    `${cause}: add a 'url' such as ${urlOfPort(ports[0] ?? 8080)}, or use a command as load`,
  );
}

/**
 * A lab's addresses exist only in its own namespaces. From outside, requests to them would leave by the machine's default
 * route. A loopback URL can still reach the lab through a forwarded port.
 *
 * @param ownSubnets The addresses of this process's network namespace, with their prefix lengths.
 * @throws CliError CLI_USAGE
 */
export function checkReachable(
  { name }: Scenario,
  { requestsTo, url }: LoadTarget,
  nodes: readonly FaultNode[],
  ownSubnets: readonly string[],
): void {
  const labNode = nodes.find(({ isInLab }) => isInLab);
  if (labNode === undefined || ownSubnets.some((cidr) => isLabLink(cidr, nodes))) return;
  const leavesMachine = requestsTo === 'built-in' || (requestsTo === 'url' && !isLoopbackUrl(url));
  if (leavesMachine)
    throw usage(
      printable(
        `${name} sends requests to a lab, which this command cannot reach from outside: run it as 'shoal lab exec ${labNode.name} -- shoal gameday …'`,
      ),
    );
}

/** A wider subnet, such as 10.0.0.0/8, is a network of the machine that happens to contain the lab's addresses. */
const isLabLink = (cidr: string, nodes: readonly FaultNode[]): boolean =>
  Number(cidr.split('/')[1]) >= ADDRESS_PREFIX_BITS &&
  nodes.some(({ address }) => isInSubnet(address, cidr));

const parseLoadUrl = (url: string): URL => new URL(url.replaceAll(NODE_VARIABLE, 'node.invalid'));

const isLoopbackUrl = (url: string): boolean =>
  /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/.test(parseLoadUrl(url).hostname);

/** Returns the port of a URL that addresses the nodes. */
function nodePortOf(url: string): number | undefined {
  const { hostname, port, protocol } = parseLoadUrl(url);
  return hostname === 'node.invalid'
    ? Number(port || (protocol === 'https:' ? 443 : 80))
    : undefined;
}
