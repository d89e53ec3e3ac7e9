import { assert } from '../../base/assert.ts';
import { newId } from '../../base/io/ids.ts';
import type { CredentialRequest, IssuedCredential } from '../../model/access.ts';
import type { NodeId, NodeObject, NodeSpec } from '../../model/swarm-model.ts';
import { UNTRUSTED_MARK } from '../../model/untrusted.ts';
import {
  type CaServerBackend,
  type CaState,
  chooseValidity,
  issueApiCertificate,
  issueCertificate,
  makeIdentity,
  type NodeIdentity,
  publicTrust,
  rawPublicKeyOf,
} from '../identity/index.ts';
import type { CommandBody } from '../store/index.ts';
import type { NodeRegistration } from '../wire/model.ts';
import { certifiedRoleOf, type ManagerGroup } from './manager-group.ts';

/** Serves the CA protocol from the replicated state, on any manager. */
export function caBackend(group: ManagerGroup): CaServerBackend {
  const { replica, log, clusterId } = group;
  return {
    clusterId,
    log,
    nowMs: () => group.nowMs(),
    era: () => group.member.era,
    ca: () => group.ca,
    joinTokens: () => group.cluster.joinTokens,
    managers: () => group.managers(),
    isRemoved: (node) => replica.state.row('removed', node) !== undefined,
    member: async (nodeId) => {
      await replica.raft.read();
      const node = replica.state.row('node', nodeId);
      return node && { role: certifiedRoleOf(node), peerId: node.peerId };
    },
    issue: (nodeId, role, publicKey, replaced) => {
      const validity = chooseValidity(group.nowMs(), group.cluster.spec.nodeCertExpiryMs, replaced);
      return issueCertificate(group.ca, { nodeId, role, publicKey, clusterId, ...validity });
    },
    admit: async (role, peerId, registration, remoteAddress, isUntrusted) => {
      const trust = await publicTrust(group.ca);
      const labels = isUntrusted ? UNTRUSTED_MARK : {};
      const node = { id: newId<NodeId>(), role, peerId, labels, state: 'unknown' } as const;
      const { id } = await group.propose(nodeCreation(node, registration, remoteAddress, trust));
      log.info({ node: id, role, remoteAddress }, 'node joined');
      const row = replica.state.row('node', id);
      return { nodeId: id as NodeId, role: row === undefined ? role : certifiedRoleOf(row) };
    },
  };
}

export async function issueCredential(
  group: ManagerGroup,
  request: CredentialRequest,
  propose: (command: CommandBody) => Promise<string>,
): Promise<IssuedCredential> {
  const id = newId();
  if (request.kind === 'ssh') {
    return { id: await propose({ kind: 'credential_create', credential: { ...request, id } }) };
  }
  const { lifeMs, ...holder } = request;
  const { ca, clusterId } = group;
  const atMs = group.nowMs();
  const use = holder.role === 'admin' ? 'client' : 'restricted';
  const leaf = {
    use,
    clusterId,
    name: holder.name,
    names: [],
    addresses: [],
    atMs,
    lifeMs,
  } as const;
  const files = await issueApiCertificate(ca, { ...leaf, credentialId: id });
  const { certIssuerPublicKey: issuer } = await publicTrust(ca);
  const credential = { ...holder, id, issuer, expiresAtMs: atMs + lifeMs };
  return { ...files, id: await propose({ kind: 'credential_create', credential }) };
}

/** Issues a manager's certificate for the private key `seed` of this node. */
export async function issueOwnIdentity(
  ca: CaState,
  seed: Uint8Array,
  request: Omit<Parameters<typeof issueCertificate>[1], 'role' | 'publicKey'>,
): Promise<NodeIdentity> {
  const publicKey = rawPublicKeyOf(seed);
  const { certPem, caPem } = await issueCertificate(ca, { ...request, role: 'manager', publicKey });
  const identity = makeIdentity(seed, certPem, caPem);
  assert(identity !== undefined, 'the new certificate is valid');
  return identity;
}

/**
 * Renews a manager's certificate from its own copy of the CA. That needs no quorum, which in turn needs valid
 * certificates. A manager that missed its removal gains nothing: the others check each peer against their store.
 *
 * @returns `undefined` if the local state does not list the node as a manager.
 */
export async function renewOwnIdentity(
  group: ManagerGroup,
  identity: NodeIdentity,
): Promise<NodeIdentity | undefined> {
  const { nodeId, clusterId, seed } = identity;
  const node = group.replica.state.row('node', nodeId);
  if (node === undefined || certifiedRoleOf(node) !== 'manager') return undefined;
  const validity = chooseValidity(group.nowMs(), group.cluster.spec.nodeCertExpiryMs, identity);
  return issueOwnIdentity(group.ca, seed, { nodeId, clusterId, ...validity });
}

/** Returns the command that adds a node to the swarm. */
export function nodeCreation(
  node: Pick<NodeObject, 'id' | 'state' | 'peerId' | 'manager'> &
    Pick<NodeSpec, 'role'> &
    Partial<Pick<NodeSpec, 'labels'>>,
  registration: NodeRegistration,
  remoteAddress: string,
  trust: Parameters<typeof trustOf>[0],
): CommandBody {
  const { id, role, state, labels = {}, ...rest } = node;
  return {
    kind: 'node_create',
    node: {
      id,
      spec: { name: '', labels, role, availability: registration.availability },
      description: { ...registration.description, ...trustOf(trust) },
      state,
      stateMessage: '',
      ...rest,
      ...addressesOf(registration, remoteAddress),
    },
  };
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
