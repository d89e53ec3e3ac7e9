import { dropOldest } from '../../../base/collections.ts';
import { isInSubnet } from '../../../base/ip-address.ts';

/** This many of a LAN's devices are remembered, and this many neighbours are probed at a time. */
const DEVICES_MAX = 256;
const PROBES_MAX = 16;

export interface LanNeighbor {
  readonly link: number;
  readonly address: string;
  readonly state: 'reachable' | 'stale' | 'resolving' | 'failed';
}

/**
 * Notices a LAN that is lost although its link has a carrier, as behind a dead switch, from the host's neighbour table.
 *
 * It is *silent* when a device that used to reply has failed, and no other neighbour on that link replies either. An
 * unused address or one device that is off therefore proves nothing, unless it is the only neighbour.
 */
export class LanCheck {
  isSilent = false;
  readonly #subnet: string;
  readonly #devices = new Map<string, LanNeighbor>();
  #hadFailure = false;

  constructor(subnet: string) {
    this.#subnet = subnet;
  }

  /** @returns The neighbours that the kernel should probe. It does so by itself only for those that it sends to. */
  step(table: readonly LanNeighbor[]): LanNeighbor[] {
    const isResolved = ({ state }: LanNeighbor) => state === 'reachable' || state === 'stale';
    const inside = table.filter(({ address }) => isInSubnet(address, this.#subnet));
    for (const one of inside.filter(isResolved)) this.#devices.set(one.address, one);
    dropOldest(this.#devices, DEVICES_MAX);
    const devices = [...this.#devices.values()];
    const links = new Set(devices.map(({ link }) => link));
    const resolved = table.filter((one) => links.has(one.link) && isResolved(one));
    if (resolved.length > 0) this.isSilent = false;
    // Under traffic a failed entry is resolved again immediately, so it is rarely seen as failed.
    const hasFailure = inside.some((one) => !isResolved(one) && this.#devices.has(one.address));
    const isConfirmed = hasFailure && this.#hadFailure;
    this.#hadFailure = hasFailure;
    if (isConfirmed && resolved.length === 0) this.isSilent = true;
    if (this.isSilent) return devices.slice(-PROBES_MAX);
    const isDoubtful = hasFailure && resolved.every(({ state }) => state === 'stale');
    return isDoubtful ? resolved.slice(0, PROBES_MAX) : [];
  }
}
