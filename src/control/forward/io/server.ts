import type { Duplex } from 'node:stream';
import type { NodeId } from '../../../model/swarm-model.ts';
import { Channel, discardStream } from '../../transport/channel.ts';
import { corkForThisTick } from '../../transport/cork.ts';
import { encodeControlFrame } from '../../wire/frame.ts';
import { UNSUPPORTED_REQUEST } from '../../wire/newer.ts';
import {
  type CallOutcome,
  FORWARD_BYTES_MAX,
  type ForwardRequest,
  type ForwardResponse,
  type ProposeOutcome,
  parseForwardRequest,
} from '../wire/messages.ts';
import { callMethod, type ForwardMethods, type Propose } from './local-calls.ts';

/** Unanswered requests per manager; further ones are answered `busy`. */
const REQUESTS_MAX = 4_096;
/** The limit is above the number of managers in any swarm. */
const CONNECTIONS_MAX = 64;

export interface ForwardServerConfig extends ForwardMethods {
  readonly propose: Propose;
}

interface Connection {
  readonly from: NodeId;
  readonly stream: Duplex;
  readonly channel: Channel;
  /** Unanswered requests by number. */
  readonly open: Map<number, OpenRequest>;
}

interface OpenRequest {
  /**
   * Only calls have one: proposals cannot be cancelled, and a controller for each would cost a fifth of a commit's
   * allocations.
   */
  controller?: AbortController;
}

type Request = Extract<ForwardRequest, { kind: 'propose' | 'call' }>;

/** Server side of `shoal-forward/1`: executes requests of other managers. */
export class ForwardServer {
  readonly #config: ForwardServerConfig;
  readonly #connections = new Map<NodeId, Connection>();
  /** A connection is refused for an invalid message, or because there are too many. */
  readonly #counts = { proposals: 0, refusedConnections: 0 };

  constructor(config: ForwardServerConfig) {
    this.#config = config;
  }

  stats() {
    return { connections: this.#connections.size, ...this.#counts };
  }

  /** @param from The manager named by the connection's certificate. */
  accept(stream: Duplex, from: NodeId): void {
    // A manager opens a new connection only after it lost the previous one.
    this.#connections.get(from)?.channel.destroy();
    if (this.#connections.size >= CONNECTIONS_MAX && !this.#connections.has(from)) {
      this.#counts.refusedConnections++;
      discardStream(stream);
      return;
    }
    const channel = new Channel(stream, {
      receiveBytesMax: FORWARD_BYTES_MAX,
      onMessage: (value) => this.#onMessage(connection, value),
      onClose: () => this.#onClose(connection),
    });
    const connection: Connection = { from, stream, channel, open: new Map() };
    this.#connections.set(from, connection);
  }

  /** Closes the connection of a node that is no longer a manager. */
  drop(from: NodeId): void {
    this.#connections.get(from)?.channel.destroy();
  }

  close(): void {
    for (const { channel } of this.#connections.values()) channel.destroy();
  }

  #onClose(connection: Connection): void {
    if (this.#connections.get(connection.from) === connection)
      this.#connections.delete(connection.from);
    for (const { controller } of connection.open.values()) controller?.abort();
    connection.open.clear();
  }

  #onMessage(connection: Connection, value: unknown): void {
    const message = parseForwardRequest(value);
    if (message?.kind === 'unsupported') {
      const { request } = message;
      if (request !== undefined)
        this.#send(connection, { kind: 'refused', request, refusal: UNSUPPORTED_REQUEST });
    } else if (message === undefined || isDuplicate(connection, message)) {
      this.#counts.refusedConnections++;
      this.#config.log.warn({ from: connection.from }, 'invalid message from a manager');
      connection.channel.destroy();
    } else if (message.kind === 'ping') this.#send(connection, { kind: 'pong' });
    else if (message.kind === 'cancel') {
      connection.open.get(message.request)?.controller?.abort();
      connection.open.delete(message.request);
    } else void this.#execute(connection, message);
  }

  async #execute(connection: Connection, message: Request): Promise<void> {
    const { request } = message;
    if (connection.open.size >= REQUESTS_MAX) {
      this.#send(connection, {
        kind: 'busy',
        request,
        reason: 'too many concurrent requests: try again later',
      });
      return;
    }
    const open: OpenRequest = {};
    connection.open.set(request, open);
    const outcome = await this.#outcome(connection.from, message, open);
    const isCancelled = connection.open.get(request) !== open;
    if (isCancelled) return;
    connection.open.delete(request);
    this.#send(connection, { ...outcome, request });
  }

  #outcome(
    from: NodeId,
    message: Request,
    open: OpenRequest,
  ): Promise<ProposeOutcome | CallOutcome> {
    if (message.kind === 'propose') return this.#propose(message.dedupe, message.command, from);
    open.controller = new AbortController();
    const { signal } = open.controller;
    return callMethod(this.#config, message.method, message.params, from, signal);
  }

  async #propose(dedupe: string, command: unknown, from: NodeId): Promise<ProposeOutcome> {
    this.#counts.proposals++;
    try {
      return await this.#config.propose(dedupe, command, from);
    } catch (error) {
      this.#config.log.error({ from, err: error }, 'forwarded proposal failed');
      return { kind: 'unknown' };
    }
  }

  #send({ channel, stream }: Connection, message: ForwardResponse): void {
    corkForThisTick(stream);
    const frame = encodeControlFrame(message);
    if (frame.length <= FORWARD_BYTES_MAX) channel.sendFrame(frame);
    else if ('request' in message)
      channel.send({ kind: 'busy', request: message.request, reason: 'the response is too large' });
  }
}

function isDuplicate({ open }: Connection, message: ForwardRequest): boolean {
  return (message.kind === 'propose' || message.kind === 'call') && open.has(message.request);
}
