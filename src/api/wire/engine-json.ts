import { formatDockerWarning } from '../../model/warnings.ts';
import { asList, asObject, asText, asTexts, type JsonValue } from './json-values.ts';
import type { OverlayEndpoint } from './records.ts';

/** Label of sandbox containers, which are hidden from users; see the `engine` runtime. */
export const HIDDEN_SANDBOX_LABEL = 'com.docker.shoal.sandbox';

/** Driver options of a container's or service's endpoint. Compose's `interface_name` sets the first. */
export const ENDPOINT_IFNAME = 'com.docker.network.endpoint.ifname';
export const ENDPOINT_SYSCTLS = 'com.docker.network.endpoint.sysctls';

export const hasDriverOption = (endpoint: unknown, name: string): boolean =>
  Object.hasOwn(asObject(asObject(endpoint)['DriverOpts']), name);

/** @param one A listed container, or the `Config` of an inspected one. */
export const isSandbox = (one: unknown) =>
  asObject(asObject(one)['Labels'])[HIDDEN_SANDBOX_LABEL] !== undefined;

export function withoutSandboxes(list: unknown): unknown[] {
  return asList(list).filter((one) => !isSandbox(one));
}

/** @param line A line of the answer to `GET /events`. */
export function isSandboxEvent(line: string): boolean {
  return line.includes(`"${HIDDEN_SANDBOX_LABEL}":`);
}

/** Whether `POST /networks/create` is for the swarm rather than the engine. */
export function isOverlayRequest(body: unknown): boolean {
  const { Driver: driver, Scope: scope, Ingress: ingress } = asObject(body);
  return driver === 'overlay' || scope === 'swarm' || ingress === true;
}

/** Combines the engine's info about the host with the agent's info about the swarm. */
export function mergedInfo(own: unknown, engine: unknown): unknown {
  const ours = asObject(own);
  const theirs = asObject(engine);
  const plugins = asObject(theirs['Plugins']);
  const networks = new Set([...asList(plugins['Network']), 'overlay']);
  const warnings = [...asList(theirs['Warnings']), ...asList(ours['Warnings'])];
  return {
    ...ours,
    ...theirs,
    DriverStatus: [...asList(theirs['DriverStatus']), ...asList(ours['DriverStatus'])],
    Plugins: { ...plugins, Network: [...networks].sort() },
    Labels: [...asList(theirs['Labels']), ...asList(ours['Labels'])],
    Name: ours['Name'],
    Swarm: ours['Swarm'],
    ...('DefaultAddressPools' in ours ? { DefaultAddressPools: ours['DefaultAddressPools'] } : {}),
    Warnings: warnings.length === 0 ? null : warnings,
  };
}

/** The agent's info, with the reason why the engine's part is missing. */
export function infoWithoutEngine(own: unknown): unknown {
  const ours = asObject(own);
  const warning = formatDockerWarning(
    'the container engine does not respond: this node starts no containers until it does',
    'status_report',
  );
  return { ...ours, Warnings: [...asList(ours['Warnings']), warning] };
}

/**
 * Corrects the container counts to match `docker ps -a`.
 *
 * @param tasks States of the host runtime's tasks, which the engine does not count.
 * @param sandboxes Entries of the engine's sandboxes, which it counts.
 */
export function infoWithContainerCounts(
  info: unknown,
  tasks: readonly string[],
  sandboxes: unknown,
): unknown {
  const counted = asObject(info);
  const hidden = asList(sandboxes)
    .filter(isSandbox)
    .map((one) => String(asObject(one)['State'] ?? ''));
  const of = (name: string, isOne: (state: string) => boolean) =>
    Math.max(
      0,
      Number(counted[name] ?? 0) + tasks.filter(isOne).length - hidden.filter(isOne).length,
    );
  return {
    ...counted,
    Containers: of('Containers', () => true),
    ContainersRunning: of('ContainersRunning', (state) => state === 'running'),
    ContainersPaused: of('ContainersPaused', (state) => state === 'paused'),
    ContainersStopped: of(
      'ContainersStopped',
      (state) => state !== 'running' && state !== 'paused',
    ),
  };
}

export function mergedVersion(
  own: unknown,
  engine: unknown,
  apiVersion: string,
  minApiVersion: string,
): unknown {
  const ours = asObject(own);
  const theirs = asObject(engine);
  const [self] = asList(ours['Components']);
  const Components = [...asList(theirs['Components']), { ...asObject(self), Name: 'Shoal' }];
  return withApiVersions({ ...theirs, Components }, apiVersion, minApiVersion);
}

/** Sets the range in a response to `GET /version`. `docker version` prints that of the component `Engine`. */
export function withApiVersions(version: JsonValue, newest: string, oldest: string): JsonValue {
  const range = { ApiVersion: newest, MinAPIVersion: oldest };
  const Components = asList(version['Components'])
    .map(asObject)
    .map((one) =>
      one['Name'] === 'Engine' || one['Name'] === 'Shoal'
        ? { ...one, Details: { ...asObject(one['Details']), ...range } }
        : one,
    );
  return { ...version, ...range, Components };
}

export function mergedPrune(own: unknown, engine: unknown): unknown {
  const deleted = [
    ...asList(asObject(own)['NetworksDeleted']),
    ...asList(asObject(engine)['NetworksDeleted']),
  ];
  return { NetworksDeleted: deleted.length === 0 ? null : deleted };
}

/** Reads Docker's `EndpointSettings`. */
function endpointOf(json: unknown): OverlayEndpoint {
  const { Aliases: aliases, IPAMConfig: ipam } = asObject(json);
  const { IPv4Address: v4, IPv6Address: v6 } = asObject(ipam);
  const ip = [v4, v6].find((one) => typeof one === 'string' && one !== '');
  return { aliases: asTexts(aliases), ip: ip === undefined ? undefined : String(ip) };
}

/** Reads the body of `POST /networks/{id}/connect` or `disconnect`. */
export function connectRequest(body: unknown) {
  const { Container: container, EndpointConfig: endpoint } = asObject(body);
  return { container: asText(container), endpoint: endpointOf(endpoint) };
}

/** The `EndpointSettings` in a request to create a container, by the network's name or id. */
export const endpointsConfig = (body: unknown): JsonValue =>
  asObject(asObject(asObject(body)['NetworkingConfig'])['EndpointsConfig']);

/** All `EndpointSettings` in a request to create or connect a container. */
export const endpointSettings = (body: unknown): readonly unknown[] => [
  ...Object.values(endpointsConfig(body)),
  asObject(body)['EndpointConfig'],
];

/** Endpoints in a request to create a container, by the network's name or id. */
export function requestedEndpoints(body: unknown): ReadonlyMap<string, OverlayEndpoint> {
  const mode = asObject(asObject(body)['HostConfig'])['NetworkMode'];
  const requested = endpointsConfig(body);
  const refs = new Set([...(typeof mode === 'string' ? [mode] : []), ...Object.keys(requested)]);
  return new Map(Array.from(refs, (ref) => [ref, endpointOf(requested[ref])]));
}
