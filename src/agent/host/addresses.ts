import type { InitRequest } from '../../api/index.ts';
import { type HostPort, splitHostPort } from '../../base/host-port.ts';
import { canonicalAddress, withoutZone } from '../../base/ip-address.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { SavedSwarm } from './state-file.ts';

export interface HostAddress {
  readonly interfaceName: string;
  readonly address: string;
  readonly family: 'IPv4' | 'IPv6';
  readonly loopback: boolean;
  /** The address with its prefix length. */
  readonly cidr?: string;
}

const CONTROL_PORT = 2377;

type Kind = 'advertise' | 'listen' | 'dataPath';

const OPTION_OF: Readonly<Record<Kind, string>> = {
  advertise: '--advertise-addr',
  listen: '--listen-addr',
  dataPath: '--data-path-addr',
};

function badAddress(kind: Kind | 'remote', text: string, why: string): SwarmError {
  return new SwarmError({ code: 'SWARM_BAD_ADDRESS', kind }, `'${text}': ${why}`);
}

/** Addresses to choose from: IPv4 if there are any, else IPv6 without link-local ones. */
function preferred(addresses: readonly HostAddress[]): readonly HostAddress[] {
  const v4 = addresses.filter(({ family }) => family === 'IPv4');
  return v4.length > 0 ? v4 : addresses.filter(({ address }) => !address.startsWith('fe80:'));
}

/** @throws SwarmError SWARM_AMBIGUOUS_ADDRESS */
function addressOfInterface(
  name: string,
  kind: Kind,
  host: readonly HostAddress[],
): string | undefined {
  const candidates = preferred(host.filter((a) => a.interfaceName === name));
  if (candidates.length > 1) {
    throw new SwarmError(
      { code: 'SWARM_AMBIGUOUS_ADDRESS', candidates: candidates.map((a) => a.address) },
      `interface ${name} has more than one address (${candidates.map((a) => a.address).join(' and ')}): choose one with ${OPTION_OF[kind]}`,
    );
  }
  return candidates[0]?.address;
}

/**
 * Parses one address option of `swarm init` or `swarm join`: an IP address or interface name, with an
 * optional port.
 *
 * @throws SwarmError SWARM_BAD_ADDRESS, SWARM_AMBIGUOUS_ADDRESS
 */
export function resolveAddress(
  text: string,
  kind: Kind,
  defaultPort: number,
  host: readonly HostAddress[],
): HostPort {
  const { address: name, port } = splitHostPort(text) ?? {};
  if (name === undefined || port === 0)
    throw badAddress(kind, text, 'the port must be a number from 1 to 65535');
  const address = canonicalAddress(withoutZone(name)) ?? addressOfInterface(name, kind, host);
  if (address === undefined)
    throw badAddress(kind, text, 'is neither an IP address nor an interface of this host');
  if (kind !== 'listen' && isUnspecified(address))
    throw badAddress(kind, text, 'must be a non-zero address');
  return { address, port: port ?? defaultPort };
}

function isUnspecified(address: string): boolean {
  return address === '0.0.0.0' || address === '::';
}

/** The address by which this host connects to its own listener. */
export function localAddressOf({ address, port }: HostPort): HostPort {
  if (!isUnspecified(address)) return { address, port };
  return { address: address === '::' ? '::1' : '127.0.0.1', port };
}

/** The only usable address of this host. @throws SwarmError SWARM_AMBIGUOUS_ADDRESS */
export function defaultAdvertiseAddress(listen: HostPort, host: readonly HostAddress[]): string {
  if (!isUnspecified(listen.address)) return listen.address;
  const candidates = preferred(host.filter((a) => !a.loopback));
  if (candidates.length === 1) return candidates[0]?.address ?? '';
  const addresses = candidates.map((a) => a.address);
  throw new SwarmError(
    { code: 'SWARM_AMBIGUOUS_ADDRESS', candidates: addresses },
    addresses.length === 0
      ? 'this system has no address to advertise: specify one with --advertise-addr'
      : `could not choose an IP address to advertise since this system has multiple addresses (${candidates.map((a) => `${a.address} on ${a.interfaceName}`).join(', ')}) - specify one with --advertise-addr`,
  );
}

/** Parses the manager address of `swarm join`: an IP address or host name, with an optional port. */
export function parseRemote(text: string): HostPort {
  const { address: host, port } = splitHostPort(text) ?? {};
  if (!host || port === 0) throw badAddress('remote', text, 'must be the HOST:PORT of a manager');
  return { address: canonicalAddress(withoutZone(host)) ?? host, port: port ?? CONTROL_PORT };
}

export type NodeAddresses = Readonly<Omit<SavedSwarm, 'managers' | 'manager'>>;

/** The address options of `swarm init` and `swarm join`; empty: choose automatically. */
export type AddressOptions = Pick<InitRequest, `${Kind}Address`>;

/**
 * @param uplinks The first of these interfaces that has an address is advertised by default.
 * @throws SwarmError SWARM_BAD_ADDRESS, SWARM_AMBIGUOUS_ADDRESS
 */
export function resolveAddresses(
  options: AddressOptions,
  host: readonly HostAddress[],
  uplinks: readonly string[] = [],
): NodeAddresses {
  const ofUplinks = uplinks.map((name) =>
    preferred(host.filter((one) => one.interfaceName === name)),
  );
  const candidates = ofUplinks.find(({ length }) => length > 0) ?? host;
  const listenText = options.listenAddress === '' ? '0.0.0.0' : options.listenAddress;
  const listen = resolveAddress(listenText, 'listen', CONTROL_PORT, host);
  const advertise =
    options.advertiseAddress === ''
      ? { address: defaultAdvertiseAddress(listen, candidates), port: listen.port }
      : resolveAddress(options.advertiseAddress, 'advertise', listen.port, host);
  const dataPathAddress =
    options.dataPathAddress === ''
      ? advertise.address
      : resolveAddress(options.dataPathAddress, 'dataPath', 0, host).address;
  // 0.0.0.0 does not accept IPv6 connections; :: accepts both.
  const listenAddress =
    isUnspecified(listen.address) && advertise.address.includes(':') ? '::' : listen.address;
  const addresses = { listen: { ...listen, address: listenAddress }, advertise, dataPathAddress };
  const isExplicit = options.advertiseAddress !== '' || !isUnspecified(listen.address);
  const home = findHome(addresses, host, isExplicit);
  if (home !== undefined) return { ...addresses, home };
  return { ...addresses, ...(host.length > 0 && { advertiseGiven: true }) };
}

export function interfaceOf(address: string, host: readonly HostAddress[]): string | undefined {
  return host.find((one) => one.address === address)?.interfaceName;
}

/** Describes where the addresses are now. @returns `undefined` if the host lacks the advertised one. */
export function findHome(
  { advertise: { address }, dataPathAddress }: NodeAddresses,
  host: readonly HostAddress[],
  isExplicit: boolean,
): NodeAddresses['home'] {
  const interfaceName = interfaceOf(address, host);
  if (interfaceName === undefined) return undefined;
  const dataPathInterface = dataPathAddress !== address && interfaceOf(dataPathAddress, host);
  return { interfaceName, address, isExplicit, ...(dataPathInterface && { dataPathInterface }) };
}

/** Bridges of container engines and hypervisors. */
const LOCAL_BRIDGE = /^(docker\d+|docker_gwbridge|br-[0-9a-f]{12}|(cni-)?podman\d+|virbr\d+)$/;

/** Whether other hosts may be able to reach the address. */
export function isReachable({
  loopback,
  interfaceName,
  address,
}: Pick<HostAddress, 'loopback' | 'interfaceName' | 'address'>): boolean {
  return !loopback && !LOCAL_BRIDGE.test(interfaceName) && !/^(169\.254\.|fe80:)/.test(address);
}

function isRoutableIpv6(address: string): boolean {
  return address.includes(':') && address !== '::1' && !address.startsWith('fe80:');
}

/** Gossip listens on all addresses, in both families if the node may use IPv6. */
export function gossipBindAddress({ advertise }: NodeAddresses, own: readonly string[]): string {
  return advertise.address.includes(':') || own.some(isRoutableIpv6) ? '::' : '0.0.0.0';
}

/**
 * Replaces each address that the running host has lost by the new one of the same interface and family.
 *
 * @param before The host's addresses when it had all of the node's.
 * @returns `undefined` while one has no replacement, or several.
 */
export function followAddresses<Node extends NodeAddresses>(
  node: Node,
  before: readonly HostAddress[],
  host: readonly HostAddress[],
): Node | undefined {
  const [listen, advertise, dataPathAddress] = [
    node.listen.address,
    node.advertise.address,
    node.dataPathAddress,
  ].map((address) => replacementOf(address, before, host));
  if (listen === undefined || advertise === undefined || dataPathAddress === undefined)
    return undefined;
  return {
    ...node,
    listen: { ...node.listen, address: listen },
    advertise: { ...node.advertise, address: advertise },
    dataPathAddress,
  };
}

function replacementOf(
  address: string,
  before: readonly HostAddress[],
  host: readonly HostAddress[],
): string | undefined {
  const old = before.find((one) => one.address === address);
  if (old === undefined || host.some((one) => one.address === address)) return address;
  // An address that the interface had all along has another purpose, such as a virtual IP.
  const added = host.filter(
    (one) =>
      isReachable(one) &&
      one.interfaceName === old.interfaceName &&
      one.family === old.family &&
      !before.some((known) => known.address === one.address),
  );
  return added.length === 1 ? added[0]?.address : undefined;
}
