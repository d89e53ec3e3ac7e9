/**
 * Refuses options of API 1.46 and later where they would be dropped without an error.
 *
 * The agent accepts newer versions than its engine, because a client may have negotiated before the engine started. It
 * lowers the version of such a request, and the engine ignores what it does not know. An option is refused only if the
 * request's version has it, so older clients keep the behaviour of their version.
 */
import {
  ENDPOINT_IFNAME,
  ENDPOINT_SYSCTLS,
  endpointSettings,
  hasDriverOption,
} from '../wire/engine-json.ts';
import { notSupported } from '../wire/errors.ts';
import { asList, asObject, type JsonValue } from '../wire/json-values.ts';
import { compareApiVersions, splitVersion } from './version.ts';

interface EngineRequest {
  /** The method and the path without its version, such as `POST /containers/create`. */
  readonly route: string;
  readonly query: URLSearchParams;
  readonly body: JsonValue;
}

type NewerOption = readonly [name: string, api: string, isUsed: (one: EngineRequest) => unknown];

const USE_DEFAULT_SYSCTL = 'set it for all interfaces, as in --sysctl net.ipv4.conf.default.NAME=1';

/** The driver options of an endpoint that overlays do not apply, with their API versions and alternatives. */
export const NON_OVERLAY_OPTIONS = [
  [ENDPOINT_SYSCTLS, '1.46', USE_DEFAULT_SYSCTL],
  [ENDPOINT_IFNAME, '1.48', "omit it, or Compose's interface_name; the interface is named ethN"],
] as const;

const hasTmpfsOptions = ({ body }: EngineRequest) =>
  asList(asObject(body['HostConfig'])['Mounts']).some(
    (mount) => asList(asObject(asObject(mount)['TmpfsOptions'])['Options']).length > 0,
  );

const anyEndpoint = (has: (endpoint: unknown) => unknown) => (request: EngineRequest) =>
  endpointSettings(request.body).some(has);

const parameter = (name: string, api: string, routes: RegExp): NewerOption => [
  `the parameter ${name}`,
  api,
  ({ route, query }) => routes.test(route) && !['', '0'].includes(query.get(name) ?? ''),
];

/**
 * From the Engine API's version history. Options that only add to a response need no row, and neither do unknown values
 * such as the mount type `image`, which an engine refuses itself.
 */
const ENGINE_OPTIONS: readonly NewerOption[] = [
  ['TmpfsOptions.Options', '1.46', hasTmpfsOptions],
  ['GwPriority', '1.48', anyEndpoint((one) => asObject(one)['GwPriority'])],
  ['EnableIPv4', '1.48', ({ body }) => body['EnableIPv4'] === false],
  ...NON_OVERLAY_OPTIONS.map(
    ([name, api]): NewerOption => [name, api, anyEndpoint((one) => hasDriverOption(one, name))],
  ),
  parameter('platform', '1.46', /^POST \/images\/.*\/push$/),
  parameter('platform', '1.48', /^POST \/images\/load$|^GET \/images\b.*\/(?:get|history)$/),
  parameter('platform', '1.49', /^GET \/images\/.*\/json$/),
  parameter('platforms', '1.50', /^DELETE \/images\//),
  ...['reserved-space', 'max-used-space', 'min-free-space'].map((name) =>
    parameter(name, '1.48', /^POST \/build\/prune$/),
  ),
  [
    'more than one platform',
    '1.52',
    ({ route, query }) => /^\w+ \/images\//.test(route) && query.getAll('platform').length > 1,
  ],
  // Its fields were renamed, and a newer client would read the old ones as an empty engine.
  ['this format of disk usage', '1.52', ({ route }) => route === 'GET /system/df'],
  ['MacAddress', '1.54', ({ body }) => asObject(body['EndpointConfig'])['MacAddress']],
  ['Umask', '1.56', ({ body }) => asObject(body['HostConfig'])['Umask'] != null],
];

/**
 * @param body The request's JSON, if it was read.
 * @throws ApiError API_UNSUPPORTED
 */
export function checkEngineOptions(
  engineVersion: string,
  method: string,
  url: string,
  body?: unknown,
): void {
  const [path = '', search] = url.split(/\?(.*)/s);
  const { version, route } = splitVersion(path);
  const request = {
    route: `${method} ${route}`,
    query: new URLSearchParams(search),
    body: asObject(body),
  };
  for (const [name, api, isUsed] of ENGINE_OPTIONS) {
    const isDropped =
      compareApiVersions(engineVersion, api) < 0 && compareApiVersions(version, api) >= 0;
    if (isDropped && isUsed(request))
      throw notSupported(
        `${name} needs API ${api}, and this node's engine has API ${engineVersion}: upgrade the engine, or omit the option`,
      );
  }
}

/**
 * Checks a container's `EndpointSettings` on an overlay. `GwPriority` passes: as in Docker, an overlay has no gateway.
 *
 * @throws ApiError API_UNSUPPORTED
 */
export function checkOverlayEndpoint(version: string, network: string, endpoint: unknown): void {
  for (const [name, api, remedy] of NON_OVERLAY_OPTIONS)
    if (compareApiVersions(version, api) >= 0 && hasDriverOption(endpoint, name))
      throw notSupported(`network ${network}: overlays do not support ${name}: ${remedy}`);
}

/**
 * Refuses sysctls of single interfaces in a request to create a container on an overlay. They are applied before its
 * interfaces exist, and so have no effect. Docker refuses them on all networks from API 1.48.
 *
 * @throws ApiError API_UNSUPPORTED
 */
export function checkOverlaySysctls(version: string, body: unknown): void {
  if (compareApiVersions(version, '1.48') < 0) return;
  const names = Object.keys(asObject(asObject(asObject(body)['HostConfig'])['Sysctls']));
  const name = names.find((one) => /^net\.\w+\.\w+\.eth\d+\./.test(one));
  if (name !== undefined)
    throw notSupported(`overlays do not support the sysctl ${name}: ${USE_DEFAULT_SYSCTL}`);
}
