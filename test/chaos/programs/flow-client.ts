/** Clients of `npm run chaos -- flows`: `flow-client.js '{"mode": "even", …}'` prints its result as JSON. */
import { createSocket } from 'node:dgram';
import { connect, isIPv6, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

export interface EvenOptions {
  readonly mode: 'even';
  readonly target: string;
  readonly count: number;
  readonly concurrency: number;
  /** Connects from a different loopback address each time. */
  readonly hasManyAddresses: boolean;
}

export interface EvenResult {
  /** Connections by task. */
  readonly tasks: Readonly<Record<string, number>>;
  readonly failed: number;
  readonly tookMs: number;
}

export interface IdleOptions {
  readonly mode: 'idle';
  readonly targets: readonly string[];
  readonly minutes: number;
}

export interface IdleResult {
  readonly target: string;
  readonly ms?: number;
  readonly error?: string;
}

export interface EvictOptions {
  readonly mode: 'evict';
  readonly target: string;
  readonly flows: number;
}

export interface EvictResult {
  readonly roundTripMs: number;
  readonly sent: number;
  /** How and when the idle connection ended; null if it did not. */
  readonly reset: { readonly code: string | undefined; readonly atMs: number } | null;
}

const RESPONSE_MS_MAX = 5_000;

function open(target: string, localAddress?: string): Socket {
  const colon = target.lastIndexOf(':');
  const [host, port] = [target.slice(0, colon), Number(target.slice(colon + 1))];
  return connect({ host, port, noDelay: true, ...(localAddress && { localAddress }) });
}

/** Opens many short connections and counts those of each task. */
async function even(options: EvenOptions): Promise<EvenResult> {
  const tasks: Record<string, number> = {};
  let failed = 0;
  let left = options.count;
  const connectOnce = (number: number) =>
    new Promise<void>((resolve) => {
      let text = '';
      const from = `127.${1 + (number >> 16)}.${(number >> 8) & 255}.${number & 255}`;
      const socket = open(options.target, options.hasManyAddresses ? from : undefined);
      socket.on('data', (chunk) => {
        text += chunk;
      });
      socket.on('error', () => undefined);
      socket.on('close', () => {
        const task = text.trim();
        if (task === '') failed += 1;
        else tasks[task] = (tasks[task] ?? 0) + 1;
        resolve();
      });
    });
  const worker = async () => {
    while (left > 0) {
      left -= 1;
      await connectOnce(left);
    }
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: options.concurrency }, worker));
  return { tasks, failed, tookMs: Math.round(performance.now() - startMs) };
}

/** @returns Round trip in milliseconds. */
function echo(socket: Socket, text: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const startMs = performance.now();
    const settle = (error?: Error) => {
      clearTimeout(timer);
      socket.off('data', onData).off('error', settle).off('end', onEnd);
      if (error === undefined) resolve(Number((performance.now() - startMs).toFixed(2)));
      else reject(error);
    };
    const timer = setTimeout(() => settle(new Error('no response')), RESPONSE_MS_MAX);
    const onData = (chunk: Buffer) =>
      settle(chunk.toString() === text ? undefined : new Error(`received '${chunk}'`));
    const onEnd = () => settle(new Error('connection closed'));
    socket.on('data', onData).on('error', settle).on('end', onEnd);
    socket.write(text);
  });
}

/** Uses connections again after they were idle. */
async function idle({ targets, minutes }: IdleOptions): Promise<readonly IdleResult[]> {
  const connections = targets.map((target) => ({ target, socket: open(target) }));
  for (const { socket } of connections) await echo(socket, 'before');
  await delay(minutes * 60_000);
  const results: IdleResult[] = [];
  for (const { target, socket } of connections) {
    const outcome = await echo(socket, 'after').then(
      (ms) => ({ ms }),
      ({ message }: Error) => ({ error: message }),
    );
    results.push({ target, ...outcome });
    socket.destroy();
  }
  return results;
}

/** Opens an idle connection, then enough other flows to evict it from the flow table. */
async function evict({ target, flows }: EvictOptions): Promise<EvictResult> {
  const socket = open(target);
  const roundTripMs = await echo(socket, 'before');
  let isOver = false;
  const reset = new Promise<EvictResult['reset']>((resolve) => {
    const end = (code: string | undefined) => {
      isOver = true;
      resolve({ code, atMs: Date.now() });
    };
    socket.on('error', ({ code }: NodeJS.ErrnoException) => end(code));
    socket.on('close', () => end('closed'));
  });
  const host = target.slice(0, target.lastIndexOf(':'));
  let sent = 0;
  // Each pair of source and destination port is a flow.
  while (sent < flows && !isOver) {
    const source = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
    source.on('error', () => undefined);
    for (let port = 1_024; port < 65_536 && sent < flows && !isOver; port += 1) {
      source.send('x', port, host);
      sent += 1;
      if (sent % 50 === 0) await delay(1);
    }
    source.close();
  }
  return { roundTripMs, sent, reset: await Promise.race([reset, delay(RESPONSE_MS_MAX, null)]) };
}

const options = JSON.parse(process.argv[2] ?? '{}') as EvenOptions | IdleOptions | EvictOptions;
const result =
  options.mode === 'even'
    ? await even(options)
    : options.mode === 'idle'
      ? await idle(options)
      : await evict(options);
process.stdout.write(`${JSON.stringify(result)}\n`);
process.exit(0);
