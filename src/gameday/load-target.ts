/** Decides where a scenario's requests go. */

import { printable } from '../base/printable.ts';
import type { ServiceJson } from '../cli/client/docker-json.ts';
import { specError } from '../cli/error.ts';
import { NODE_VARIABLE } from './load-spec.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { assertionsOf, commandsOf, type Scenario } from './scenario.ts';

export interface LoadTarget extends Pick<ScenarioOutcome, 'url' | 'requestsTo'> {
  readonly warning?: string;
  /** Nothing depends on the requests, so they are dropped if the service does not answer HTTP. */
  readonly isOptional?: boolean;
  /** The requests go to Shoal's test service if the port turns out to serve no web page. */
  readonly mayFallBack?: boolean;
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

/** In release 0.6, `service` only named the tasks to watch. A scenario without later keys may still mean that. */
const mayOnlyWatch = (scenario: Scenario) => {
  const { method, headers, body } = scenario.load;
  const isPlainGet = method === 'GET' && body === undefined && Object.keys(headers).length === 0;
  return isPlainGet && !scenario.compose && commandsOf(scenario).length === 0;
};

export const fallBackToBuiltIn = (cause: string): LoadTarget => ({
  requestsTo: 'built-in',
  url: '',
  warning: `the requests go to Shoal's test service, because ${cause}: add a 'url' to measure your application`,
});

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
    // Released scenarios may watch a service behind a proxy.
    return { requestsTo: 'url', url, warning };
  }
  if (service === undefined)
    return { requestsTo: usesBuiltInService(scenario) ? 'built-in' : 'none', url: '' };
  const isOptional =
    !scenario.compose &&
    !assertionsOf(scenario).some(({ metric }) => metric.startsWith('requests.'));
  const mayFallBack = !isOptional && mayOnlyWatch(scenario);
  if (ports.length === 1)
    return { requestsTo: 'url', url: urlOfPort(ports[0]), isOptional, mayFallBack };
  const cause = `service ${service} publishes ${ports.length === 0 ? 'no TCP port' : 'several TCP ports'}`;
  if (isOptional)
    return { requestsTo: 'none', url: '', warning: `no requests are sent, because ${cause}` };
  if (mayFallBack) return fallBackToBuiltIn(cause);
  throw reject(
    `${cause}: add a 'url' such as ${urlOfPort(ports[0] ?? 8080)}, or use a command as load`,
  );
}

/** Returns the port of a URL that addresses the nodes. */
function nodePortOf(url: string): number | undefined {
  const { hostname, port, protocol } = new URL(url.replaceAll(NODE_VARIABLE, 'node.invalid'));
  return hostname === 'node.invalid'
    ? Number(port || (protocol === 'https:' ? 443 : 80))
    : undefined;
}
