import { MultiMap } from '../../../base/collections.js';
import type { NetworkId, NetworkObject, Subnet } from '../../../model/swarm-model.js';
import { writeReason } from '../../../model/task-reasons.js';
import { deriveMac, nextFreeAddress, parsedSubnet, subnetOf } from './addresses.js';
import { change } from './decision.js';
import { formatNumericAddress, parseNumericAddress } from './ip.js';
import { exhausted, invalid } from './refuse.js';
import type { ReadonlyState, StoreChange } from './state.js';

interface Candidate {
  readonly subnet: Subnet;
  readonly address: string;
}

/**
 * Addresses allocated by one decision, all distinct and free. `changes()` must be part of the
 * decision.
 */
export class AddressPlan {
  readonly #state: ReadonlyState;
  readonly #allocated = new MultiMap<NetworkId, string>();
  readonly #cursors = new Map<NetworkId, Readonly<Record<string, string>>>();

  constructor(state: ReadonlyState) {
    this.#state = state;
  }

  /**
   * Allocates one address per family of the network, IPv4 first, as `10.0.1.5/24`.
   *
   * @param requested At most one address per family; the others are chosen.
   * @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`.
   */
  endpoint(network: NetworkObject, requested: readonly string[] = []): readonly string[] {
    const chosen = requested.map((text) => this.#validate(network, text));
    const families = new Set(network.subnets.map((subnet) => parsedSubnet(subnet).cidr.family));
    for (const family of families) {
      const ofFamily = chosen.filter(({ subnet }) => parsedSubnet(subnet).cidr.family === family);
      if (ofFamily.length > 1)
        throw invalid(`several IPv${family} addresses were asked for: name one`);
      if (ofFamily.length === 0) chosen.push(this.#findFree(network, family));
    }
    return chosen
      .sort((a, b) => Number(a.address.includes(':')) - Number(b.address.includes(':')))
      .map((one) => this.#allocate(network, one));
  }

  /**
   * Virtual IPs of a service: one per family of the network, IPv4 first, as `10.0.1.5/24`. Only
   * IPv4 on an ingress network, where services are reached by published port.
   *
   * @param existing Addresses that the service keeps.
   * @throws SwarmError `SWARM_EXHAUSTED`.
   */
  virtual(network: NetworkObject, existing: readonly string[] = []): readonly string[] {
    const families = new Set(network.subnets.map((subnet) => parsedSubnet(subnet).cidr.family));
    return ([4, 6] as const)
      .filter((family) => families.has(family) && (family === 4 || network.spec.ingress !== true))
      .map(
        (family) =>
          existing.find((address) => address.includes(':') === (family === 6)) ??
          this.#allocate(network, this.#findFree(network, family)),
      );
  }

  /**
   * MACs derived from IPv4 addresses are unique within a network; hashes of IPv6 addresses may
   * collide.
   *
   * @param addresses All addresses of the endpoint, IPv4 first.
   */
  mac(network: NetworkObject, addresses: readonly string[]): string {
    const [cidr = ''] = addresses;
    const address = cidr.slice(0, cidr.indexOf('/'));
    const mac = deriveMac(address);
    if (!address.includes(':')) return mac;
    const used = new Set<string>();
    for (const id of this.#state.addressesOn(network.id).values())
      used.add(this.#state.row('attachment', id)?.mac ?? '');
    let salt = 0;
    let free = mac;
    while (used.has(free)) free = deriveMac(address, ++salt);
    return free;
  }

  changes(): readonly StoreChange[] {
    return [...this.#cursors].map(([id, last]) => change(this.#state, 'cursor', id, { id, last }));
  }

  #allocate(network: NetworkObject, { subnet, address }: Candidate): string {
    this.#allocated.set(network.id, address);
    return `${address}/${parsedSubnet(subnet).cidr.prefix}`;
  }

  #validate(network: NetworkObject, text: string): Candidate {
    const parsed = parseNumericAddress(text);
    if (parsed === undefined) throw invalid(`invalid address ${text}`);
    const address = formatNumericAddress(parsed);
    const subnet = subnetOf(network.subnets, address);
    if (subnet === undefined)
      throw invalid(`address ${address} is not in a subnet of network ${network.spec.name}`);
    const reservedFor = parsedSubnet(subnet).reserved.get(address);
    if (reservedFor !== undefined)
      throw invalid(`address ${address} is ${reservedFor} of network ${network.spec.name}`);
    const user = this.#state.addressesOn(network.id).get(address);
    if (user !== undefined) {
      const service = this.#state.row('service', user);
      const name = this.#state.row('attachment', user)?.name ?? service?.spec.name ?? '';
      const what = service === undefined ? 'task' : 'service';
      throw invalid(`address ${address} is already in use by ${what} ${user} (${name})`);
    }
    return { subnet, address };
  }

  #findFree(network: NetworkObject, family: 4 | 6): Candidate {
    const [stored, planned] = [
      this.#state.addressesOn(network.id),
      this.#allocated.get(network.id),
    ];
    const used = { has: (address: string) => stored.has(address) || planned.has(address) };
    const last = this.#cursors.get(network.id) ?? this.#state.row('cursor', network.id)?.last ?? {};
    for (const subnet of network.subnets) {
      if (parsedSubnet(subnet).cidr.family !== family) continue;
      const address = nextFreeAddress(subnet, used, last[subnet.subnet]);
      if (address === undefined) continue;
      this.#cursors.set(network.id, { ...last, [subnet.subnet]: address });
      return { subnet, address };
    }
    throw exhausted(
      `IPv${family} address`,
      writeReason('noAddress', { family, network: network.spec.name }),
    );
  }
}
