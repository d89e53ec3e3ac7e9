import type { Socket } from 'node:net';
import { frameMessage, MessageSplitter } from './stream-messages.ts';

/** Open connections; a further one evicts the one whose last query is the oldest. */
const CONNECTIONS_MAX = 64;
/** A connection must send a complete query within this time. */
const QUERY_TIMEOUT_MS = 10_000;
/** Size of one query; a typical one is a tenth of it. */
const QUERY_BYTES_MAX = 4096;
/** Queries per connection that wait for upstream servers; at this limit, reading pauses. */
const WAITING_MAX = 16;
/** Queries handled per event loop iteration, over all connections: about a millisecond. */
const QUERIES_PER_ITERATION = 32;

/** Must call `send` once, now or later; without a reply if there is none. */
export type Ask = (query: Buffer, send: (reply: Buffer | undefined) => void) => void;
type AskFor = (...query: [...Parameters<Ask>, client: Socket]) => void;

/**
 * DNS clients over TCP. Backpressure and limits per connection keep clients that are slow, send partial queries or do
 * not read their replies from affecting others.
 */
export class DnsTcpConnections {
  /** Monotonic. */
  readonly counters = {
    /** Closed to make room for new connections. */
    connectionsEvicted: 0,
    /** Closed without a complete query in time. */
    connectionsExpired: 0,
    /** Queries with an announced length above the limit; their connections were closed. */
    queriesOversized: 0,
  };
  readonly #ask: AskFor;
  readonly #queryTimeoutMs: number;
  /** Least recently active first. */
  readonly #open = new Set<TcpConnection>();
  /** Connections that may have a query to answer, in round-robin order. */
  readonly #ready = new Set<TcpConnection>();
  #iteration: NodeJS.Immediate | undefined;

  constructor(ask: AskFor, queryTimeoutMs: number = QUERY_TIMEOUT_MS) {
    this.#ask = ask;
    this.#queryTimeoutMs = queryTimeoutMs;
  }

  get size(): number {
    return this.#open.size;
  }

  add(socket: Socket): void {
    const [longest] = this.#open;
    if (longest !== undefined && this.#open.size >= CONNECTIONS_MAX) {
      this.counters.connectionsEvicted += 1;
      this.#end(longest);
    }
    const connection: TcpConnection = new TcpConnection(socket, this.#queryTimeoutMs, {
      ask: (query, send) => {
        this.#open.delete(connection);
        this.#open.add(connection);
        this.#ask(query, send, socket);
      },
      end: (reason) => {
        this.counters[reason] += 1;
        this.#end(connection);
      },
      ready: () => {
        this.#ready.add(connection);
        this.#iteration ??= setImmediate(() => this.#answerReady());
      },
      closed: () => this.#open.delete(connection),
    });
    this.#open.add(connection);
  }

  close(): void {
    for (const connection of this.#open) this.#end(connection);
  }

  /** Serves the ready connections round-robin, one query each, up to the limit per event-loop iteration. */
  #answerReady(): void {
    this.#iteration = undefined;
    for (let count = 0; count < QUERIES_PER_ITERATION; count++) {
      const [next] = this.#ready;
      if (next === undefined) return;
      this.#ready.delete(next);
      if (next.answerOne()) this.#ready.add(next);
    }
    if (this.#ready.size > 0) this.#iteration ??= setImmediate(() => this.#answerReady());
  }

  #end(connection: TcpConnection): void {
    // Delete it at once: its `close` event arrives later, and new connections may come before that.
    this.#open.delete(connection);
    this.#ready.delete(connection);
    connection.end();
  }
}

interface Owner {
  ask: Ask;
  end(reason: 'queriesOversized' | 'connectionsExpired'): void;
  /** There may be a query to answer. */
  ready(): void;
  closed(): void;
}

class TcpConnection {
  readonly #socket: Socket;
  readonly #owner: Owner;
  readonly #splitter = new MessageSplitter(QUERY_BYTES_MAX);
  readonly #queryTimer: NodeJS.Timeout;
  #waiting = 0;

  constructor(socket: Socket, queryTimeoutMs: number, owner: Owner) {
    this.#socket = socket;
    this.#owner = owner;
    this.#queryTimer = setTimeout(() => {
      // An injected delay can outlast the timeout.
      if (this.#waiting > 0) this.#queryTimer.refresh();
      else owner.end('connectionsExpired');
    }, queryTimeoutMs);
    socket.on('error', () => this.end());
    socket.on('close', () => {
      this.end();
      owner.closed();
    });
    socket.on('drain', () => owner.ready());
    socket.on('data', (chunk: Buffer) => {
      // Resumed after all queries in this chunk are answered.
      socket.pause();
      this.#splitter.push(chunk);
      owner.ready();
    });
  }

  end(): void {
    clearTimeout(this.#queryTimer);
    this.#socket.destroy();
  }

  /** @returns Whether another query may be ready. */
  answerOne(): boolean {
    // `ready` is called again when the client has read its replies, or an upstream server has replied.
    if (this.#socket.destroyed || this.#socket.writableNeedDrain || this.#waiting >= WAITING_MAX)
      return false;
    const query = this.#splitter.take();
    if (query === undefined) {
      if (this.#splitter.isOversized) this.#owner.end('queriesOversized');
      else this.#socket.resume();
      return false;
    }
    this.#queryTimer.refresh();
    this.#waiting += 1;
    this.#owner.ask(query, (reply) => {
      this.#waiting -= 1;
      if (reply !== undefined && this.#socket.writable) this.#socket.write(frameMessage(reply));
      this.#owner.ready();
    });
    return true;
  }
}
