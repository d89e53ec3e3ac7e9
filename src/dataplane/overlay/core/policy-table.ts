import { groupBy } from '../../../base/collections.ts';
import {
  ANY_SOURCE,
  type FlowProtocol,
  type FlowVerdict,
  type IdentityPolicy,
  type PolicyRule,
  type PolicyUpdate,
} from '../../core/policy.ts';
import { parseAddress } from '../../wire/address.ts';
import type { SessionPeer } from './sessions.ts';

interface Compiled extends IdentityPolicy {
  readonly bySource: ReadonlyMap<string, readonly PolicyRule[]>;
}

class SegmentPolicy {
  /** The key is the MAC. */
  readonly peers = new Map<number, SessionPeer>();
  /** The key is the identity. */
  readonly policies = new Map<string, Compiled>();
  /** Maps the words of a VIP, joined by commas, to the identity of its service. */
  readonly vipOwners = new Map<string, string>();

  deletePolicy(identity: string): void {
    for (const vip of this.policies.get(identity)?.vips.map(joinWords) ?? [])
      if (this.vipOwners.get(vip) === identity) this.vipOwners.delete(vip);
    this.policies.delete(identity);
  }
}

/** Holds the endpoint identities and policies of each network, and decides whether a new flow is allowed. */
export class PolicyTable {
  /** The key is the VNI. */
  readonly #segments = new Map<number, SegmentPolicy>();

  apply(update: PolicyUpdate): void {
    const at = (vni: number) => this.#segments.getOrInsertComputed(vni, () => new SegmentPolicy());
    for (const { vni, mac } of update.identitiesRemoved) at(vni).peers.delete(mac);
    for (const { vni, identity } of update.policiesRemoved) at(vni).deletePolicy(identity);
    for (const endpoint of update.identitiesSet) at(endpoint.vni).peers.set(endpoint.mac, endpoint);
    for (const policy of update.policiesSet) {
      const segment = at(policy.vni);
      segment.deletePolicy(policy.identity);
      const bySource = groupBy(policy.rules, ({ source }) => source);
      segment.policies.set(policy.identity, { ...policy, bySource });
      for (const vip of policy.vips) segment.vipOwners.set(joinWords(vip), policy.identity);
    }
    for (const { vni } of [...update.identitiesRemoved, ...update.policiesRemoved])
      if (at(vni).peers.size + at(vni).policies.size === 0) this.#segments.delete(vni);
  }

  identify(vni: number, mac: number): SessionPeer | undefined {
    return this.#segments.get(vni)?.peers.get(mac);
  }

  /** Returns the identity of the service that has this VIP, if it has a policy. @param vip Four words. */
  findVipOwner(vni: number, vip: Int32Array): string | undefined {
    const owners = this.#segments.get(vni)?.vipOwners;
    return owners?.size ? owners.get(vip.join()) : undefined;
  }

  isEnforcing(vni: number, destination: string): boolean {
    return this.#segments.get(vni)?.policies.get(destination)?.mode === 'enforce';
  }

  decide(
    vni: number,
    source: SessionPeer | undefined,
    destination: string,
    protocol: FlowProtocol,
    port: number,
  ): FlowVerdict {
    const policy = this.#segments.get(vni)?.policies.get(destination);
    if (policy === undefined) return 'allowed';
    for (const name of [source?.identity, source?.group, ANY_SOURCE])
      for (const { ports } of policy.bySource.get(name ?? '') ?? [])
        if (
          ports === undefined ||
          (ports.protocol === protocol && ports.from <= port && port <= ports.to)
        )
          return 'allowed';
    return policy.mode === 'audit' ? 'audited' : 'denied';
  }
}

function joinWords(address: string): string {
  const bytes = Buffer.from(parseAddress(address) ?? new Uint8Array(16));
  return [0, 4, 8, 12].map((at) => bytes.readInt32BE(at)).join();
}
