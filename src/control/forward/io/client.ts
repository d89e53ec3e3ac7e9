import type { Duplex } from 'node:stream';
import { Backoff } from '../../../base/backoff.ts';
import { newPrng } from '../../../base/io/ids.ts';
import { onPathChange } from '../../../base/io/peer-sockets.ts';
import type { Logger } from '../../../base/logger.ts';
import { Channel, discardStream } from '../../transport/channel.ts';
import { corkForThisTick } from '../../transport/cork.ts';
import { encodeControlFrame } from '../../wire/frame.ts';
import type { Refusal } from '../../wire/refusal.ts';
import {
  type CallOutcome,
  FORWARD_BYTES_MAX,
  type ForwardRequest,
  type ForwardResponse,
  type ProposeOutcome,
  parseForwardResponse,
} from '../wire/messages.ts';

/** Requests sent and not yet answered. */
const OUTSTANDING_MAX = 1_024;
const OUTSTANDING_BYTES_MAX = 8 << 20;
/** Requests queued for a connection or for responses to earlier requests. */
const WAITING_MAX = 8_192;
const WAITING_BYTES_MAX = 64 << 20;
/** With requests outstanding, the connection is closed if nothing arrives for this time. */
const IDLE_MS_MAX = 3_000;
const PING_INTERVAL_MS = 1_000;
const RETRY_FIRST_MS = 50;
const RETRY_MAX_MS = 1_000;

export interface ForwardClientConfig {
  /** An authenticated connection to the manager. Rejects with the cause. */
  readonly dial: (signal: AbortSignal) => Promise<Duplex>;
  readonly log: Logger;
  readonly idleMsMax?: number;
}

export interface RequestOptions {
  /** Includes the time to connect. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** `sent`: the manager may have executed the request. */
export type Unanswered = {
  readonly kind: 'unanswered';
  readonly sent: boolean;
  readonly reason: string;
};

type Request = Extract<ForwardRequest, { readonly kind: 'propose' | 'call' }>;
type Response = Extract<ForwardResponse, { readonly request: number }>;

interface Pending {
  readonly request: number;
  readonly frame: Uint8Array;
  readonly settle: (response: Response | Unanswered) => void;
  sent: boolean;
}

/**
 * Client side of `shoal-forward/1` for one manager. The connection is opened on demand and kept.
 * Each request is sent at most once; retries are up to the caller.
 */
export class ForwardClient {
  readonly #config: ForwardClientConfig;
  readonly #backoff = new Backoff(RETRY_FIRST_MS, RETRY_MAX_MS, newPrng());
  readonly #cancel = new AbortController();
  /** Requests to send, oldest first. */
  readonly #waiting = new Map<number, Pending>();
  /** Requests sent and not yet answered. */
  readonly #outstanding = new Map<number, Pending>();
  readonly #stopFollowingPaths = onPathChange(() => this.redial());
  #outstandingBytes = 0;
  #waitingBytes = 0;
  #lastRequest = 0;
  #channel: Channel | undefined;
  #stream: Duplex | undefined;
  #dialing = false;
  #retry: NodeJS.Timeout | undefined;
  #pinging: NodeJS.Timeout | undefined;
  #receivedAtMs = 0;
  #closed = false;

  constructor(config: ForwardClientConfig) {
    this.#config = config;
  }

  stats() {
    return {
      connected: this.#channel !== undefined,
      outstanding: this.#outstanding.size,
      waiting: this.#waiting.size,
    };
  }

  /** Never rejects. */
  async propose(
    dedupe: string,
    command: unknown,
    options: RequestOptions,
  ): Promise<ProposeOutcome | Unanswered> {
    const response = await this.#send({ kind: 'propose', request: 0, dedupe, command }, options);
    return response.kind === 'result' ? INVALID_RESPONSE : response;
  }

  /** Never rejects. */
  async call(
    method: string,
    params: unknown,
    options: RequestOptions,
  ): Promise<CallOutcome | Unanswered> {
    const response = await this.#send({ kind: 'call', request: 0, method, params }, options);
    return response.kind === 'done' ? INVALID_RESPONSE : response;
  }

  /** Connects without waiting for the backoff: the manager's address may have changed. */
  redial(): void {
    if (this.#retry === undefined) return;
    clearTimeout(this.#retry);
    this.#retry = undefined;
    this.#backoff.reset();
    void this.#connect();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopFollowingPaths();
    clearTimeout(this.#retry);
    this.#cancel.abort();
    this.#channel?.destroy();
    this.#failAll([...this.#outstanding.values(), ...this.#waiting.values()], 'closed');
  }

  #send(message: Request, { timeoutMs, signal }: RequestOptions): Promise<Response | Unanswered> {
    const request = ++this.#lastRequest;
    const frame = encodeControlFrame({ ...message, request });
    if (frame.length > FORWARD_BYTES_MAX)
      return Promise.resolve({ kind: 'refused', request, refusal: TOO_LARGE });
    const reason = this.#reasonToReject(frame, signal);
    if (reason !== undefined) return Promise.resolve(unanswered(false, reason));
    return new Promise((resolve) => {
      const fail = (reason: string) => () => {
        if (pending.sent) this.#channel?.send({ kind: 'cancel', request });
        this.#remove(pending);
        pending.settle(unanswered(pending.sent, reason));
        this.#flush();
      };
      const onAbort = fail('cancelled');
      const timer = setTimeout(fail('timeout'), timeoutMs);
      const pending: Pending = {
        request,
        frame,
        sent: false,
        settle: (response) => {
          clearTimeout(timer);
          signal?.removeEventListener('abort', onAbort);
          resolve(response);
        },
      };
      signal?.addEventListener('abort', onAbort, { once: true });
      this.#waiting.set(request, pending);
      this.#waitingBytes += frame.length;
      this.#flush();
    });
  }

  #reasonToReject(frame: Uint8Array, signal: AbortSignal | undefined): string | undefined {
    if (this.#closed) return 'closed';
    if (signal?.aborted === true) return 'cancelled';
    if (this.#waiting.size < WAITING_MAX && this.#waitingBytes + frame.length <= WAITING_BYTES_MAX)
      return undefined;
    return 'too many requests are queued';
  }

  /** Sends queued requests as far as the limits allow; connects first if necessary. */
  #flush(): void {
    if (this.#waiting.size === 0) return;
    if (this.#channel === undefined) return void this.#connect();
    for (const pending of this.#waiting.values()) {
      const isFull = this.#outstandingBytes + pending.frame.length > OUTSTANDING_BYTES_MAX;
      if (this.#outstanding.size >= OUTSTANDING_MAX || (isFull && this.#outstanding.size > 0))
        break;
      this.#remove(pending);
      if (this.#outstanding.size === 0) this.#receivedAtMs = performance.now();
      pending.sent = true;
      this.#outstanding.set(pending.request, pending);
      this.#outstandingBytes += pending.frame.length;
      if (this.#stream) corkForThisTick(this.#stream);
      this.#channel.sendFrame(pending.frame);
    }
    if (this.#outstanding.size > 0) this.#startPings();
  }

  #remove(pending: Pending): void {
    if (this.#waiting.delete(pending.request)) this.#waitingBytes -= pending.frame.length;
    if (this.#outstanding.delete(pending.request)) this.#outstandingBytes -= pending.frame.length;
  }

  /** Pings while requests are outstanding, to tell a slow manager from a dead connection. */
  #startPings(): void {
    const idleMsMax = this.#config.idleMsMax ?? IDLE_MS_MAX;
    this.#pinging ??= setInterval(
      () => {
        if (this.#outstanding.size === 0) return this.#stopPings();
        if (performance.now() - this.#receivedAtMs > idleMsMax) this.#channel?.destroy();
        else this.#channel?.send({ kind: 'ping' });
      },
      Math.min(PING_INTERVAL_MS, idleMsMax / 3),
    );
  }

  #stopPings(): void {
    clearInterval(this.#pinging);
    this.#pinging = undefined;
  }

  async #connect(): Promise<void> {
    if (this.#closed || this.#dialing || this.#retry !== undefined) return;
    this.#dialing = true;
    try {
      const stream = await this.#config.dial(this.#cancel.signal);
      this.#dialing = false;
      this.#onConnected(stream);
    } catch (error) {
      this.#dialing = false;
      if (this.#closed) return;
      this.#config.log.debug({ err: error }, 'connection to a manager failed');
      this.#flushLater();
    }
  }

  #flushLater(): void {
    if (this.#closed) return;
    this.#retry ??= setTimeout(() => {
      this.#retry = undefined;
      this.#flush();
    }, this.#backoff.take());
  }

  #onConnected(stream: Duplex): void {
    if (this.#closed || stream.destroyed) {
      discardStream(stream);
      this.#flushLater();
      return;
    }
    this.#stream = stream;
    this.#channel = new Channel(stream, {
      receiveBytesMax: FORWARD_BYTES_MAX,
      onMessage: (value) => this.#onMessage(value),
      onClose: () => this.#onClose(),
    });
    this.#flush();
  }

  #onClose(): void {
    this.#channel = undefined;
    this.#stream = undefined;
    this.#stopPings();
    this.#failAll([...this.#outstanding.values()], 'connection closed');
    if (this.#waiting.size > 0) this.#flushLater();
  }

  #failAll(failed: readonly Pending[], reason: string): void {
    for (const pending of failed) {
      this.#remove(pending);
      pending.settle(unanswered(pending.sent, reason));
    }
  }

  #onMessage(value: unknown): void {
    this.#receivedAtMs = performance.now();
    const message = parseForwardResponse(value);
    if (message === undefined) {
      this.#config.log.warn({}, 'invalid response from a manager');
      this.#channel?.destroy();
      return;
    }
    this.#backoff.reset();
    if (message.kind === 'pong') return;
    const pending = this.#outstanding.get(message.request);
    // The response crossed our cancellation.
    if (pending === undefined) return;
    this.#remove(pending);
    pending.settle(message);
    this.#flush();
  }
}

const TOO_LARGE: Refusal = {
  detail: { code: 'SWARM_INVALID' },
  message: 'the request is too large',
};

const unanswered = (sent: boolean, reason: string): Unanswered => ({
  kind: 'unanswered',
  sent,
  reason,
});

const INVALID_RESPONSE = unanswered(true, 'invalid response');
