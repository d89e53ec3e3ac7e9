/**
 * Long-lived connections to `echo-task`, and name look-ups. Prints a line on standard error once all are open, and on
 * SIGTERM a report as JSON.
 */
import { Resolver } from 'node:dns/promises';
import { connect, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

export interface OpenFlowsOptions {
  /** Addresses, used in turn. */
  readonly hosts: readonly string[];
  readonly port: number;
  readonly connections: number;
  /** Names to look up at 127.0.0.11, with the number of their addresses. */
  readonly names: Readonly<Record<string, number>>;
}

const report = {
  connections: 0,
  lostConnections: 0,
  lookups: 0,
  failedLookups: 0,
  /** When the last failed look-up started. */
  lastFailedLookupMs: 0,
  failures: [] as string[],
};
export type OpenFlowsReport = typeof report;

const options = JSON.parse(process.argv[2] ?? '') as OpenFlowsOptions;
const { hosts, port } = options;
const OPENING_MAX = 64;
/** Echoes per second over all connections. */
const ECHO_RATE = 200;
const LOOKUP_RATE = 20;
const TICK_MS = 1000 / LOOKUP_RATE;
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
  for (let done = 0; !isEnding; await delay(TICK_MS)) {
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
const lookups: Promise<void>[] = [];
void repeatAt(ECHO_RATE, (n) => connections[n % connections.length]?.send());
for (const [name, count] of Object.entries(options.names))
  void repeatAt(LOOKUP_RATE, () => lookups.push(lookUp(name, count)));
process.once('SIGTERM', async () => {
  isEnding = true;
  await Promise.all([verifyAll(), ...lookups]);
  process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));
});
process.stderr.write('load started\n');
