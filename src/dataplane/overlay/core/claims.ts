import { withoutPrefix } from '../../../base/ip-address.ts';
import { isHostPortLink } from '../../../model/host-port-subnet.ts';
import type { BackendState } from '../../services/balance/backend-set.ts';
import { parseAddress } from '../../wire/address.ts';
import { type Mac, parseMac } from '../../wire/ethernet.ts';
import { type EndpointRecord, endpointStateOf } from '../wire/endpoint-record.ts';
import {
  addressIn,
  type DeriveStats,
  type LocalPort,
  type OverlayInputs,
  type OwnerState,
  type SegmentPlan,
  type StaticVtep,
} from './inputs.ts';
import type { Claim } from './segment-claims.ts';
import { type FdbEntry, type VtepAddress, type VtepKey, vtepKey } from './tables.ts';

/** What one input of the tables yields: claims, and a reason for each part that is left out in any case. */
export type Claims = readonly (Claim | keyof DeriveStats)[];

/** @param key Unique among the ports. */
export function claimsOfPort(
  key: string,
  port: LocalPort,
  plan: SegmentPlan | undefined,
  self: OverlayInputs['self'],
): Claims {
  if (plan === undefined) return ['networkUnknown'];
  const mac = parseMac(port.mac);
  if (mac === undefined) return ['refused'];
  const entry = createFdbEntry(port, vtepKey(self.vtep), port.id);
  const own = { vni: plan.vni, mac, isTrusted: port.isTrusted === true };
  const claim = endpointClaim(self.id, port, mac, plan, true);
  return [{ key, port: own, fdb: { mac, entry }, ...claim }];
}

export function claimsOfRecord(
  key: string,
  { owner, record }: OverlayInputs['endpoints'][number],
  ownerState: OwnerState | undefined,
  plan: SegmentPlan | undefined,
  selfKey: VtepKey,
): Claims {
  const exclusion = exclusionOf(record, ownerState, plan, selfKey);
  // Records are validated when they are decoded.
  const mac = parseMac(record.mac) as Mac;
  if (ownerState === 'dead' && plan?.vni === record.vni) {
    const draining = { ...record, state: 'draining', isFailing: undefined } as const;
    const { task } = endpointClaim(owner, draining, mac, plan, false);
    const suspended = { mac, identityMac: parseMac(record.identityMac ?? '') };
    return ['suspended', { key, addresses: [], ...(task && { task, suspended }) }];
  }
  if (exclusion !== undefined) return [exclusion];
  const remote = remoteOf({ address: record.vtepAddress, udpPort: record.vtepPort }, true);
  const fdb = { mac, entry: createFdbEntry(record, remote.key, undefined) };
  const current = { ...record, state: endpointStateOf(record, ownerState) };
  return [{ key, remote, fdb, ...endpointClaim(owner, current, mac, plan as SegmentPlan, false) }];
}

export function claimsOfStaticVtep(
  key: string,
  { address, udpPort, macs, flood }: StaticVtep,
  plan: SegmentPlan | undefined,
  selfKey: VtepKey,
): Claims {
  if (plan === undefined) return ['networkUnknown'];
  if (plan.isEncrypted) return ['staticUnsealed'];
  const remote = remoteOf({ address, udpPort }, flood);
  if (remote.key === selfKey || parseAddress(address) === undefined) return ['refused'];
  const entry = { vtep: remote.key, port: undefined, isStatic: true };
  const ofMacs: Claims = macs.map((text) => {
    const mac = parseMac(text);
    return mac === undefined ? 'macConflicts' : { key, fdb: { mac, entry }, addresses: [] };
  });
  return [{ key, remote, addresses: [] }, ...ofMacs];
}

/** Returns why another node's record is left out of the tables; `undefined` if it is not. */
export function exclusionOf(
  record: EndpointRecord,
  ownerState: OwnerState | undefined,
  segment: SegmentPlan | undefined,
  selfKey: VtepKey,
): keyof DeriveStats | undefined {
  if (ownerState === undefined) return 'ownerUnknown';
  if (ownerState === 'dead' || ownerState === 'left') return 'suspended';
  if (segment === undefined) return 'networkUnknown';
  if (segment.vni !== record.vni) return 'vniMismatch';
  const key = vtepKey({ address: record.vtepAddress, udpPort: record.vtepPort });
  return key === selfKey ? 'vtepClaimed' : undefined;
}

export function createFdbEntry(
  endpoint: Pick<LocalPort, 'identityMac'>,
  vtep: VtepKey,
  port: string | undefined,
): FdbEntry {
  const identityMac = parseMac(endpoint.identityMac ?? '');
  return { vtep, port, isStatic: false, ...(identityMac !== undefined && { identityMac }) };
}

function remoteOf(vtep: VtepAddress, floods: boolean): NonNullable<Claim['remote']> {
  return { key: vtepKey(vtep), vtep, floods };
}

function endpointClaim(
  owner: string,
  endpoint: Omit<LocalPort, 'id'>,
  mac: Mac,
  plan: SegmentPlan,
  isLocal: boolean,
): Pick<Claim, 'seniority' | 'addresses' | 'task'> {
  const { createdAtMs, service, isReserve, isFailing = false } = endpoint;
  const state: BackendState = isReserve ? 'reserve' : (endpoint.state ?? 'ready');
  const seniority = { owner, createdAtMs, mac: endpoint.mac, addresses: endpoint.addresses };
  // These addresses are outside the network's subnets, and no other node may claim them.
  if (isLocal && plan.isIngress && isHostPortLink(endpoint))
    return { seniority, addresses: endpoint.addresses.map(withoutPrefix) };
  const addresses = endpoint.addresses.flatMap((cidr) => addressIn(plan, cidr) ?? []);
  if (service === undefined) return { seniority, addresses };
  const { id: serviceId, taskId: id, slot } = service;
  const task = { serviceId, id, slot, state, isFailing, isLocal, mac, addresses };
  return { seniority, addresses, task };
}
