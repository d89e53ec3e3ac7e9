import { parseHostPort } from '../../base/host-port.ts';
import { isPublicAddress } from '../../base/ip-address.ts';
import { isSwitching, sendsEncrypted } from '../../model/encryption.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import type { SwarmView } from './swarm-view.ts';

/** The parts of a node that the warnings are made from. */
export type EncryptionFacts = SwarmView<'underlay' | 'dataplane' | 'paths' | 'encryption'>;

/** Names the networks and peers whose plain VXLAN goes to or from a public address. */
export function plainPathWarnings(facts: EncryptionFacts): DetectedProblem[] {
  const { assignments, underlay, dataplane, paths } = facts;
  // All other transports carry envelopes, which are always encrypted.
  const enveloped = new Set(paths.aliases().keys());
  for (const { transport, endpoint = '' } of paths.list())
    if (transport === 'vxlan') enveloped.delete(parseHostPort(endpoint)?.address ?? '');
  const isOwnPublic = isPublicAddress(underlay.address);
  const exposed = new Set<string>();
  const names = assignments.networks.flatMap((network) => {
    const peers = sendsEncrypted(network)
      ? []
      : dataplane.tables.segments.get(network.vni)?.senders;
    const open = (peers ?? []).filter(
      (address) => !enveloped.has(address) && (isOwnPublic || isPublicAddress(address)),
    );
    for (const address of open) exposed.add(address);
    return open.length > 0 ? network.spec.name : [];
  });
  if (names.length === 0) return [];
  const hostnames = new Map(assignments.nodes.map((one) => [one.dataPathAddress, one.hostname]));
  const peers = Array.from(exposed, (one) => `${hostnames.get(one) ?? 'VTEP'} (${one})`);
  return [createProblem('unencrypted_path', { networks: names, address: underlay.address, peers })];
}

/** Names what a switch waits for, and what this node cannot do on the networks that are encrypted. */
export function obstacleWarnings({
  assignments,
  encryption,
  manager,
}: EncryptionFacts): DetectedProblem[] {
  const { isUnsupported, staticVnis = [] } = encryption.obstacles;
  const encrypted = assignments.networks.filter(sendsEncrypted);
  const named = (all: readonly NetworkObject[]) => ({ networks: all.map(({ spec }) => spec.name) });
  const withVteps = encrypted.filter(({ vni }) => staticVnis.includes(vni));
  return [
    (assignments.networks.some(isSwitching) && manager?.encryptionWaits()) || [],
    isUnsupported && encrypted.length > 0
      ? createProblem('encryption_incomplete/own_driver', named(encrypted))
      : [],
    withVteps.length > 0 ? createProblem('encryption_incomplete/own_vteps', named(withVteps)) : [],
  ].flat();
}
