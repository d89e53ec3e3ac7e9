import {
  type ContainerPort,
  inspectedPortsJson,
  listedPortsJson,
} from '../../../model/container-ports.ts';
import { isNetworkSysctl, type Sysctls } from '../../../model/network-sysctls.ts';
import { SECOND_NAME_SERVER_ADDRESS } from '../../../model/resolv-conf.ts';
import { fileJson, forwardingDnsOptions, SANDBOX_LABEL, type TaskFile } from './container-json.ts';

type Json = Readonly<Record<string, unknown>>;

/** The sandbox of a container that a user created has this label. It names the agent that manages it. */
export const USER_OWNER_LABEL = 'com.docker.shoal.user-owner';

/** Options that the engine rejects for a container in another one's network namespace: the sandbox gets them. */
const SANDBOX_KEYS = {
  config: ['Hostname', 'Domainname', 'ExposedPorts', 'MacAddress'],
  host: [
    ...['NetworkMode', 'PortBindings', 'PublishAllPorts', 'Dns', 'DnsOptions', 'DnsSearch'],
    ...['ExtraHosts', 'Links'],
  ],
} as const;

/** A request to create a container, split between the container and its sandbox. */
export interface SplitCreate {
  /** Request body for the user's container, which joins the sandbox's network namespace. */
  readonly container: Json;
  /** Options moved to the sandbox. `inspect` still shows them on the container. */
  readonly sandboxOptions: SandboxOptions;
  /** The engine's own networks to connect, with their endpoint settings. */
  readonly endpoints: Json;
}

export interface SandboxOptions {
  readonly config: Json;
  readonly host: Json;
}

const objectOf = (value: unknown): Json =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Json) : {};
const textsOf = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((one): one is string => typeof one === 'string') : [];

/**
 * Splits the body of `POST /containers/create`.
 *
 * @param sandbox Name of the sandbox.
 * @param isOverlay Whether a network belongs to the swarm.
 */
export function splitCreate(
  body: unknown,
  sandbox: string,
  isOverlay: (network: string) => boolean,
): SplitCreate {
  const { HostConfig: hostJson, NetworkingConfig: networking, ...config } = objectOf(body);
  const host = objectOf(hostJson);
  const requested = objectOf(objectOf(networking)['EndpointsConfig']);
  const endpoints = Object.fromEntries(
    Object.entries(requested).filter(([name]) => !isOverlay(name)),
  );
  const sysctls = Object.entries(objectOf(host['Sysctls']));
  const own = sysctls.filter(([name]) => !isNetworkSysctl(name));
  const container = {
    ...without(config, SANDBOX_KEYS.config),
    HostConfig: {
      ...without(host, SANDBOX_KEYS.host),
      NetworkMode: `container:${sandbox}`,
      ...(own.length === sysctls.length ? {} : { Sysctls: Object.fromEntries(own) }),
    },
  };
  const sandboxOptions = {
    config: only(config, SANDBOX_KEYS.config),
    host: {
      ...only(host, SANDBOX_KEYS.host),
      ...(own.length === sysctls.length ? {} : { Sysctls: Object.fromEntries(sysctls) }),
    },
  };
  return { container, sandboxOptions, endpoints };
}

/** Body of `POST /containers/create` for the sandbox of a user's container. */
export function userSandboxJson(
  { config, host }: SandboxOptions,
  of: {
    readonly id: string;
    readonly owner: string;
    readonly image: string;
    readonly isPodman?: boolean;
  },
): Json {
  const sysctls = Object.entries(objectOf(host['Sysctls'])).filter(([name]) =>
    isNetworkSysctl(name),
  );
  return {
    Image: of.image,
    // Identifies the process in /proc even if its PID is reused.
    Cmd: [of.id],
    Hostname: userHostname({ config, host }, of.id),
    Domainname: config['Domainname'] ?? '',
    Labels: { [SANDBOX_LABEL]: of.id, [USER_OWNER_LABEL]: of.owner },
    HostConfig: {
      // Podman connects no network to a container that was created with `none`.
      NetworkMode: of.isPodman ? 'bridge' : 'none',
      // On a user-defined bridge, Docker's resolver answers first and forwards to Shoal's. Podman's is asked by Shoal's.
      Dns: of.isPodman ? textsOf(host['Dns']) : [SECOND_NAME_SERVER_ADDRESS],
      DnsOptions: forwardingDnsOptions(textsOf(host['DnsOptions'])),
      DnsSearch: textsOf(host['DnsSearch']),
      ExtraHosts: textsOf(host['ExtraHosts']),
      Sysctls: Object.fromEntries(sysctls),
      // No ReadonlyRootfs: the agent adds lines to /etc/hosts.
      CapDrop: ['ALL'],
      SecurityOpt: ['no-new-privileges'],
      LogConfig: { Type: 'none', Config: {} },
    },
  };
}

export const userHostname = ({ config }: SandboxOptions, id: string): string =>
  String(config['Hostname'] || id.slice(0, SHORT_ID_CHARS));

export const userSysctls = ({ host }: SandboxOptions) => objectOf(host['Sysctls']) as Sysctls;

/** Returns `--dns-search`, `--dns-option` and `--add-host` as a service has them. */
export const userNames = ({ host }: SandboxOptions) => ({
  dns: { search: textsOf(host['DnsSearch']), options: textsOf(host['DnsOptions']) },
  hosts: textsOf(host['ExtraHosts']).map((one) => one.replace(/^([^:]*):(.*)/, '$2 $1')),
});

const mountsOf = (json: Json): Json[] =>
  Array.isArray(json['Mounts']) ? json['Mounts'].map(objectOf) : [];

/** Reads the targets of the mounts in a request to create a container, and whether its root is writable. */
export function userFileSystem(container: Json): { targets: string[]; isWritable: boolean } {
  const host = objectOf(container['HostConfig']);
  const targets = [
    ...mountsOf(host).map((one) => one['Target']),
    ...textsOf(host['Binds']).map((one) => one.split(':')[1]),
  ];
  return { targets: textsOf(targets), isWritable: host['ReadonlyRootfs'] !== true };
}

export function withFiles(container: Json, files: readonly TaskFile[]): Json {
  const host = objectOf(container['HostConfig']);
  return {
    ...container,
    HostConfig: { ...host, Mounts: [...mountsOf(host), ...files.map(fileJson)] },
  };
}

/** Hides the mounts from a folder in an inspected or listed container: tools copy what they see to a new container. */
export function withoutFilesOf(folder: string, json: unknown): Json {
  const shown = objectOf(json);
  const isOther = (source: unknown) => !String(source).startsWith(`${folder}/`);
  const { Mounts, Binds, HostConfig } = shown;
  return {
    ...shown,
    ...(Array.isArray(Mounts) && {
      Mounts: mountsOf(shown).filter((one) => isOther(one['Source'])),
    }),
    ...(Array.isArray(Binds) && { Binds: Binds.filter(isOther) }),
    ...(HostConfig !== undefined && { HostConfig: withoutFilesOf(folder, HostConfig) }),
  };
}

export function withAliases(endpoint: unknown, names: readonly string[]): Json {
  const settings = objectOf(endpoint);
  return { ...settings, Aliases: [...new Set([...textsOf(settings['Aliases']), ...names])] };
}

/** The servers of `--dns`. */
export const userNameServers = ({ host }: SandboxOptions): string[] => textsOf(host['Dns']);

export const userSearchDomains = ({ host }: SandboxOptions): string[] => textsOf(host['DnsSearch']);

/** Length of the abbreviated container id. */
export const SHORT_ID_CHARS = 12;

/** @returns The published ports, or an error message. */
export function userPorts({ config, host }: SandboxOptions): ContainerPort[] | string {
  const ports: ContainerPort[] = [];
  const bindings = Object.entries(objectOf(host['PortBindings']));
  const exposed =
    host['PublishAllPorts'] === true
      ? Object.keys(objectOf(config['ExposedPorts'])).map((key) => [key, [{}]] as const)
      : [];
  const isBound = new Set(bindings.map(([key]) => key));
  for (const [key, list] of [...bindings, ...exposed.filter(([one]) => !isBound.has(one))]) {
    const [, port = '', protocol = 'tcp'] = /^(\d{1,5})(?:\/(\w+))?$/.exec(key) ?? [];
    if (protocol !== 'tcp' && protocol !== 'udp')
      return `port ${key}: only tcp and udp ports can be published`;
    for (const binding of Array.isArray(list) ? list : []) {
      const { HostIp: address = '', HostPort: published = '' } = objectOf(binding);
      // Publishing on more addresses than requested would expose the container.
      if (!ANYWHERE.has(String(address)))
        return `port ${key}: ports of a container on an overlay network are published on all addresses of its node, not on ${address} alone`;
      if (!/^\d{0,5}$/.test(String(published)))
        return `port ${key}: ${published} is not a single port`;
      ports.push({ protocol, targetPort: Number(port), publishedPort: Number(published) });
    }
  }
  // Drop duplicates, such as one binding per address family: one listener serves both families.
  return ports.filter(
    (one, at) =>
      one.publishedPort === 0 ||
      ports.findIndex(
        (other) => other.protocol === one.protocol && other.publishedPort === one.publishedPort,
      ) === at,
  );
}

const ANYWHERE = new Set(['', '0.0.0.0', '::']);

/** An overlay network of a container, as `docker inspect` shows it. */
interface ShownAttachment {
  readonly networkId: string;
  readonly networkName: string;
  readonly aliases: readonly string[];
  /** Requested address. */
  readonly ip?: string | undefined;
  /** Absent while the container does not run. */
  readonly endpoint?:
    | { readonly id: string; readonly mac: string; readonly addresses: readonly string[] }
    | undefined;
}

export interface ShownContainer {
  readonly sandboxOptions?: SandboxOptions | undefined;
  readonly attachments: readonly ShownAttachment[];
  readonly ports: readonly ContainerPort[];
  /** Exposed ports, such as `80/tcp`, whether published or not. */
  readonly exposed?: readonly string[];
}

/**
 * Adds overlay networks, ports and sandbox options to the engine's answer to `GET /containers/ID/json`.
 *
 * @param sandbox `NetworkSettings` of the sandbox, which owns the container's network namespace.
 */
export function shownInspect(
  json: unknown,
  { sandboxOptions, attachments, ports, exposed = [] }: ShownContainer,
  sandbox: unknown,
): unknown {
  const inspected = objectOf(json);
  const settings = objectOf(sandbox ?? inspected['NetworkSettings']);
  const { none: _, ...networks } = objectOf(settings['Networks']);
  const config = Object.entries(sandboxOptions?.config ?? {}).filter(
    ([, one]) => String(one) !== '',
  );
  return {
    ...inspected,
    Config: { ...objectOf(inspected['Config']), ...Object.fromEntries(config) },
    HostConfig: { ...objectOf(inspected['HostConfig']), ...sandboxOptions?.host },
    NetworkSettings: {
      ...settings,
      Ports: {
        ...Object.fromEntries(exposed.map((key) => [key, null])),
        ...objectOf(settings['Ports']),
        ...inspectedPortsJson(ports),
      },
      Networks: { ...networks, ...networksJson(attachments) },
    },
  };
}

/** Does the same for an element of `GET /containers/json`. */
export function shownInList(
  json: unknown,
  { sandboxOptions, attachments, ports, exposed = [] }: ShownContainer,
  sandbox?: unknown,
): unknown {
  const listed = objectOf(json);
  const host = objectOf(listed['HostConfig']);
  const settings = objectOf(sandbox ?? listed['NetworkSettings']);
  const { none: _, ...networks } = objectOf(settings['Networks']);
  const mode = sandboxOptions?.host['NetworkMode'];
  const known = [
    ...(Array.isArray(listed['Ports']) ? listed['Ports'] : []),
    ...listedPortsJson(ports),
  ];
  const keys = new Set(known.map(({ PrivatePort, Type }) => `${PrivatePort}/${Type}`));
  const unpublished = exposed
    .filter((key) => !keys.has(key))
    .map((key) => ({ PrivatePort: Number.parseInt(key, 10), Type: key.split('/')[1] ?? 'tcp' }));
  return {
    ...listed,
    Ports: [...known, ...unpublished],
    HostConfig: mode === undefined ? host : { ...host, NetworkMode: mode },
    NetworkSettings: {
      ...settings,
      Networks: { ...networks, ...networksJson(attachments) },
    },
  };
}

const isV6 = (address: string) => address.includes(':');
const bare = (address: string | undefined) => address?.split('/')[0] ?? '';
const lengthOf = (address: string | undefined) => Number(address?.split('/')[1] ?? 0);

function networksJson(attachments: readonly ShownAttachment[]): Json {
  return Object.fromEntries(
    attachments.map(({ networkId, networkName, aliases, ip, endpoint }) => {
      const v4 = endpoint?.addresses.find((one) => !isV6(one));
      const v6 = endpoint?.addresses.find(isV6);
      const address = ip ?? bare(v4);
      const shown = {
        IPAMConfig: address === '' ? null : { IPv4Address: address },
        Links: null,
        Aliases: aliases,
        NetworkID: networkId,
        EndpointID: endpoint?.id ?? '',
        Gateway: '',
        IPAddress: bare(v4),
        IPPrefixLen: lengthOf(v4),
        IPv6Gateway: '',
        GlobalIPv6Address: bare(v6),
        GlobalIPv6PrefixLen: lengthOf(v6),
        MacAddress: endpoint?.mac ?? '',
        DriverOpts: null,
      };
      return [networkName, shown];
    }),
  );
}

const without = (json: Json, names: readonly string[]): Json =>
  Object.fromEntries(Object.entries(json).filter(([name]) => !names.includes(name)));
const only = (json: Json, names: readonly string[]): Json =>
  Object.fromEntries(Object.entries(json).filter(([name]) => names.includes(name)));
