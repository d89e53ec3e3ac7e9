import type { Duplex } from 'node:stream';
import { nowMs } from '../../../../base/io/driver.ts';
import type { Prng } from '../../../../base/prng.ts';
import type { RaftId, RaftMessage } from '../../core/types.ts';
import { messageBytes } from '../../wire/message.ts';
import { type ConnectionEnd, RaftConnection } from './connection.ts';
import { RaftDialer } from './dialer.ts';
import { encodeFrames, FRAME_BYTES_MAX } from './frames.ts';

/** Unsent bytes of a slow peer. Beyond that, messages are dropped; raft tolerates their loss. */
const BACKLOG_BYTES_MAX = 4 << 20;
/** Messages queued while dialling. They are dropped if the attempt fails. */
const QUEUED_MESSAGES_MAX = 256;
const QUEUED_BYTES_MAX = 1 << 20;
/** A heartbeat reply tests the dialled connection once that has been unused for this many idle timeouts. */
const PROBE_TIMEOUTS = 2;
/** An accepted connection that has missed two such replies no longer proves that the peer can dial this member. */
const INBOUND_TIMEOUTS = 2 * PROBE_TIMEOUTS + 1;

export interface PeerStatus {
  readonly id: RaftId;
  readonly connected: boolean;
  /** This member has dialled the peer. Only between a leader and a follower is a dead connection noticed. */
  readonly outbound: boolean;
  /** The peer has recently sent a message on a connection that it has dialled. Idle followers send each other none. */
  readonly inbound: boolean;
}

export interface PeerConfig {
  readonly id: RaftId;
  readonly prng: Prng;
  readonly idleTimeoutMs: number;
  /** First frame on a dialled connection. */
  readonly hello: Uint8Array;
  readonly dial: (signal: AbortSignal) => Promise<Duplex>;
  readonly onFrame: (body: Uint8Array, connection: RaftConnection) => void;
  /** The connection is lost and the peer's host refuses new ones: its process has ended. */
  readonly onGone: () => void;
  /** Messages to the peer may have been lost. */
  readonly onLoss: () => void;
  readonly onEnd: (end: ConnectionEnd) => void;
  /** Called with the number of messages that were not sent. */
  readonly onDropped: (reason: 'slow_peer' | 'unconnected', count: number) => void;
}

/**
 * Connections with one peer. Each side dials the other, so that both detect a failure quickly. Messages are received on
 * both connections, and sent on the dialled one if it exists.
 *
 * Replies to appends and heartbeats are the exception: they return on the connection that delivered the request. They
 * then double as its acknowledgement, for TCP and for `RaftConnection`, which halves the packets. An occasional heartbeat
 * reply still uses the dialled connection, so that a dead one is replaced before a read or an election needs it.
 */
export class RaftPeer {
  readonly id: RaftId;
  readonly #config: PeerConfig;
  readonly #dialer: RaftDialer;
  #dialled: RaftConnection | undefined;
  #accepted: RaftConnection | undefined;
  /** The connection that delivered the peer's latest message. */
  #lastReceivedOn: RaftConnection | undefined;
  /** A frame has arrived on `#accepted` since the last tick, which keeps the clock off the path of each frame. */
  #hasInbound = false;
  #inboundMs = Number.NEGATIVE_INFINITY;
  /** False for a removed member, and for a node that connects without being one. */
  #isMember = false;
  /** A connection was lost, and dialling has not succeeded or failed since. */
  #lost = false;
  #queue: RaftMessage[] = [];
  #queueBytes = 0;

  constructor(config: PeerConfig) {
    this.#config = config;
    this.id = config.id;
    this.#dialer = new RaftDialer({
      prng: config.prng,
      dial: config.dial,
      onStream: (stream) => this.#onDialled(stream),
      onFailed: (refused) => this.#onFailed(refused),
    });
  }

  get connected(): boolean {
    return this.#dialled !== undefined || this.#accepted !== undefined;
  }

  get status(): PeerStatus {
    const isRecent = nowMs() - this.#inboundMs < INBOUND_TIMEOUTS * this.#config.idleTimeoutMs;
    return {
      id: this.id,
      connected: this.connected,
      outbound: this.#dialled !== undefined,
      inbound: this.#accepted !== undefined && (this.#hasInbound || isRecent),
    };
  }

  /** Neither a member nor connected. */
  get unused(): boolean {
    return !this.#isMember && !this.connected;
  }

  /** Dials the peer, which is a member now. */
  connect(): void {
    if (this.#isMember) return;
    this.#isMember = true;
    this.#dialer.dial();
  }

  /** @param moved True if the peer's address has changed: replaces an existing connection. */
  redial(moved: boolean): void {
    if (!this.#isMember) return;
    if (moved) this.#dialled?.end('unwanted');
    if (this.#dialled === undefined) this.#dialer.restart();
  }

  /** Replaces the dialled connection, provided that the peer's own can carry the messages if that fails. */
  retestDial(): void {
    if (this.status.inbound) this.#dialled?.end('unwanted');
  }

  /** The peer has connected, and sent its hello. */
  onAccepted(connection: RaftConnection): void {
    this.#accepted?.end('replaced');
    this.#accepted = connection;
    // The peer is up: dial now instead of after the backoff.
    if (this.#isMember && this.#dialled === undefined) this.#dialer.dial();
    this.flush();
  }

  onAcceptedEnd(connection: RaftConnection): void {
    if (this.#accepted !== connection) return;
    this.#accepted = undefined;
    if (this.#dialled !== undefined) return;
    this.#config.onLoss();
    this.#lost = true;
    if (this.#isMember) this.#dialer.dial();
  }

  onReceived(connection: RaftConnection): void {
    this.#lastReceivedOn = connection;
    if (connection === this.#accepted) this.#hasInbound = true;
  }

  /** Queues a message until `flush`. */
  send(message: RaftMessage): void {
    this.#queue.push(message);
    this.#queueBytes += messageBytes(message);
  }

  /** Sends all queued messages in as few frames as possible. */
  flush(): void {
    if (this.#queue.length === 0) return;
    const connection = this.#chooseConnection();
    if (connection === undefined) {
      const keep =
        this.#dialer.dialling &&
        this.#queue.length <= QUEUED_MESSAGES_MAX &&
        this.#queueBytes <= QUEUED_BYTES_MAX;
      if (!keep) this.#drop('unconnected');
      return;
    }
    if (connection.backlogBytes > BACKLOG_BYTES_MAX) {
      this.#drop('slow_peer');
      return;
    }
    const messages = this.#queue;
    this.#queue = [];
    this.#queueBytes = 0;
    for (const frame of encodeFrames(messages)) connection.write(frame);
  }

  tick(): void {
    if (this.#hasInbound) this.#inboundMs = nowMs();
    this.#hasInbound = false;
    this.#dialled?.tick();
    this.#accepted?.tick();
  }

  /** @param graceful Whether to send what is already written. */
  stop(graceful: boolean): void {
    this.#isMember = false;
    this.#dialer.stop();
    const connections = [this.#dialled, this.#accepted];
    this.#dialled = undefined;
    this.#accepted = undefined;
    for (const connection of connections)
      if (graceful) connection?.finish();
      else connection?.end('unwanted');
  }

  #chooseConnection(): RaftConnection | undefined {
    const prefersAccepted =
      this.#lastReceivedOn === this.#accepted &&
      this.#queue.every(
        ({ kind }) =>
          kind === 'append_reply' || (kind === 'heartbeat_reply' && !this.#isProbeDue()),
      );
    return prefersAccepted ? (this.#accepted ?? this.#dialled) : (this.#dialled ?? this.#accepted);
  }

  #isProbeDue(): boolean {
    return nowMs() - (this.#dialled?.writtenMs ?? 0) > PROBE_TIMEOUTS * this.#config.idleTimeoutMs;
  }

  #onDialled(stream: Duplex): void {
    const connection = new RaftConnection(stream, {
      frameBytesMax: FRAME_BYTES_MAX,
      idleTimeoutMs: this.#config.idleTimeoutMs,
      onFrame: (body) => this.#config.onFrame(body, connection),
      onEnd: (end) => this.#onDialledEnd(connection, end),
    });
    this.#lost = false;
    this.#dialled = connection;
    connection.write(this.#config.hello);
    this.flush();
  }

  #onDialledEnd(connection: RaftConnection, end: ConnectionEnd): void {
    this.#config.onEnd(end);
    if (this.#dialled !== connection) return;
    this.#dialled = undefined;
    this.#config.onLoss();
    this.#lost = end === 'closed';
    if (this.#isMember) this.#dialer.onLost(nowMs() - connection.openedMs);
  }

  #onFailed(refused: boolean): void {
    const gone = refused && this.#lost && !this.connected;
    this.#lost = false;
    if (this.#accepted === undefined) this.#drop('unconnected');
    if (gone) this.#config.onGone();
  }

  #drop(reason: 'slow_peer' | 'unconnected'): void {
    if (this.#queue.length === 0) return;
    this.#config.onDropped(reason, this.#queue.length);
    this.#queue = [];
    this.#queueBytes = 0;
    this.#config.onLoss();
  }
}
