/** Checks a stack's fixed VIPs before anything is deployed. The managers check them again, also against tasks. */
import { isInSubnet, withoutPrefix } from '../../base/ip-address.ts';
import { readLabel } from '../../model/labels.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import type { StackService } from '../compose/convert.ts';
import { specError } from '../error.ts';

type Wanted = Pick<StackService, 'name' | 'where' | 'spec'>;

const labelsOf = ({ spec }: Wanted) => (spec['Labels'] ?? {}) as Labels;

export const fixedVipsOf = (service: Wanted): readonly string[] =>
  readLabel('shoal.vip', labelsOf(service)) ?? [];

/**
 * Returns a function that claims a service's fixed VIPs, and lists the services that must release them first.
 *
 * @param present The services that still exist after the deployment.
 */
export function planVipClaims(present: readonly ServiceJson[], wanted: readonly Wanted[]) {
  const requests = new Map(wanted.map((one) => [one.name, fixedVipsOf(one)]));
  const stored = new Map(present.map(({ Spec }) => [Spec.Name, Spec.Labels?.['shoal.vip']]));
  const holders = new Map<string, { readonly name: string; readonly cidr: string }>();
  for (const { Spec, Endpoint } of present)
    for (const { Addr, IPv6Addr } of Endpoint?.VirtualIPs ?? [])
      for (const cidr of [Addr, IPv6Addr])
        if (cidr) holders.set(withoutPrefix(cidr), { name: Spec.Name, cidr });
  const claimants = new Map<string, string>();

  return (service: Wanted): readonly string[] => {
    if (stored.get(service.name) === labelsOf(service)['shoal.vip']) return [];
    return fixedVipsOf(service).flatMap((address) => {
      const conflict = (reason: string) =>
        specError(
          `${service.where}.deploy.labels`,
          `shoal.vip: ${address} ${reason}: give one of the two services another address`,
        );
      const claimant = claimants.get(address);
      if (claimant !== undefined) throw conflict(`is also requested by service ${claimant}`);
      claimants.set(address, service.name);
      const holder = holders.get(address);
      if (holder === undefined || holder.name === service.name) return [];
      const isReplacement = (other: string) => other !== address && isInSubnet(other, holder.cidr);
      if (requests.get(holder.name)?.some(isReplacement)) return holder.name;
      throw conflict(`is the VIP of service ${holder.name}`);
    });
  };
}
