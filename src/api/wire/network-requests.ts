import * as z from 'zod';
import { DSCP_OPTION, parseDscpOption } from '../../model/dscp.ts';
import { ENCRYPTION_OPTION } from '../../model/encryption.ts';
import { lowerKeywords } from '../../model/labels.ts';
import {
  MULTICAST_MBIT_MAX,
  MULTICAST_OPTION,
  parseMulticastMbit,
} from '../../model/multicast-limit.ts';
import type { NetworkSpec, SubnetSpec } from '../../model/swarm-model.ts';
import { badRequest } from './errors.ts';
import {
  flag,
  isAddress,
  isCidr,
  labels,
  listOf,
  optionalObject,
  read,
  refuseUnsupported,
  text,
} from './fields.ts';

export const SUBNETS_MAX = 64;

const LAN_DRIVERS = ['macvlan', 'ipvlan'];
const LAN_ALTERNATIVES =
  'to put a service on the LAN, give it a floating address with the label shoal.address, or use --network host';

const subnet = z.object({
  Subnet: text,
  Gateway: text,
  IPRange: text,
  AuxiliaryAddresses: labels,
});

const networkBody = z.object({
  Id: z.unknown().optional(),
  Name: z.string().min(1, 'expected a network name'),
  Driver: text,
  Scope: text,
  Internal: flag,
  Attachable: flag,
  Ingress: flag,
  ConfigOnly: flag,
  ConfigFrom: optionalObject({ Network: text }),
  EnableIPv4: z.boolean().nullish(),
  EnableIPv6: flag,
  Options: labels,
  Labels: labels.transform(lowerKeywords),
  IPAM: optionalObject({
    Driver: text,
    Options: labels,
    Config: listOf(subnet, SUBNETS_MAX),
  }),
});

function subnetSpecOf(config: z.output<typeof subnet>): SubnetSpec {
  const { Subnet, Gateway, IPRange, AuxiliaryAddresses } = config;
  if (!isCidr(Subnet)) {
    throw badRequest(`invalid subnet ${Subnet || '(none)'}: not an address block in CIDR notation`);
  }
  if (IPRange !== '' && !isCidr(IPRange)) {
    throw badRequest(`invalid IP range ${IPRange}: not an address block in CIDR notation`);
  }
  // Old clients append the prefix length to the gateway.
  const gateway = Gateway.split('/', 1)[0] ?? '';
  if (gateway !== '' && !isAddress(gateway)) {
    throw badRequest(`invalid gateway ${Gateway}: not an IP address`);
  }
  for (const [name, address] of Object.entries(AuxiliaryAddresses)) {
    if (!isAddress(address))
      throw badRequest(`invalid auxiliary address ${name}=${address}: not an IP address`);
  }
  return {
    subnet: Subnet,
    ...(gateway === '' ? {} : { gateway }),
    ...(IPRange === '' ? {} : { ipRange: IPRange }),
    ...(Object.keys(AuxiliaryAddresses).length === 0 ? {} : { auxAddresses: AuxiliaryAddresses }),
  };
}

export function readNetworkSpec(body: unknown): NetworkSpec {
  const network = read(networkBody, body);
  const driver = network.Driver || 'overlay';
  refuseUnsupported(
    driver !== 'overlay',
    `network driver "${driver}" is not supported: use --driver overlay${LAN_DRIVERS.includes(driver) ? `; ${LAN_ALTERNATIVES}` : ''}`,
  );
  // Docker 28 reports false for overlays that do have IPv4 (moby#50147), and `shoal import` sends such a network back.
  const isInspected = network.Id !== undefined;
  refuseUnsupported(
    network.EnableIPv4 === false && !isInspected,
    'IPv4 cannot be disabled in a Swarm scoped network: omit --ipv4=false',
  );
  refuseUnsupported(
    network.Scope !== '' && network.Scope !== 'swarm',
    `network scope "${network.Scope}" is not supported: use --scope swarm`,
  );
  refuseUnsupported(
    network.ConfigOnly || (network.ConfigFrom?.Network ?? '') !== '',
    'configuration-only networks are not supported',
  );
  const multicast = network.Options[MULTICAST_OPTION];
  if (multicast !== undefined && parseMulticastMbit(multicast) === undefined)
    throw badRequest(
      `invalid value of option ${MULTICAST_OPTION}: give a whole number of Mbit/s from 1 to ${MULTICAST_MBIT_MAX}`,
    );
  const dscp = network.Options[DSCP_OPTION];
  if (dscp !== undefined && parseDscpOption(dscp) === undefined)
    throw badRequest(`invalid value of option ${DSCP_OPTION}: give true or false`);
  // A client that copies the options of an encrypted network sends both.
  const { [ENCRYPTION_OPTION]: reported, ...driverOptions } = network.Options;
  if (reported !== undefined && driverOptions['encrypted'] !== '')
    throw badRequest(`option ${ENCRYPTION_OPTION} is read-only: use --opt encrypted`);
  return {
    name: network.Name,
    labels: network.Labels,
    driver,
    driverOptions,
    attachable: network.Attachable,
    internal: network.Internal,
    ingress: network.Ingress,
    ipv6: network.EnableIPv6,
    ipamDriver: network.IPAM?.Driver || 'default',
    ipamOptions: network.IPAM?.Options ?? {},
    ipam: (network.IPAM?.Config ?? []).map(subnetSpecOf),
  };
}
