/**
 * Broadcasts numbered datagrams, and follows the streams of its peers. Prints a line on standard error once it has heard
 * them all, and on SIGTERM a report as JSON.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';

export interface BroadcastOptions {
  readonly address: string;
  readonly peers: readonly string[];
  readonly datagramsPerSecond: number;
}

export interface StreamReport {
  readonly from: string;
  datagrams: number;
  lostDatagrams: number;
  /** The longest series of lost datagrams. */
  lossMs: number;
  /** The longest time between two datagrams, which includes the delays of both programs. */
  gapMs: number;
  gapAtMs: number;
}

const { address, peers, datagramsPerSecond } = JSON.parse(
  process.argv[2] ?? '',
) as BroadcastOptions;
const PORT = 82;
const INTERVAL_MS = 1000 / datagramsPerSecond;
const START_MS_MAX = 30_000;
/** The peers get their signal at about the same time, and wait this long for one more datagram of each stream. */
const LINGER_MS = 1000;
let startedMs: number | undefined;
let isEnding = false;

class Stream {
  readonly report: StreamReport;
  #next: number | undefined;
  #heardMs = 0;
  #isFinished = false;

  constructor(from: string) {
    this.report = { from, datagrams: 0, lostDatagrams: 0, lossMs: 0, gapMs: 0, gapAtMs: 0 };
  }

  get isHeard(): boolean {
    return this.#next !== undefined;
  }

  receive(number: number): void {
    const lost = number - (this.#next ?? number);
    if (lost < 0 || this.#isFinished) return;
    this.#endGap(lost);
    this.report.datagrams += 1;
    this.#next = number + 1;
    this.#heardMs = performance.now();
  }

  /** Counts a stream that has not come back as lost. */
  finish(): void {
    if (!this.#isFinished) this.#endGap(Math.round(this.#silentMs() / INTERVAL_MS));
  }

  #silentMs(): number {
    return startedMs === undefined ? 0 : performance.now() - Math.max(this.#heardMs, startedMs);
  }

  #endGap(lost: number): void {
    if (startedMs === undefined) return;
    const { report } = this;
    const gapMs = Math.round(this.#silentMs());
    if (gapMs > report.gapMs) report.gapAtMs = Math.round(performance.now() - startedMs);
    report.gapMs = Math.max(report.gapMs, gapMs);
    report.lossMs = Math.max(report.lossMs, Math.round(lost * INTERVAL_MS));
    report.datagrams += lost;
    report.lostDatagrams += lost;
    this.#isFinished = isEnding;
  }
}

const streams = new Map(peers.map((peer) => [peer, new Stream(peer)]));
createSocket({ type: 'udp4', recvBufferSize: 1 << 20 }, (payload, from) =>
  streams.get(from.address)?.receive(Number(String(payload))),
).bind(PORT);

// The bound address selects the interface, so the namespace needs no route.
const sender = createSocket('udp4').bind(0, address);
await once(sender, 'listening');
sender.setBroadcast(true);
let sent = 0;
setInterval(() => sender.send(String(sent++), PORT, '255.255.255.255', () => {}), INTERVAL_MS);

const all = [...streams.values()];
while (!all.every(({ isHeard }) => isHeard) && performance.now() < START_MS_MAX) await delay(20);
startedMs = performance.now();
process.once('SIGTERM', async () => {
  isEnding = true;
  await delay(LINGER_MS);
  for (const stream of all) stream.finish();
  const text = JSON.stringify(all.map(({ report }) => report));
  process.stdout.write(`${text}\n`, () => process.exit(0));
});
process.stderr.write('load started\n');
