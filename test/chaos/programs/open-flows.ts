/**
 * Long-lived flows to `flow-server`, and name look-ups. Prints a line on standard error once all are open, and on
 * SIGTERM a report as JSON.
 */
import { createSocket } from 'node:dgram';
import { Resolver } from 'node:dns/promises';
import { connect, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

export interface OpenFlowsOptions {
  /** Addresses, used in turn. */
  readonly hosts: readonly string[];
  readonly port: number;
  readonly connections: number;
  readonly datagramsPerSecond: number;
  /** Names to look up at 127.0.0.11, with the number of their addresses. */
  readonly names: Readonly<Record<string, number>>;
}

const report = {
  connections: 0,
  lostConnections: 0,
  datagrams: 0,
  lostDatagrams: 0,
  /** Longest series of lost datagrams of a flow. */
  lossMs: 0,
  /** Longest time from a datagram to the next echo of its flow; includes delays of this program. */
  gapMs: 0,
  gapAtMs: 0,
  /** Times that another task answered a UDP flow. */
  moves: 0,
  lookups: 0,
  failedLookups: 0,
  /** When the last failed look-up started. */
  lastFailedLookupMs: 0,
  failures: [] as string[],
};
export type OpenFlowsReport = typeof report;

const options = JSON.parse(process.argv[2] ?? '') as OpenFlowsOptions;
const { hosts, port } = options;
const UDP_FLOWS = 6;
const OPENING_MAX = 64;
/** Echoes per second over all connections. */
const ECHO_RATE = 200;
const LOOKUP_RATE = 20;
const TIMEOUT_MS = 60_000;
const FAILURES_MAX = 8;
const hostOf = (index: number) => hosts[index % hosts.length] ?? '';
let startedMs = performance.now();
let isEnding = false;

function note(text: string): void {
  if (report.failures.length < FAILURES_MAX)
    report.failures.push(`${Math.round(performance.now() - startedMs)} ms ${text}`);
}

/** Sends numbered lines, and expects the same bytes back. */
class Connection {
  readonly #socket: Socket;
  #count = 0;
  #expected = '';
  #onIdle = () => {};

  constructor(index: number) {
    const host = hostOf(index);
    // The proxy limits the flows of each client.
    const source = host === '127.0.0.1' && { localAddress: `127.0.0.${1 + (index % 8)}` };
    let reason = 'closed';
    this.#socket = connect({ host, port, noDelay: true, ...source }).setEncoding('latin1');
    this.#socket.on('data', (text: string) => {
      if (!this.#expected.startsWith(text)) this.#socket.destroy(new Error('wrong bytes'));
      else this.#expected = this.#expected.slice(text.length);
      if (this.#expected === '') this.#onIdle();
    });
    this.#socket.on('error', ({ message }) => {
      reason = message;
    });
    this.#socket.on('close', () => {
      report.lostConnections += 1;
      note(`connection to ${host}: ${reason}`);
      this.#onIdle();
    });
    report.connections += 1;
  }

  send(): void {
    this.#count += 1;
    this.#expected += `${this.#count}\n`;
    if (!this.#socket.destroyed) this.#socket.write(`${this.#count}\n`);
  }

  /** Resolves when everything came back, or the connection is lost. */
  async verify(endMs: number): Promise<void> {
    if (this.#socket.destroyed) return;
    const leftMs = Math.max(0, endMs - performance.now());
    const timer = setTimeout(() => this.#socket.destroy(new Error('no echo')), leftMs);
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
      this.send();
    });
    clearTimeout(timer);
  }
}

class DatagramFlow {
  readonly #socket = createSocket({ type: 'udp4', recvBufferSize: 1 << 20 });
  readonly #host: string;
  readonly #sentMs: number[] = [];
  readonly #echoed = new Set<number>();
  #next = 0;
  #slot: string | undefined;

  constructor(index: number) {
    this.#host = hostOf(index);
    this.#socket.on('error', () => undefined);
    this.#socket.on('message', (payload) => {
      const [number, slot] = String(payload).split(' ');
      if (this.#slot !== undefined && slot !== this.#slot) {
        report.moves += 1;
        note(`task ${slot} instead of ${this.#slot} answered datagram ${number} to ${this.#host}`);
      }
      this.#slot = slot;
      this.#echoed.add(Number(number));
      if (Number(number) >= this.#next) this.#endGap(Number(number) + 1);
    });
  }

  get isIdle(): boolean {
    return this.#next === this.#sentMs.length;
  }

  send(): void {
    this.#socket.send(String(this.#sentMs.push(performance.now()) - 1), port, this.#host);
  }

  finish(): void {
    if (!this.isIdle) this.#endGap(this.#sentMs.length);
    report.datagrams += this.#sentMs.length;
    report.lostDatagrams += this.#sentMs.length - this.#echoed.size;
    let series = 0;
    for (const number of this.#sentMs.keys()) {
      series = this.#echoed.has(number) ? 0 : series + 1;
      const lossMs = Math.round((series * UDP_FLOWS * 1000) / options.datagramsPerSecond);
      report.lossMs = Math.max(report.lossMs, lossMs);
    }
  }

  #endGap(next: number): void {
    const gapMs = Math.round(performance.now() - (this.#sentMs[this.#next] ?? 0));
    if (next - this.#next > 3 && report.failures.length < 2)
      note(`${next - this.#next - 1} datagrams to ${this.#host} lost`);
    if (gapMs > report.gapMs) report.gapAtMs = Math.round(performance.now() - startedMs);
    report.gapMs = Math.max(report.gapMs, gapMs);
    this.#next = next;
  }
}

/** A single try, with the timeout of the C library. */
async function lookUp(name: string, count: number): Promise<void> {
  const atMs = Math.round(performance.now() - startedMs);
  // A new one has no cache.
  const resolver = new Resolver({ timeout: 5000, tries: 1 });
  resolver.setServers(['127.0.0.11']);
  const found = await resolver.resolve4(name).then(
    ({ length }) => length,
    ({ code }) => code,
  );
  report.lookups += 1;
  if (found === count) return;
  report.failedLookups += 1;
  report.lastFailedLookupMs = Math.max(report.lastFailedLookupMs, atMs);
  note(`look-up of ${name}: ${found} instead of ${count} addresses`);
}

async function repeatAt(perSecond: number, act: (number: number) => unknown): Promise<void> {
  for (let done = 0; !isEnding; await delay(Math.max(4, 1000 / perSecond))) {
    const due = ((performance.now() - startedMs) * perSecond) / 1000;
    for (; done < due; done += 1) act(done);
  }
}

const connections: Connection[] = [];

/** Opens the connections at the first call. */
async function verifyAll(): Promise<void> {
  const endMs = performance.now() + TIMEOUT_MS;
  const lanes = Array.from({ length: OPENING_MAX }, async (_, first) => {
    for (let i = first; i < options.connections; i += OPENING_MAX) {
      connections[i] ??= new Connection(i);
      await connections[i]?.verify(endMs);
    }
  });
  await Promise.all(lanes);
}

await verifyAll();
startedMs = performance.now();
const flows = Array.from({ length: UDP_FLOWS }, (_, i) => new DatagramFlow(i));
const lookups: Promise<void>[] = [];
void repeatAt(ECHO_RATE, (n) => connections[n % connections.length]?.send());
void repeatAt(options.datagramsPerSecond, (n) => flows[n % UDP_FLOWS]?.send());
for (const [name, count] of Object.entries(options.names))
  void repeatAt(LOOKUP_RATE, () => lookups.push(lookUp(name, count)));
process.once('SIGTERM', async () => {
  isEnding = true;
  for (let i = 0; i < 100 && flows.some(({ isIdle }) => !isIdle); i++) await delay(50);
  for (const flow of flows) flow.finish();
  await Promise.all([verifyAll(), ...lookups]);
  process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));
});
process.stderr.write('load started\n');
