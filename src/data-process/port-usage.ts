/**
 * Lets the leader ask a node which services have had clients on its published ports or VIPs, which the HTTP proxy dials.
 * An update need not wait for a node without any (ADR 75). That node's agent is down, so the two data processes talk
 * directly, in authenticated envelopes.
 */
import { randomInt } from 'node:crypto';
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { waitAtMost } from '../base/io/wait-at-most.ts';
import type { PortStats } from '../dataplane/services/index.ts';
import { EXPECTED_MS } from '../model/outcomes.ts';

/** The health checks of route gateways share the channel, and use the kinds 0, 1 and 255. */
const KIND = { query: 16, reply: 17 };
const QUERIES_MAX = 3;
const REPLY_MS_MAX = 400;
/** These make a reply fit one datagram. A collision of prefixes only causes a needless wait. */
const PREFIX_CHARS = 6;
const PREFIXES_MAX = 128;
/** Bounds the work that a peer's queries can cause. */
const CACHE_MS = 500;
/** The empty prefix matches every service. */
const ALL = [''];

export interface PortUsageOptions {
  readCounters(): readonly Pick<PortStats, 'serviceId' | 'accepted' | 'active'>[];
  /** Returns the IDs of the services whose VIPs have had flows from this node. */
  listDialed(): Promise<readonly string[]>;
  /** When this process replaced another, whose clients it may not know. All services then count for `EXPECTED_MS`. */
  readonly tookOverAtMs?: number | undefined;
  send(peer: string, bytes: Uint8Array): void;
}

export class PortUsage {
  readonly #options: PortUsageOptions;
  /** The key is `PEER NONCE`. */
  readonly #pending = new Map<string, (prefixes: readonly string[]) => void>();
  #cache = { untilMs: 0, prefixes: [] as readonly string[] };
  #isReading = false;

  constructor(options: PortUsageOptions) {
    this.#options = options;
  }

  /** Resolves to the ID prefixes of the services with clients, or to `undefined` without a reply. */
  async ask(peer: string): Promise<readonly string[] | undefined> {
    const nonce = randomInt(2 ** 32);
    let prefixes: readonly string[] | undefined;
    const replied = new Promise<readonly string[]>((resolve) =>
      this.#pending.set(`${peer} ${nonce}`, resolve),
    );
    for (let sent = 0; sent < QUERIES_MAX && prefixes === undefined; sent++) {
      this.#options.send(peer, encode(KIND.query, nonce, []));
      prefixes = await waitAtMost(REPLY_MS_MAX, replied);
    }
    this.#pending.delete(`${peer} ${nonce}`);
    return prefixes;
  }

  /** Ignores malformed messages, and those of other kinds. */
  receive(peer: string, bytes: Uint8Array): void {
    const reader = new ByteReader(bytes);
    const [kind, nonce] = [reader.u8(), reader.u32()];
    const prefixes = reader.list(reader.u8(), PREFIXES_MAX, () => reader.text8());
    if (reader.failed) return;
    if (kind === KIND.query) void this.#reply(peer, nonce);
    else if (kind === KIND.reply) this.#pending.get(`${peer} ${nonce}`)?.(prefixes);
  }

  /** Drops a query that arrives during a read, so that none queue up. Its sender repeats it. */
  async #reply(peer: string, nonce: number): Promise<void> {
    if (this.#isReading) return;
    if (performance.now() >= this.#cache.untilMs) {
      this.#isReading = true;
      const prefixes = await this.#listUsed().catch(() => ALL);
      this.#cache = { untilMs: performance.now() + CACHE_MS, prefixes };
      this.#isReading = false;
    }
    this.#options.send(peer, encode(KIND.reply, nonce, this.#cache.prefixes));
  }

  async #listUsed(): Promise<readonly string[]> {
    const { readCounters, listDialed, tookOverAtMs = -Infinity } = this.#options;
    if (performance.now() < tookOverAtMs + EXPECTED_MS) return ALL;
    const ports = readCounters().filter(({ accepted, active }) => accepted + active > 0);
    const ids = [...ports.map(({ serviceId }) => serviceId), ...(await listDialed())];
    const prefixes = new Set(ids.map((id) => id.slice(0, PREFIX_CHARS)));
    return prefixes.size > PREFIXES_MAX ? ALL : [...prefixes];
  }
}

function encode(kind: number, nonce: number, prefixes: readonly string[]): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(kind);
  writer.u32(nonce);
  writer.u8(prefixes.length);
  for (const prefix of prefixes) writer.text8(prefix);
  return writer.finish();
}
