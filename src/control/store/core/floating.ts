import { canonicalAddress } from '../../../base/ip-address.ts';
import { SWARM_ADDRESSES_MAX } from '../../../model/floating-addresses.ts';
import { readLabel } from '../../../model/labels.ts';
import type { ServiceObject, ServiceSpec } from '../../../model/service-model.ts';
import { areDisjointSites, formatSite, type Site } from '../../../model/sites.ts';
import { exhausted, invalid } from './refuse.ts';
import { siteOf, sumOnOneNode } from './sites.ts';
import type { ReadonlyState } from './state.ts';

export const floatingAddressesOf = (spec: ServiceSpec | undefined): readonly string[] | undefined =>
  spec && readLabel('shoal.address', spec.labels);

/** @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`. */
export function checkFloatingAddresses(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
): void {
  const addresses = floatingAddressesOf(spec);
  if (addresses === undefined) return;
  const ports = spec.endpoint?.ports ?? [];
  if (ports.length === 0 || ports.some(({ publishMode }) => publishMode !== 'ingress'))
    throw invalid(
      'label shoal.address needs published ports, all in ingress mode: publish one, or remove the label',
    );
  if (spec.labels['shoal.bind'] !== undefined)
    throw invalid('labels shoal.address and shoal.bind both say where ports listen: remove one');
  const known = floatingAddressesOf(before?.spec) ?? [];
  checkNotOfNodes(
    state,
    addresses.filter((address) => !known.includes(address)),
  );
  const mode = readLabel('shoal.address.mode', spec.labels);
  const site = siteOf(spec);
  // Services of one site that share an address count once.
  const all = new Map<string, readonly [Site | undefined, number]>();
  const count = (at: Site | undefined, address: string) =>
    all.set(`${address} ${at ? formatSite(at) : ''}`, [at, 1]);
  for (const address of addresses) count(site, address);
  const conflicts: string[] = [];
  for (const other of state.rows('service')) {
    if (other.id === before?.id || other.pendingDelete === true) continue;
    for (const address of floatingAddressesOf(other.spec) ?? []) {
      const otherSite = siteOf(other.spec);
      count(otherSite, address);
      const otherMode = readLabel('shoal.address.mode', other.spec.labels);
      if (addresses.includes(address) && otherMode !== mode && !areDisjointSites(site, otherSite))
        conflicts.push(
          `service ${other.spec.name} has the address ${address} in ${otherMode} mode`,
        );
    }
  }
  const [conflict] = conflicts.sort();
  if (conflict !== undefined)
    throw invalid(`${conflict}: set the same shoal.address.mode, or choose another address`);
  if (sumOnOneNode(all.values()) > SWARM_ADDRESSES_MAX)
    throw exhausted(
      'service',
      `a swarm has at most ${SWARM_ADDRESSES_MAX} floating addresses: let services with different ports share one`,
    );
}

function checkNotOfNodes(state: ReadonlyState, addresses: readonly string[]): void {
  for (const address of addresses) {
    const [name] = [...state.rows('node')]
      .filter((node) =>
        [node.address, node.dataPathAddress].some((own) => canonicalAddress(own) === address),
      )
      .map(({ description }) => description.hostname)
      .sort();
    if (name !== undefined)
      throw invalid(
        `label shoal.address names ${address}, the address of node ${name}: choose an unused address`,
      );
  }
}
