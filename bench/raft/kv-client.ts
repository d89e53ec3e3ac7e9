import { randomBytes } from 'node:crypto';
import { ForwardClient } from '../../src/control/forward/io/client.ts';
import { ALPN_FORWARD } from '../../src/control/forward/wire/messages.ts';
import { connectTls } from '../../src/control/transport/connect.ts';
import { rateOf } from '../support/statistics.ts';
import {
  ATTEMPT_MS_MAX,
  FILL_COUNT,
  FILL_VALUE_BYTES,
  type Gap,
  type Load,
  VALUE_BYTES,
} from './cluster.ts';
import type { MemberInfo } from './kv-member.ts';
import { serve } from './processes.ts';

export type ClientRequest =
  | { readonly kind: 'open'; readonly self: MemberInfo; readonly members: readonly MemberInfo[] }
  | {
      readonly kind: 'load';
      readonly leader: number;
      readonly clients: number;
      readonly seconds: number;
      readonly warmSeconds: number;
    }
  | { readonly kind: 'fill'; readonly leader: number }
  | { readonly kind: 'gap_start'; readonly clients: number }
  | { readonly kind: 'gap_report' }
  | { readonly kind: 'gap_stop' };

const KEYS = 10_000;
const FILL_CLIENTS = 64;
const WRITE_MS_MAX = 5_000;
const GAP_PAUSE_MS = 2;

const log = { debug() {}, info() {}, warn() {}, error() {} };

const keyOf = (prefix: string, n: number) => `${prefix}-${String(n).padStart(8, '0')}`;
/** Random ASCII text. */
const textOf = (bytes: number) =>
  randomBytes(Math.ceil((bytes * 3) / 4))
    .toString('base64url')
    .slice(0, bytes);

/** Clients in one process that share one connection to each member, like requests forwarded by a manager. */
class KvClient {
  readonly #members: readonly ForwardClient[];
  #lastDedupe = 0;
  readonly #run = randomBytes(6).toString('hex');
  #watching = false;
  #lastAckMs = 0;
  #longestMs = 0;
  #acked = 0;

  constructor({ self, members }: Extract<ClientRequest, { kind: 'open' }>) {
    this.#members = members.map(
      ({ address, port }) =>
        new ForwardClient({
          log,
          dial: (signal) =>
            connectTls({
              remote: { address, port },
              alpn: ALPN_FORWARD,
              keyPem: self.keyPem,
              certPem: self.certPem,
              caPem: self.caPem,
              timeoutMs: 1_000,
              signal,
            }),
        }),
    );
  }

  async load(at: number, clients: number, seconds: number, warmSeconds: number): Promise<Load> {
    const member = this.#member(at);
    const value = textOf(VALUE_BYTES);
    const beginMs = performance.now() + warmSeconds * 1_000;
    const endMs = beginMs + seconds * 1_000;
    const tookMs: number[] = [];
    let failed = 0;
    const client = async () => {
      for (let nowMs = performance.now(); nowMs < endMs;) {
        const key = keyOf('key', Math.floor(Math.random() * KEYS));
        const done = await this.#put(member, key, value, WRITE_MS_MAX);
        const afterMs = performance.now();
        if (!done) failed++;
        else if (nowMs >= beginMs && afterMs <= endMs) tookMs.push(afterMs - nowMs);
        nowMs = afterMs;
      }
    };
    await Promise.all(Array.from({ length: clients }, client));
    return { ...rateOf(tookMs, seconds), failed };
  }

  async fill(at: number): Promise<void> {
    let next = 0;
    const client = async () => {
      while (next < FILL_COUNT) {
        const key = keyOf('fill', next++);
        if (!(await this.#put(this.#member(at), key, textOf(FILL_VALUE_BYTES), WRITE_MS_MAX)))
          throw new Error('a write failed while filling the store');
      }
    };
    await Promise.all(Array.from({ length: FILL_CLIENTS }, client));
  }

  watchGaps(clients: number): void {
    this.#watching = true;
    this.#lastAckMs = performance.now();
    for (let i = 0; i < clients; i++) void this.#keepWriting(i);
  }

  reportGap(): Gap {
    const gap = {
      longestMs: Math.max(this.#longestMs, performance.now() - this.#lastAckMs),
      acked: this.#acked,
    };
    this.#longestMs = 0;
    this.#acked = 0;
    return gap;
  }

  stopGaps(): void {
    this.#watching = false;
  }

  async #keepWriting(index: number): Promise<void> {
    const value = textOf(VALUE_BYTES);
    for (let turn = index; this.#watching;) {
      const done = await this.#put(
        this.#member(turn % this.#members.length),
        `gap-${index}`,
        value,
        ATTEMPT_MS_MAX,
      );
      if (done) this.#onAck();
      else turn++;
      await new Promise((resolve) => setTimeout(resolve, GAP_PAUSE_MS));
    }
  }

  #onAck(): void {
    const nowMs = performance.now();
    this.#longestMs = Math.max(this.#longestMs, nowMs - this.#lastAckMs);
    this.#lastAckMs = nowMs;
    this.#acked++;
  }

  #member(at: number): ForwardClient {
    const member = this.#members[at];
    if (member === undefined) throw new Error(`unknown member ${at}`);
    return member;
  }

  async #put(
    member: ForwardClient,
    key: string,
    value: string,
    timeoutMs: number,
  ): Promise<boolean> {
    const dedupe = `${this.#run}${++this.#lastDedupe}`;
    const outcome = await member.propose(dedupe, { kind: 'put', key, value }, { timeoutMs });
    return outcome.kind === 'done';
  }
}

let client: KvClient | undefined;

serve<ClientRequest>(async (request) => {
  if (request.kind === 'open') client = new KvClient(request);
  else if (client === undefined) throw new Error('the client is not open');
  else return perform(client, request);
  return undefined;
});

async function perform(
  kv: KvClient,
  request: Exclude<ClientRequest, { readonly kind: 'open' }>,
): Promise<unknown> {
  switch (request.kind) {
    case 'load':
      return kv.load(request.leader, request.clients, request.seconds, request.warmSeconds);
    case 'fill':
      return kv.fill(request.leader);
    case 'gap_start':
      return kv.watchGaps(request.clients);
    case 'gap_report':
      return kv.reportGap();
    case 'gap_stop':
      return kv.stopGaps();
  }
}
