import type { Logger } from '../../../base/logger.ts';
import type { ClusterId, NodeId, NodeRole } from '../../../model/swarm-model.ts';
import {
  BACKDATE_MS,
  type CertifiedNode,
  certificatesOf,
  readNodeCertificate,
  type ShowsCertificate,
  shownBy,
} from '../../transport/certificates.ts';
import { RecentKeys } from '../core/recent-keys.ts';
import type { NodeIdentity } from './identity.ts';

/** Rejected peers that are remembered, to log each once. */
const LOGGED_MAX = 1_024;

export type PeerRefusal =
  | 'no_certificate'
  /** The certificate was not issued by a trusted root CA, or is not a node's. */
  | 'foreign_ca'
  | 'wrong_cluster'
  | 'removed'
  | 'expired'
  /** A worker or a demoted manager, where only managers are allowed. */
  | 'wrong_role';

export interface PeerRule {
  /** PEM of all trusted root CAs. */
  readonly trust: string;
  readonly clusterId: ClusterId;
  readonly isRemoved: (nodeId: NodeId) => boolean;
  /** The node's role in the store; detects demoted managers with an old certificate. */
  readonly roleOf?: ((nodeId: NodeId, issuedByMs: number) => NodeRole | undefined) | undefined;
  readonly needRole?: 'manager' | undefined;
  readonly nowMs: number;
}

export type PeerAuthorization =
  { readonly ok: CertifiedNode } | { readonly refused: PeerRefusal; readonly node?: CertifiedNode };

/**
 * Identifies the peer of a TLS connection and checks whether it is allowed. TLS has verified only that
 * the peer has the private key; the certificate is verified here, against the current root CAs.
 *
 * Certificates that are not valid yet are accepted: the swarm's CA has signed them, so the clock of
 * this host must be slow.
 */
export function authorizePeer(socket: ShowsCertificate, rule: PeerRule): PeerAuthorization {
  const shown = shownBy(socket);
  if (shown === undefined) return { refused: 'no_certificate' };
  const node = readNodeCertificate(shown.leaf, rule.trust, shown.intermediates);
  if (node === undefined) return { refused: 'foreign_ca' };
  const refused = reasonToRefuse(node, rule);
  return refused === undefined ? { ok: node } : { refused, node };
}

function reasonToRefuse(node: CertifiedNode, rule: PeerRule): PeerRefusal | undefined {
  if (node.clusterId !== rule.clusterId) return 'wrong_cluster';
  if (rule.isRemoved(node.nodeId)) return 'removed';
  if (rule.nowMs > node.expiresAtMs) return 'expired';
  if (rule.needRole === undefined) return undefined;
  // Certificates have whole seconds.
  const issuedByMs = node.notBeforeMs + BACKDATE_MS + 1000;
  // The state of a follower may not include a new manager yet: an unknown role is accepted.
  const isManager = node.role === 'manager' && rule.roleOf?.(node.nodeId, issuedByMs) !== 'worker';
  return isManager ? undefined : 'wrong_role';
}

export interface PeerAuthorizerConfig extends Pick<PeerRule, 'clusterId' | 'isRemoved' | 'roleOf'> {
  readonly log: Logger;
  readonly nowMs: () => number;
  /** PEM of all trusted root CAs; see `trustBundle`. */
  readonly trust: () => string;
}

/** Authorizes the peers of one port. Counts refusals, and logs each peer and reason once. */
export class PeerAuthorizer {
  readonly #config: PeerAuthorizerConfig;
  readonly #logged = new RecentKeys(LOGGED_MAX);
  readonly #stats = {
    accepted: 0,
    no_certificate: 0,
    foreign_ca: 0,
    wrong_cluster: 0,
    removed: 0,
    expired: 0,
    wrong_role: 0,
  };

  constructor(config: PeerAuthorizerConfig) {
    this.#config = config;
  }

  /** @returns `undefined` if the peer is rejected; the caller closes the socket. */
  authorize(
    socket: ShowsCertificate,
    remoteAddress: string,
    needRole?: 'manager',
  ): CertifiedNode | undefined {
    const { clusterId, isRemoved, roleOf, log } = this.#config;
    const trust = this.#config.trust();
    const nowMs = this.#config.nowMs();
    const result = authorizePeer(socket, { trust, clusterId, isRemoved, roleOf, needRole, nowMs });
    if ('ok' in result) {
      this.#stats.accepted++;
      return result.ok;
    }
    const { refused, node } = result;
    this.#stats[refused]++;
    if (this.#logged.add(`${refused} ${node?.nodeId ?? remoteAddress}`))
      log.warn({ reason: refused, node: node?.nodeId, remoteAddress }, 'peer rejected');
    return undefined;
  }

  stats() {
    return { ...this.#stats };
  }
}

/**
 * Returns true if the manager's certificate is from a root CA that the node trusts only through a cross-signed
 * certificate. The swarm has changed its root CA, and the node must renew its certificate first: the
 * manager may close the connection without a message.
 */
export function showsNewRoot(identity: NodeIdentity, socket: ShowsCertificate): boolean {
  const shown = shownBy(socket);
  if (shown === undefined) return false;
  const { leaf, intermediates } = shown;
  if (readNodeCertificate(leaf, identity.caPem, intermediates) === undefined) return false;
  return !(certificatesOf(identity.caPem) ?? []).some((root) => leaf.checkIssued(root));
}
