import type { Assignments } from '../../control/index.ts';
import { type AddressFamily, segmentMtuBytes } from '../../dataplane/overlay/index.ts';
import { sendsEncrypted } from '../../model/encryption.ts';
import { invalidRequest, SwarmError } from '../../model/swarm-error.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import type { AttachableNetwork } from '../network/attachments.ts';

/** The network that carries VXLAN datagrams. */
export interface Underlay {
  /** This node's address. */
  readonly address: string;
  readonly family: AddressFamily;
  readonly mtuBytes: number;
}

/**
 * Finds a network by id, name or unique prefix of an id, in this order.
 *
 * @throws SwarmError SWARM_AMBIGUOUS
 */
export function findNetwork(
  networks: readonly NetworkObject[],
  reference: string,
): NetworkObject | undefined {
  const exact =
    networks.find((n) => n.id === reference) ?? networks.find((n) => n.spec.name === reference);
  if (exact !== undefined || reference === '') return exact;
  const byPrefix = networks.filter((n) => n.id.startsWith(reference));
  if (byPrefix.length > 1) {
    throw new SwarmError(
      { code: 'SWARM_AMBIGUOUS', kind: 'network', ref: reference, count: byPrefix.length },
      `network ${reference} is ambiguous (${byPrefix.length} matches): use a longer id prefix`,
    );
  }
  return byPrefix[0];
}

/** @throws SwarmError SWARM_INVALID, SWARM_UNSUPPORTED if this node cannot carry the network. */
export function attachableNetwork(
  network: NetworkObject,
  underlay: Underlay,
  canEncrypt: boolean,
): AttachableNetwork {
  const mtuBytes = segmentMtuBytes(network, underlay.mtuBytes, underlay.family);
  if (mtuBytes === undefined) {
    throw invalidRequest(
      `the underlay's MTU of ${underlay.mtuBytes} bytes is too small for an overlay: raise it`,
    );
  }
  const { id, vni, subnets, spec } = network;
  if (sendsEncrypted(network) && !canEncrypt) {
    throw new SwarmError(
      { code: 'SWARM_UNSUPPORTED' },
      `network ${spec.name} is encrypted, which this node's packet driver does not support: use --data-path-driver portable`,
    );
  }
  const { name, attachable, ingress: isIngress } = spec;
  const isMulticastDefault = network.isMulticastDefault === true;
  return { id, name, vni, subnets, attachable, mtuBytes, isIngress, isMulticastDefault };
}

/**
 * Containers that are only on internal networks have no external connectivity, as in Docker. The ingress network does
 * not count: publishing a port allows no egress.
 */
export function areInternal(
  { networks }: Pick<Assignments, 'networks'>,
  networkIds: readonly string[],
): boolean {
  const attached = networks.filter(({ id, spec }) => !spec.ingress && networkIds.includes(id));
  return attached.length > 0 && attached.every(({ spec }) => spec.internal);
}
