import type { Duplex } from 'node:stream';
import { addCount } from '../../../../base/collections.ts';
import { onPathChange } from '../../../../base/io/peer-sockets.ts';
import type { Prng } from '../../../../base/prng.ts';
import { discardStream } from '../../../transport/channel.ts';
import type { Member, Membership, RaftId, RaftMessage } from '../../core/types.ts';
import { decodeMessages, isNewerBatch } from '../../wire/message.ts';
import { type ConnectionEnd, FRAME_MS_MAX, RaftConnection } from './connection.ts';
import { decodeHello, encodeHello, FRAME_BYTES_MAX } from './frames.ts';
import { type PeerStatus, RaftPeer } from './peer.ts';

/** Accepted connections that have not sent their hello yet. */
const UNIDENTIFIED_MAX = 64;
/** Members, and nodes that connect as members. */
const PEERS_MAX = 128;
/** Time for an accepted connection to send its hello, in ticks. */
const HELLO_TICKS_MAX = 18;
/** Time after which connections of a removed member are closed, in ticks. */
const REMOVED_TICKS_MAX = 18;

export type TransportDrop =
  | ConnectionEnd
  | 'slow_peer'
  | 'unconnected'
  /** First frame of another protocol or version. */
  | 'malformed_hello'
  /** Sender differs from the certificate, or the hello is addressed to another member. */
  | 'wrong_hello'
  | 'late_hello'
  | 'too_many_connections'
  /** Wrong sender or receiver, or a kind that is not sent over the wire. */
  | 'misdirected_message'
  /** The message comes from a newer version. */
  | 'unsupported_message';

export interface TransportConfig {
  readonly self: RaftId;
  readonly prng: Prng;
  readonly idleTimeoutMs: number;
  readonly frameMs?: number;
  readonly dial: (member: Member, signal: AbortSignal) => Promise<Duplex>;
  readonly onMessage: (message: RaftMessage) => void;
  /** See `PeerConfig`. */
  readonly onGone: (peer: RaftId) => void;
  readonly onLoss: (peer: RaftId) => void;
}

/**
 * Messages to and from other members, over one connection per pair and direction. Never blocks: messages that cannot be
 * sent are dropped, counted, and reported through `onLoss`.
 */
export class RaftTransport {
  readonly #config: TransportConfig;
  readonly #peers = new Map<RaftId, RaftPeer>();
  #members = new Map<RaftId, Member>();
  /** Ticks since removal. The connection stays open for a while, so that the member learns of its removal. */
  readonly #removed = new Map<RaftId, number>();
  /** Ticks since the connection was accepted. */
  readonly #unidentified = new Map<RaftConnection, number>();
  readonly #dirty = new Set<RaftPeer>();
  readonly #dropped = new Map<TransportDrop, number>();
  readonly #stopFollowingPaths = onPathChange(() => this.updateDials());
  #stopped = false;

  constructor(config: TransportConfig) {
    this.#config = config;
  }

  /** Dropped messages and closed connections by reason, including normal closes. */
  get dropped(): Readonly<Partial<Record<TransportDrop, number>>> {
    return Object.fromEntries(this.#dropped);
  }

  get peers(): readonly PeerStatus[] {
    return Array.from(this.#peers.values(), ({ status }) => status);
  }

  connectedTo(id: RaftId): boolean {
    return this.#peers.get(id)?.connected ?? false;
  }

  /** Connects to new members, and disconnects removed ones after `REMOVED_TICKS_MAX`. */
  setMembers(members: Membership): void {
    if (this.#stopped) return;
    const previous = this.#members;
    this.#members = new Map(members.map((member) => [member.id, member]));
    for (const id of previous.keys()) if (!this.#members.has(id)) this.#removed.set(id, 0);
    for (const { id, context } of members) {
      this.#removed.delete(id);
      if (id === this.#config.self) continue;
      const peer = this.#peerOf(id);
      if (peer === undefined) continue;
      peer.connect();
      const known = previous.get(id);
      if (known !== undefined && known.context !== context) peer.redial(true);
    }
  }

  /** Queues a message until `flush`. */
  send(message: RaftMessage): void {
    const peer = this.#peers.get(message.to);
    if (peer === undefined) {
      this.#count('unconnected');
      return;
    }
    peer.send(message);
    this.#dirty.add(peer);
  }

  /** Sends queued messages, batched by peer. */
  flush(): void {
    if (this.#dirty.size === 0) return;
    for (const peer of this.#dirty) peer.flush();
    this.#dirty.clear();
  }

  /** @param from Id in the peer's certificate. */
  accept(stream: Duplex, from?: RaftId): void {
    if (this.#stopped || this.#unidentified.size >= UNIDENTIFIED_MAX) {
      this.#count('too_many_connections');
      discardStream(stream);
      return;
    }
    let peer: RaftPeer | undefined;
    const connection = new RaftConnection(stream, {
      frameBytesMax: FRAME_BYTES_MAX,
      idleTimeoutMs: this.#config.idleTimeoutMs,
      frameMs: this.#config.frameMs ?? FRAME_MS_MAX,
      onFrame: (body) => {
        if (peer === undefined) peer = this.#onHello(body, connection, from);
        else this.#onFrame(peer, body, connection);
      },
      onEnd: (end) => {
        this.#count(end);
        this.#unidentified.delete(connection);
        peer?.onAcceptedEnd(connection);
      },
    });
    this.#unidentified.set(connection, 0);
  }

  /** Retries unconnected peers immediately: addresses may have changed. */
  updateDials(): void {
    for (const peer of this.#peers.values()) peer.redial(false);
  }

  retestDial(id: RaftId): void {
    this.#peers.get(id)?.retestDial();
  }

  /** Call this about three times per `idleTimeoutMs`. */
  tick(): void {
    for (const peer of this.#peers.values()) {
      peer.tick();
      if (peer.unused && !this.#members.has(peer.id)) this.#peers.delete(peer.id);
    }
    for (const [id, ticks] of this.#removed) {
      this.#removed.set(id, ticks + 1);
      if (ticks >= REMOVED_TICKS_MAX) this.#forget(id);
    }
    for (const [connection, ticks] of this.#unidentified) {
      this.#unidentified.set(connection, ticks + 1);
      connection.tick();
      if (ticks >= HELLO_TICKS_MAX) this.#refuse(connection, 'late_hello');
    }
  }

  /** @param graceful Whether to send what is already written. */
  stop(graceful: boolean): void {
    this.#stopped = true;
    this.#stopFollowingPaths();
    for (const connection of this.#unidentified.keys()) connection.end('unwanted');
    for (const peer of this.#peers.values()) peer.stop(graceful);
    this.#peers.clear();
    this.#dirty.clear();
  }

  #onHello(body: Uint8Array, connection: RaftConnection, from?: RaftId): RaftPeer | undefined {
    this.#unidentified.delete(connection);
    const hello = decodeHello(body);
    if (hello === undefined) return this.#refuse(connection, 'malformed_hello');
    const { self } = this.#config;
    const expected =
      hello.to === self && hello.from !== self && hello.from === (from ?? hello.from);
    if (!expected) return this.#refuse(connection, 'wrong_hello');
    const peer = this.#peerOf(hello.from);
    if (peer === undefined) return this.#refuse(connection, 'too_many_connections');
    peer.onAccepted(connection);
    return peer;
  }

  #onFrame(peer: RaftPeer, body: Uint8Array, connection: RaftConnection): void {
    if (this.#stopped) return;
    const messages = decodeMessages(body);
    if (messages === undefined) {
      if (isNewerBatch(body)) this.#count('unsupported_message');
      else connection.end('malformed_frame');
      return;
    }
    peer.onReceived(connection);
    for (const message of messages) {
      // Only the local snapshot receiver creates `snapshot` messages, once the snapshot is durable.
      const valid =
        message.from === peer.id && message.to === this.#config.self && message.kind !== 'snapshot';
      if (valid) this.#config.onMessage(message);
      else this.#count('misdirected_message');
    }
  }

  #peerOf(id: RaftId): RaftPeer | undefined {
    const known = this.#peers.get(id);
    if (known !== undefined) return known;
    if (this.#peers.size >= PEERS_MAX) return undefined;
    const peer: RaftPeer = new RaftPeer({
      id,
      prng: this.#config.prng,
      idleTimeoutMs: this.#config.idleTimeoutMs,
      hello: encodeHello({ from: this.#config.self, to: id }),
      dial: (signal) => this.#dial(id, signal),
      onFrame: (body, connection) => this.#onFrame(peer, body, connection),
      onGone: () => this.#config.onGone(id),
      onLoss: () => this.#config.onLoss(id),
      onEnd: (end) => this.#count(end),
      onDropped: (reason, count) => this.#count(reason, count),
    });
    this.#peers.set(id, peer);
    return peer;
  }

  #dial(id: RaftId, signal: AbortSignal): Promise<Duplex> {
    const member = this.#members.get(id);
    if (member === undefined) return Promise.reject(new Error('not a member'));
    return this.#config.dial(member, signal);
  }

  #forget(id: RaftId): void {
    this.#removed.delete(id);
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    this.#peers.delete(id);
    this.#dirty.delete(peer);
    peer.stop(true);
  }

  #refuse(connection: RaftConnection, why: TransportDrop): undefined {
    this.#count(why);
    connection.end('unwanted');
  }

  #count(reason: TransportDrop, count = 1): void {
    addCount(this.#dropped, reason, count);
  }
}
