import { until } from '../../support/until.js';
import type { Netns } from './netns.js';
import type { Running, Teardown } from './process.js';

const SERVER = `
require('node:net').createServer({ allowHalfOpen: true }, (s) => { s.pipe(s); s.on('error', () => {}); }).listen(7007, '::', () => console.log('listening'));
`;

/** Sends a counter and waits for its echo before it sends the next. Exits with 1 if the connection breaks. */
const CLIENT = `
const s = require('node:net').connect(7007, process.argv[1]);
s.setNoDelay(true);
let n = 0;
const next = () => s.write(String(++n) + '\\n');
s.on('connect', next);
let text = '';
s.on('data', (d) => {
  text += d;
  if (!text.endsWith('\\n')) return;
  if (text !== n + '\\n') { console.log('wrong ' + text); process.exit(2); }
  text = '';
  console.log('reply ' + n);
  setTimeout(next, 20);
});
s.on('error', (e) => { console.log('broken ' + e.code); process.exit(1); });
s.on('close', () => { console.log('closed'); process.exit(1); });
`;

const BULK_CLIENT = `
const s = require('node:net').connect(7007, process.argv[1]);
s.end(Buffer.alloc(Number(process.argv[2]))).resume().on('end', () => console.log(String(s.bytesRead)));
`;

/** Sends that many bytes to an echo server in another namespace. @returns The number of bytes that came back. */
export async function transfer(
  from: Netns,
  to: Netns,
  address: string,
  bytes: number,
): Promise<number> {
  const server = to.launch([process.execPath, '-e', SERVER]);
  try {
    await until('the echo server listens', 5_000, () => server.output().includes('listening'));
    return Number(await from.must([process.execPath, '-e', BULK_CLIENT, address, String(bytes)]));
  } finally {
    await server.stop('SIGKILL');
  }
}

/** A TCP connection between two namespaces with continuous requests and replies. */
export class EchoStream {
  readonly #client: Running;

  private constructor(client: Running) {
    this.#client = client;
  }

  static async open(t: Teardown, from: Netns, to: Netns, address: string): Promise<EchoStream> {
    const server = to.start(t, [process.execPath, '-e', SERVER]);
    await until('the echo server listens', 5_000, () => server.output().includes('listening'));
    const client = from.start(t, [process.execPath, '-e', CLIENT, address]);
    const stream = new EchoStream(client);
    await stream.untilReplies(3, 5_000);
    return stream;
  }

  get replies(): number {
    return Number(/reply (\d+)\n$/.exec(this.#client.output())?.[1] ?? 0);
  }

  get isOpen(): boolean {
    return this.#client.child.exitCode === null;
  }

  /** Last line of output: the reason if the connection broke. */
  get lastLine(): string {
    return this.#client.output().trim().split('\n').at(-1) ?? '';
  }

  /** Waits for `count` more replies. @returns Elapsed ms. */
  async untilReplies(count: number, timeoutMs: number): Promise<number> {
    const target = this.replies + count;
    const startMs = performance.now();
    await until(`${count} more replies (${this.lastLine})`, timeoutMs, () => {
      if (!this.isOpen) throw new Error(`the connection broke: ${this.lastLine}`);
      return this.replies >= target;
    });
    return performance.now() - startMs;
  }
}

export interface IperfResult {
  readonly bitsPerSecond: number;
  readonly retransmits: number;
  readonly lostPercent: number;
  readonly packets: number;
}

/** iperf3 rarely ends a run without having sent anything. */
const EMPTY_RUNS_MAX = 2;

/** Runs iperf3 between two namespaces. */
export async function iperf(
  client: Netns,
  server: Netns,
  address: string,
  ...flags: readonly string[]
): Promise<IperfResult> {
  for (let run = 1; ; run++) {
    const result = await runIperf(client, server, address, flags);
    if (result.bitsPerSecond > 0 || run === EMPTY_RUNS_MAX) return result;
  }
}

const ATTEMPTS_MAX = 3;

/** Repeats bad runs: a busy machine is slow sometimes, a broken path always. */
export async function iperfUntil(
  isGood: (result: IperfResult) => boolean,
  ...run: Parameters<typeof iperf>
): Promise<IperfResult> {
  for (let attempt = 1; ; attempt++) {
    const result = await iperf(...run);
    if (isGood(result) || attempt === ATTEMPTS_MAX) return result;
  }
}

async function runIperf(
  client: Netns,
  server: Netns,
  address: string,
  flags: readonly string[],
): Promise<IperfResult> {
  const serving = server.launch(['iperf3', '-s', '-1', '--forceflush']);
  try {
    await until('iperf3 listens', 5_000, () => serving.output().includes('Server listening'));
    const argv = ['iperf3', '-J', '-c', address, '--connect-timeout', '3000', ...flags];
    return parseIperf(await client.must(argv));
  } finally {
    await serving.stop('SIGKILL');
  }
}

function parseIperf(text: string): IperfResult {
  const { end } = JSON.parse(text) as {
    end: {
      sum?: { bits_per_second: number; lost_percent: number; packets: number };
      sum_received?: { bits_per_second: number };
      sum_sent?: { retransmits?: number };
    };
  };
  return {
    bitsPerSecond: (end.sum_received ?? end.sum)?.bits_per_second ?? 0,
    retransmits: end.sum_sent?.retransmits ?? 0,
    lostPercent: end.sum?.lost_percent ?? 0,
    packets: end.sum?.packets ?? 0,
  };
}

/** Formats as `1.25 Gbit/s`. */
export function formatRate(bitsPerSecond: number): string {
  return `${(bitsPerSecond / 1e9).toFixed(2)} Gbit/s`;
}
