import { createHash, timingSafeEqual } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { AcceptGuard } from '../../../base/io/accept-guard.ts';
import type { Logger } from '../../../base/logger.ts';
import { deriveUntrustedToken } from '../../../model/io/untrusted-token.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import type { ClusterId, NodeId, NodeRole } from '../../../model/swarm-model.ts';
import { digestsOf } from '../../transport/certificates.ts';
import { Channel } from '../../transport/channel.ts';
import type { ControlAddress, NodeRegistration } from '../../wire/model.ts';
import { joinPem } from '../../wire/pem.ts';
import { NOT_NOW, refusalOf } from '../../wire/refusal.ts';
import { graceRoots, trustBundle } from '../core/ca-state.ts';
import { peerIdOf } from '../core/peer-id.ts';
import { RecentKeys } from '../core/recent-keys.ts';
import type { Validity } from '../core/validity.ts';
import { type CaReply, type CaRequest, parseCaRequest } from '../wire/ca-messages.ts';
import type { CaState } from '../wire/ca-state.ts';
import type { IssuedNodeCertificate } from './authority.ts';
import { checkRequest } from './keys.ts';
import { authorizePeer, type PeerRefusal } from './peer-authorizer.ts';

/** Timeout of a connection; it needs at most two messages each way. */
export const CONVERSATION_MS_MAX = 10_000;
/** Open connections, in total and per address. Clients are not authenticated yet. */
const CONVERSATIONS_MAX = { total: 1_024, perAddress: 128 };
/** The registration of a joining node is the largest request. */
const REQUEST_BYTES_MAX = 262_144;
/** Refusals that are remembered, to log each once. */
const LOGGED_MAX = 1_024;

export interface CaMember {
  readonly role: NodeRole;
  /** Peer id of the node's key, which never changes. */
  readonly peerId: string;
}

/** The manager's state, as the CA needs it. Results of async methods are linearizable; without a leader they reject. */
export interface CaServerBackend {
  readonly clusterId: ClusterId;
  readonly log: Logger;
  readonly nowMs: () => number;
  era(): number;
  ca(): CaState;
  joinTokens(): { readonly worker: string; readonly manager: string };
  managers(): readonly ControlAddress[];
  /** Certificates of removed nodes are rejected. */
  isRemoved(node: NodeId): boolean;
  /**
   * Adds a node to the swarm. An existing peer id returns its node with its current role, whatever the role
   * of the token.
   */
  admit(
    role: NodeRole,
    peerId: string,
    registration: NodeRegistration,
    remoteAddress: string,
    isUntrusted: boolean,
  ): Promise<{ readonly nodeId: NodeId; readonly role: NodeRole }>;
  /** Returns `undefined` if the node does not exist. */
  member(node: NodeId): Promise<CaMember | undefined>;
  /** @param replaced The certificate that is being renewed. */
  issue(
    node: NodeId,
    role: NodeRole,
    publicKey: Uint8Array,
    replaced?: Validity,
  ): Promise<IssuedNodeCertificate>;
}

export type CaRefusal =
  | PeerRefusal
  | 'wrong_token'
  /** The proof of possession is invalid. */
  | 'no_proof'
  /** The key is not the node's. */
  | 'wrong_key'
  | 'not_member'
  /** No leader, or an internal error. */
  | 'not_now'
  /** Refused by the store. */
  | 'backend';

class Refused extends Error {
  readonly reason: CaRefusal;
  readonly node: NodeId | undefined;
  readonly error: SwarmError;

  constructor(reason: CaRefusal, error: SwarmError, node?: NodeId) {
    super(error.message);
    this.reason = reason;
    this.node = node;
    this.error = error;
  }
}

/** Serves `shoal-ca/1`: returns the root CAs, admits nodes with a join token, renews certificates. */
export class CaServer {
  readonly #backend: CaServerBackend;
  readonly #conversationMs: number;
  readonly #logged = new RecentKeys(LOGGED_MAX);
  readonly #conversations = new AcceptGuard(CONVERSATIONS_MAX);
  readonly #counts = {
    joins: 0,
    renewals: 0,
    timeouts: 0,
    /** Connections closed because of an invalid request, or one before the previous response. */
    malformed: 0,
    /** Connections that ended without a response: closed by the client, or an oversized frame. */
    abandoned: 0,
  };
  readonly #refused: Record<CaRefusal, number> = {
    no_certificate: 0,
    foreign_ca: 0,
    wrong_cluster: 0,
    removed: 0,
    expired: 0,
    wrong_role: 0,
    wrong_token: 0,
    no_proof: 0,
    wrong_key: 0,
    not_member: 0,
    not_now: 0,
    backend: 0,
  };

  constructor(backend: CaServerBackend, conversationMs = CONVERSATION_MS_MAX) {
    this.#backend = backend;
    this.#conversationMs = conversationMs;
  }

  stats() {
    const { size: conversations, evictions: overflows } = this.#conversations;
    return { conversations, overflows, ...this.#counts, refused: { ...this.#refused } };
  }

  serve(socket: TLSSocket, remoteAddress: string): void {
    let state: 'open' | 'busy' | 'answered' | 'cut' = 'open';
    const cut = () => {
      state = 'cut';
      channel.destroy();
    };
    const timer = setTimeout(() => {
      this.#counts.timeouts++;
      cut();
    }, this.#conversationMs);
    const channel = new Channel(socket, {
      receiveBytesMax: REQUEST_BYTES_MAX,
      onMessage: (value) => {
        const request = parseCaRequest(value);
        // One request at a time limits the number of signatures per client.
        if (request === undefined || state === 'busy') {
          this.#counts.malformed++;
          cut();
          return;
        }
        state = 'busy';
        void this.#reply(request, socket, remoteAddress).then((message) => {
          if (state !== 'busy') return;
          state = 'answered';
          channel.send(message);
          if (message.kind !== 'ca') channel.end();
        });
      },
      onClose: () => {
        clearTimeout(timer);
        if (state === 'open' || state === 'busy') this.#counts.abandoned++;
        state = 'cut';
      },
    });
    if (socket.authorized) this.#conversations.trust(socket);
    this.#conversations.admit(socket, cut);
  }

  async #reply(request: CaRequest, socket: TLSSocket, remoteAddress: string): Promise<CaReply> {
    const backend = this.#backend;
    try {
      if (request.kind === 'ca_get')
        return {
          kind: 'ca',
          caPem: trustBundle(backend.ca()),
          nowMs: backend.nowMs(),
          era: backend.era(),
        };
      if (request.kind === 'join') return await this.#join(request, remoteAddress);
      return await this.#renew(request, socket);
    } catch (error) {
      return this.#refuse(error, remoteAddress);
    }
  }

  #refuse(thrown: unknown, remoteAddress: string): CaReply {
    const error = thrown instanceof Refused ? thrown.error : thrown;
    const refusal = refusalOf(error);
    const known = thrown instanceof Refused ? thrown : undefined;
    const reason = known?.reason ?? (refusal === undefined ? 'not_now' : 'backend');
    this.#refused[reason]++;
    if (this.#logged.add(`${reason} ${known?.node ?? remoteAddress}`))
      this.#backend.log.warn(
        { reason, node: known?.node, remoteAddress, err: error },
        'certificate refused',
      );
    return { kind: 'refused', refusal: refusal ?? NOT_NOW };
  }

  async #join(
    { token, request, registration }: Extract<CaRequest, { kind: 'join' }>,
    remoteAddress: string,
  ): Promise<CaReply> {
    const backend = this.#backend;
    const tokens = backend.joinTokens();
    const worker = sameText(token, tokens.worker);
    const manager = sameText(token, tokens.manager);
    const untrusted = sameText(token, deriveUntrustedToken(tokens.worker));
    if (!worker && !manager && !untrusted)
      throw new Refused(
        'wrong_token',
        new SwarmError(
          { code: 'SWARM_TOKEN_REFUSED' },
          'a valid join token is necessary to join this cluster',
        ),
      );
    const publicKey = checkedKey(request, trustBundle(backend.ca()));
    const { nodeId, role } = await backend.admit(
      manager ? 'manager' : 'worker',
      peerIdOf(publicKey),
      registration,
      remoteAddress,
      untrusted,
    );
    const reply = await this.#certificate(nodeId, role, publicKey);
    this.#counts.joins++;
    return reply;
  }

  /**
   * The old certificate authenticates the node, also after its expiry and for a while after the retirement of its root
   * CA. This is safe because the key must match the one in the store: a stolen retired root CA is not enough to
   * obtain a certificate.
   */
  async #renew(
    { request }: Extract<CaRequest, { kind: 'renew' }>,
    socket: TLSSocket,
  ): Promise<CaReply> {
    const backend = this.#backend;
    const { clusterId } = backend;
    const nowMs = backend.nowMs();
    const state = backend.ca();
    const retired = graceRoots(state, nowMs).map(({ rootPem }) => rootPem);
    const trust = joinPem([trustBundle(state), ...retired]);
    const peer = authorizePeer(socket, {
      trust,
      clusterId,
      isRemoved: (node) => backend.isRemoved(node),
      nowMs: Number.NEGATIVE_INFINITY,
    });
    if (!('ok' in peer)) throw refusedPeer(peer.refused, peer.node?.nodeId);
    const { nodeId, publicKey } = peer.ok;
    if (!publicKey.equals(checkedKey(request, trust))) throw refusedPeer('wrong_key', nodeId);
    const member = await backend.member(nodeId);
    if (member === undefined) throw refusedPeer('not_member', nodeId);
    if (member.peerId !== peerIdOf(publicKey)) throw refusedPeer('wrong_key', nodeId);
    const reply = await this.#certificate(nodeId, member.role, publicKey, peer.ok);
    this.#counts.renewals++;
    return reply;
  }

  async #certificate(
    nodeId: NodeId,
    role: NodeRole,
    publicKey: Buffer,
    replaced?: Validity,
  ): Promise<CaReply> {
    const backend = this.#backend;
    const { certPem, caPem } = await backend.issue(nodeId, role, publicKey, replaced);
    const { clusterId } = backend;
    const managers = backend.managers();
    return { kind: 'certificate', nodeId, clusterId, role, certPem, caPem, managers };
  }
}

function refusedPeer(reason: CaRefusal, node?: NodeId): Refused {
  const error = new SwarmError(
    { code: 'SWARM_TOKEN_REFUSED' },
    'the certificate does not belong to a node of this swarm: leave the swarm and join again',
  );
  return new Refused(reason, error, node);
}

/** Verifies the request, which is bound to one of the trusted root CAs. @returns The public key. */
function checkedKey(
  request: Extract<CaRequest, { kind: 'join' }>['request'],
  trust: string,
): Buffer {
  for (const digest of digestsOf(trust)) {
    const publicKey = checkRequest(request, digest);
    if (publicKey !== undefined) return publicKey;
  }
  throw new Refused(
    'no_proof',
    new SwarmError(
      { code: 'SWARM_INVALID' },
      'the certificate request has an invalid proof of its key',
    ),
  );
}

/** Compares in constant time. */
function sameText(a: string, b: string): boolean {
  const digest = (text: string) => createHash('sha256').update(text).digest();
  return timingSafeEqual(digest(a), digest(b));
}
