/** Translates services, attachments and endpoint records into the inputs of tables, names and published ports. */
import { withoutPrefix } from '../../base/ip-address.ts';
import type { NamedEndpoint, NamedService } from '../../dataplane/names/index.ts';
import {
  deriveIdentityMac,
  type EndpointRecord,
  endpointStateOf,
  type LocalPort,
  type OverlayService,
  type OwnerState,
  parseIdentity,
} from '../../dataplane/overlay/index.ts';
import { balanceOfLabels } from '../../dataplane/services/index.ts';
import { isHostPortLink } from '../../model/host-port-subnet.ts';
import { readLabel } from '../../model/labels.ts';
import { NAMESPACE_LABEL, type ServiceEntry } from '../../model/service-model.ts';
import type { Attachment } from '../network/attachment.ts';
import type { BackendRow } from './ingress-backends.ts';

/** An endpoint of any node. */
export interface TableEndpoint
  extends Omit<LocalPort, 'id'>,
    Pick<EndpointRecord, 'name' | 'aliases' | 'hostname' | 'isWaiting' | 'isGateway'> {
  readonly answersDatagrams?: boolean | undefined;
  readonly answersDatagrams6?: boolean | undefined;
}

type Discovery = Pick<EndpointRecord, 'hostname' | 'isWaiting'>;

function pickDiscovery(endpoint: Discovery | undefined, state: string | undefined): Discovery {
  const { hostname, isWaiting } = endpoint ?? {};
  return { ...(hostname && { hostname }), ...(isWaiting && state === 'starting' && { isWaiting }) };
}

export function localEndpointOf(attachment: Attachment): TableEndpoint & LocalPort {
  const { saved, assigned, answersDatagrams, answersDatagrams6 } = attachment;
  const { service, endpointState: state, isFailing } = assigned ?? {};
  const identityMac = deriveIdentityMac({ ...saved, service });
  return {
    ...saved,
    ...pickDiscovery(assigned, state),
    ...(assigned?.purpose === 'gateway' && { isGateway: true }),
    identityMac,
    service,
    state,
    isFailing,
    answersDatagrams,
    answersDatagrams6,
  };
}

export function remoteEndpointOf(
  record: EndpointRecord,
  ownerState: OwnerState | undefined,
): TableEndpoint {
  return { ...record, state: endpointStateOf(record, ownerState) };
}

/** @param isOwnerUntrusted The managers choose the names of a task, but a node chooses those of its other endpoints. */
export function namedEndpointOf(
  endpoint: TableEndpoint | undefined,
  isOwnerUntrusted = false,
): NamedEndpoint | undefined {
  if (endpoint === undefined || endpoint.isGateway) return undefined;
  // Clients do not fail over between DNS answers reliably, so a task in reserve keeps only its own name.
  if (endpoint.isReserve)
    return namedEndpointOf({ ...endpoint, isReserve: false, state: 'draining' }, isOwnerUntrusted);
  const { name, aliases, addresses, service, state = 'ready', isFailing } = endpoint;
  return {
    name,
    aliases,
    ...pickDiscovery(endpoint, state),
    addresses: addresses.map(withoutPrefix),
    state,
    isFailing,
    service,
    ...(isOwnerUntrusted && service === undefined && { isUntrusted: true }),
  };
}

/** `undefined` unless the endpoint is a task that serves ingress ports. */
export function ingressEndpointOf(
  endpoint: TableEndpoint | undefined,
  vni: number,
  isLocal: boolean,
): BackendRow | undefined {
  if (endpoint?.service === undefined || isHostPortLink(endpoint)) return undefined;
  const { id: serviceId, taskId, slot } = endpoint.service;
  const {
    state = 'ready',
    isFailing,
    answersDatagrams = false,
    answersDatagrams6 = false,
  } = endpoint;
  const addresses = endpoint.addresses.map(withoutPrefix);
  const identity = parseIdentity(endpoint, vni);
  return {
    serviceId,
    taskId,
    slot,
    addresses,
    state: endpoint.isReserve ? 'reserve' : state,
    isLocal,
    isFailing,
    answersDatagrams,
    answersDatagrams6,
    ...(identity && { identity }),
  };
}

/** `undefined` if the service has no VIP on these networks. */
export function overlayServiceOf(
  service: ServiceEntry,
  networkIds: readonly string[],
): OverlayService | undefined {
  const vips = networkIds.flatMap((networkId) =>
    vipsOn(service, networkId).map((address) => ({ networkId, address })),
  );
  if (vips.length === 0) return undefined;
  const { id, labels, memberKey } = service;
  return { id, vips, balance: { ...balanceOfLabels(labels), ...(memberKey && { memberKey }) } };
}

/** `undefined` if the service is not on the network. */
export function namedServiceOf(service: ServiceEntry, networkId: string): NamedService | undefined {
  const network = service.networks.find(({ target }) => target === networkId);
  if (network === undefined) return undefined;
  const { id, name, labels, memberKey } = service;
  const ports = (service.sitePorts ?? service.ports).map(
    ({ name, protocol, targetPort: port }) => ({
      name,
      protocol,
      port,
    }),
  );
  const aliases = network.aliases ?? [];
  const ceiling = readLabel('shoal.outlier.ceiling', labels);
  const stack = labels[NAMESPACE_LABEL];
  const site = readLabel('shoal.site', labels);
  const isProbed = 'shoal.check' in labels || 'shoal.http.host' in labels;
  const vips = vipsOn(service, networkId);
  return {
    id,
    name,
    stack,
    ...(site && { site }),
    aliases,
    vips,
    ports,
    ceiling,
    ...(isProbed && { isProbed }),
    ...(memberKey && { memberKey }),
  };
}

export function vipsOn(service: ServiceEntry, networkId: string): readonly string[] {
  if (service.endpointMode !== 'vip') return [];
  return service.virtualIps.flatMap((vip) =>
    vip.networkId === networkId && vip.address !== undefined ? [withoutPrefix(vip.address)] : [],
  );
}

export function networkIdsOf(service: ServiceEntry | undefined): string[] {
  const { networks = [], virtualIps = [] } = service ?? {};
  return [
    ...new Set([
      ...networks.map(({ target }) => target),
      ...virtualIps.map(({ networkId }) => networkId),
    ]),
  ];
}

/** Returns the record that announces a local endpoint to the other nodes. */
export function buildEndpointRecord(
  attachment: Attachment,
  vtepAddress: string,
  vtepPort: number,
): EndpointRecord {
  const { saved, vni, assigned, answersDatagrams, answersDatagrams6 } = attachment;
  const { service, endpointState, isFailing } = assigned ?? {};
  return {
    version: 1,
    networkId: saved.networkId,
    vni,
    mac: saved.mac,
    identityMac: deriveIdentityMac({ ...saved, service }),
    addresses: saved.addresses,
    name: saved.name,
    aliases: saved.aliases,
    vtepAddress,
    vtepPort,
    createdAtMs: saved.createdAtMs,
    ...(service && { service }),
    ...(endpointState && { state: endpointState }),
    ...(isFailing && { isFailing }),
    ...pickDiscovery(assigned, endpointState),
    ...(service && { outlivesAgent: true }),
    ...(assigned?.purpose === 'gateway' && { isGateway: true }),
    ...(answersDatagrams && { answersDatagrams }),
    ...(answersDatagrams6 && { answersDatagrams6 }),
  };
}
