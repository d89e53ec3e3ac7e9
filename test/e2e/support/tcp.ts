import { until } from '../../support/until.ts';
import type { Netns } from './netns.ts';
import type { Running, Teardown } from './process.ts';

const SERVER = `
require('node:net').createServer((s) => { s.pipe(s); s.on('error', () => {}); }).listen(7007, '::', () => console.log('listening'));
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
