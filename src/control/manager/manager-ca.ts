import { newId } from '../../base/io/ids.js';
import type { NodeId, NodeObject } from '../../model/swarm-model.js';
import type { CaServerBackend } from '../identity/index.js';
import { type IssuedNodeCertificate, issueCertificate, publicTrust } from '../identity/index.js';
import type { NodeRegistration } from '../wire/model.js';
import { certifiedRoleOf, type ManagerGroup } from './manager-group.js';

/** Serves the CA protocol from the replicated state, on any manager. */
export function caBackend(group: ManagerGroup): CaServerBackend {
  const { replica, log, clusterId } = group;
  return {
    clusterId,
    log,
    nowMs: () => group.nowMs(),
    ca: () => group.ca,
    joinTokens: () => group.cluster.joinTokens,
    managers: () => group.managers(),
    isRemoved: (node) => replica.state.row('removed', node) !== undefined,
    member: async (nodeId) => {
      await replica.raft.read();
      const node = replica.state.row('node', nodeId);
      return node && { role: certifiedRoleOf(node), peerId: node.peerId };
    },
    issue: (nodeId, role, publicKey) => issue(group, nodeId, role, publicKey),
    admit: async (role, peerId, registration, remoteAddress) => {
      const trust = await publicTrust(group.ca);
      const { id } = await group.propose({
        kind: 'node_create',
        node: {
          id: newId<NodeId>(),
          spec: { name: '', labels: {}, role, availability: registration.availability },
          description: { ...registration.description, ...trustOf(trust) },
          state: 'unknown',
          stateMessage: '',
          peerId,
          ...addressesOf(registration, remoteAddress),
        },
      });
      log.info({ node: id, role, remoteAddress }, 'node joined');
      const node = replica.state.row('node', id);
      return { nodeId: id as NodeId, role: node === undefined ? role : certifiedRoleOf(node) };
    },
  };
}

function issue(
  group: ManagerGroup,
  nodeId: NodeId,
  role: 'manager' | 'worker',
  publicKey: Uint8Array,
): Promise<IssuedNodeCertificate> {
  return issueCertificate(group.ca, {
    nodeId,
    role,
    publicKey,
    clusterId: group.clusterId,
    atMs: group.nowMs(),
    lifeMs: group.cluster.spec.nodeCertExpiryMs,
  });
}

export function trustOf(trust: {
  readonly rootCaPem: string;
  readonly certIssuerSubject: string;
  readonly certIssuerPublicKey: string;
}): Pick<NodeObject['description'], 'trustRootPem' | 'certIssuerSubject' | 'certIssuerPublicKey'> {
  const { rootCaPem, certIssuerSubject, certIssuerPublicKey } = trust;
  return { trustRootPem: rootCaPem, certIssuerSubject, certIssuerPublicKey };
}

/** The node's addresses; empty ones default to the address that it connects from. */
export function addressesOf(
  registration: NodeRegistration,
  remoteAddress: string,
): Pick<NodeObject, 'address' | 'dataPathAddress' | 'gossipAddress' | 'gossipPort'> {
  const address = registration.address || remoteAddress;
  return {
    address,
    dataPathAddress: registration.dataPathAddress || address,
    gossipAddress: registration.gossipAddress || address,
    gossipPort: registration.gossipPort,
  };
}
