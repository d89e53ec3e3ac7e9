/**
 * Open-loop HTTP load: requests start when they are due, regardless of earlier ones. `http-load.js '{"targets":
 * ["10.0.0.1:8080"], "rate": 1000}'` prints a line on standard error once it has started, and on SIGTERM a report as JSON.
 */
import { spawn } from 'node:child_process';
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { quantileOf } from '../../../src/base/quantile.ts';

export interface LoadOptions {
  /** `ADDRESS:PORT`, used in turn. */
  readonly targets: readonly string[];
  /** Requests per second, each on a new connection. */
  readonly rate?: number;
  /** Requests of `rate` are skipped while this many are pending, so that slow servers build no unbounded backlog. */
  readonly pendingMax?: number;
  /** Kept connections, each with `keepAliveRate` requests per second. */
  readonly keepAlive?: number;
  readonly keepAliveRate?: number;
  /** Concurrent responses that take `downloadMs` each. */
  readonly downloads?: number;
  readonly downloadMs?: number;
  /**
   * Datagrams per second to the UDP echo `udpTarget`, half of them from one socket, half from a new socket each. Like a
   * resolver's queries, each is sent up to three times.
   */
  readonly udpTarget?: string;
  readonly udpRate?: number;
  readonly timeoutMs?: number;
  /** Compiled `bench/load/http-once.c`: makes the requests of `rate` with a fifth of the CPU time. */
  readonly onceTool?: string;
  /** Reports each request of `rate` in `all`. */
  readonly keepsAll?: boolean;
}

/** Requests of one kind. */
export interface KindReport {
  readonly count: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** Repeated datagrams. */
  readonly again: number;
  readonly failed: number;
  readonly failures: readonly string[];
  /** Start times since the start of the load. */
  readonly firstFailedMs: number | null;
  readonly lastFailedMs: number | null;
}

/** When a request started, how long it took, and the slot of the task that responded. */
export type RequestRecord = readonly [startMs: number, tookMs: number, slot: string | null];

type Kind = 'new' | 'kept' | 'download' | 'udp new' | 'udp kept' | 'forged answer';
export type LoadReport = Readonly<Partial<Record<Kind, KindReport>>>;

const {
  targets,
  rate = 0,
  pendingMax = Number.POSITIVE_INFINITY,
  keepAlive = 0,
  keepAliveRate = 10,
  downloads = 0,
  downloadMs = 3_000,
  udpTarget = '',
  udpRate = 0,
  timeoutMs = 10_000,
  onceTool = '',
  keepsAll = false,
} = JSON.parse(process.argv[2] ?? '{}') as LoadOptions;

const TICK_MS = 2;
/** Time for pending requests after SIGTERM, in addition to a download. */
const DRAIN_MS = 15_000;
const FAILURES_MAX = 50;
const startedMs = performance.now();
const kinds = new Map<Kind, Counters>();
const all: RequestRecord[] = [];
let lastTarget = 0;
let isEnding = false;
let pending = 0;

interface Counters {
  readonly tookMs: number[];
  readonly failures: string[];
  again: number;
  failed: number;
  firstFailedMs: number | null;
  lastFailedMs: number | null;
}

function countersOf(kind: Kind): Counters {
  let counters = kinds.get(kind);
  if (counters === undefined) {
    counters = {
      tookMs: [],
      again: 0,
      failed: 0,
      failures: [],
      firstFailedMs: null,
      lastFailedMs: null,
    };
    kinds.set(kind, counters);
  }
  return counters;
}

interface Outcome {
  readonly kind: Kind;
  readonly startMs: number;
  readonly target: string;
  readonly error?: string | undefined;
  readonly slot?: string | null;
  readonly endMs?: number;
}

function record(outcome: Outcome): void {
  const { kind, startMs, target, error, slot = null, endMs = performance.now() } = outcome;
  const counters = countersOf(kind);
  const tookMs = endMs - startMs;
  // The start time: a timeout would otherwise be dated ten seconds late.
  const atMs = Math.round(startMs - startedMs);
  if (keepsAll && kind === 'new') all.push([atMs, Math.round(tookMs), slot]);
  counters.tookMs.push(tookMs);
  if (error === undefined) return;
  counters.failed += 1;
  counters.firstFailedMs = Math.min(counters.firstFailedMs ?? atMs, atMs);
  counters.lastFailedMs = Math.max(counters.lastFailedMs ?? atMs, atMs);
  if (counters.failures.length < FAILURES_MAX)
    counters.failures.push(`${atMs} ms ${target}: ${error} after ${Math.round(tookMs)} ms`);
}

function nextTarget(): string {
  lastTarget = (lastTarget + 1) % targets.length;
  return targets[lastTarget] ?? '';
}

function open(target: string): Socket {
  const colon = target.lastIndexOf(':');
  const host = target.slice(0, colon).replace(/^\[|\]$/g, '');
  const socket = connect({ host, port: Number(target.slice(colon + 1)), noDelay: true });
  socket.on('error', () => undefined);
  return socket;
}

interface Response {
  /** Whether the server keeps the connection open. */
  readonly isKept: boolean;
  /** First word of the body. */
  readonly slot: string | undefined;
}

/** Sends a request on a connection. */
function get(
  socket: Socket,
  path: string,
  isLast: boolean,
  requestTimeoutMs = timeoutMs,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    let head = '';
    /** Bytes of the body to come; undefined before its length is known. */
    let left: number | undefined;
    let isKept = !isLast;
    let slot: string | undefined;
    const settle = (error?: Error) => {
      clearTimeout(timer);
      socket.off('data', onData).off('error', settle).off('close', onClose);
      if (error === undefined) resolve({ isKept, slot });
      else reject(error);
    };
    const onClose = () =>
      settle(
        new Error(
          left === undefined ? 'closed without a response' : `closed ${left} bytes too early`,
        ),
      );
    const onData = (chunk: Buffer) => {
      if (left === undefined) {
        head += chunk.toString('latin1');
        const end = head.indexOf('\r\n\r\n');
        if (end === -1) return;
        if (!head.startsWith('HTTP/1.1 200')) return settle(new Error(head.slice(0, 40)));
        if (/\r\nconnection: close/i.test(head)) isKept = false;
        const length = /\r\ncontent-length: (\d+)/i.exec(head);
        if (length === null) return settle(new Error('response without Content-Length'));
        left = Number(length[1]) - (head.length - end - 4);
        slot = /^\w+/.exec(head.slice(end + 4))?.[0];
      } else left -= chunk.length;
      if (left === 0) settle();
    };
    const timer = setTimeout(() => settle(new Error('timeout')), requestTimeoutMs);
    socket.on('data', onData).on('error', settle).on('close', onClose);
    const connection = isLast ? 'close' : 'keep-alive';
    socket.write(`GET ${path} HTTP/1.1\r\nHost: chaos\r\nConnection: ${connection}\r\n\r\n`);
  });
}

/** One request on a new connection. */
async function getOnce(
  kind: Kind,
  path: string,
  startMs: number,
  requestTimeoutMs?: number,
): Promise<void> {
  pending += 1;
  const target = nextTarget();
  const socket = open(target);
  try {
    const { slot = null } = await get(socket, path, true, requestTimeoutMs);
    record({ kind, startMs, target, slot });
  } catch (error) {
    record({ kind, startMs, target, error: (error as Error).message });
  } finally {
    socket.destroy();
    pending -= 1;
  }
}

/** Lets `onceTool` make the requests of `rate`; it prints a line for each. */
function startOnceTool(): void {
  const argv = [rate, timeoutMs, ...targets].map(String);
  const child = spawn(onceTool, argv, { stdio: ['ignore', 'pipe', 'inherit'] });
  // The tool's times are those of the monotonic clock.
  const clockMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();
  pending += 1;
  createInterface({ input: child.stdout }).on('line', (line) => {
    const [dueUs, tookUs, target, slot = '-', ...words] = line.split(' ');
    const startMs = Number(dueUs) / 1_000 - clockMs;
    const error = words.join(' ');
    record({
      kind: 'new',
      startMs,
      endMs: startMs + Number(tookUs) / 1_000,
      target: targets[Number(target)] ?? '',
      error: error === '-' ? undefined : error,
      slot: slot === '-' ? null : slot,
    });
  });
  child.once('close', (code) => {
    pending -= 1;
    if (isEnding && code === 0) return;
    process.stderr.write(`http-load: ${onceTool} exited with code ${code}\n`);
    process.exit(1);
  });
  process.once('SIGTERM', () => child.kill('SIGTERM'));
}

/** Requests on one connection, which is opened again when the server closes it. */
async function keepConnection(offsetMs: number): Promise<void> {
  const intervalMs = 1_000 / keepAliveRate;
  let socket: Socket | undefined;
  let target = '';
  await delay(offsetMs);
  while (!isEnding) {
    const startMs = performance.now();
    if (socket === undefined || socket.destroyed || socket.readyState !== 'open') {
      socket?.destroy();
      target = nextTarget();
      socket = open(target);
    }
    pending += 1;
    try {
      const { isKept } = await get(socket, '/', false);
      record({ kind: 'kept', startMs, target });
      if (!isKept) socket.destroy();
    } catch (error) {
      record({ kind: 'kept', startMs, target, error: (error as Error).message });
      socket.destroy();
    }
    pending -= 1;
    await delay(Math.max(0, intervalMs - (performance.now() - startMs)));
  }
  socket?.destroy();
}

async function download(): Promise<void> {
  while (!isEnding)
    await getOnce('download', `/slow?ms=${downloadMs}`, performance.now(), downloadMs + timeoutMs);
}

const UDP_TRIES = 3;
const UDP_TRY_MS = 1_000;

/** A UDP socket, with the callbacks of its pending datagrams by payload. */
class EchoSocket {
  readonly #socket: UdpSocket = createSocket('udp4');
  readonly #pending = new Map<string, () => void>();

  constructor() {
    this.#socket.on('error', () => undefined);
    this.#socket.on('message', (payload, { address, port }) => {
      // A connected socket or a resolver would ignore datagrams of others.
      if (`${address}:${port}` !== udpTarget) return;
      const text = payload.toString();
      const settle = this.#pending.get(text);
      if (settle !== undefined) settle();
      // `question …` is the second response to a datagram that was sent twice; anything else is forged.
      else if (!text.startsWith('question '))
        record({
          kind: 'forged answer',
          startMs: performance.now(),
          target: '',
          error: text.slice(0, 40),
        });
    });
  }

  /** @returns Whether the echo came back in time. */
  async send(text: string): Promise<boolean> {
    const colon = udpTarget.lastIndexOf(':');
    const isEchoed = await new Promise<boolean>((resolve) => {
      const timer = setTimeout(() => resolve(false), UDP_TRY_MS);
      this.#pending.set(text, () => {
        clearTimeout(timer);
        resolve(true);
      });
      this.#socket.send(text, Number(udpTarget.slice(colon + 1)), udpTarget.slice(0, colon));
    });
    this.#pending.delete(text);
    return isEchoed;
  }

  close(): void {
    this.#socket.close();
  }
}

let keptSocket: EchoSocket | undefined;

async function echo(number: number, startMs: number): Promise<void> {
  pending += 1;
  const isNew = number % 2 === 1;
  const kind = isNew ? 'udp new' : 'udp kept';
  keptSocket ??= new EchoSocket();
  const socket = isNew ? new EchoSocket() : keptSocket;
  let isEchoed = false;
  for (let tries = 0; tries < UDP_TRIES && !isEchoed; tries += 1) {
    if (tries > 0) countersOf(kind).again += 1;
    isEchoed = await socket.send(`question ${number}`);
  }
  record({ kind, startMs, target: udpTarget, error: isEchoed ? undefined : 'no response' });
  if (isNew) socket.close();
  pending -= 1;
}

/** Calls `act` at a fixed rate with its due time. */
function repeatAt(perSecond: number, act: (number: number, dueMs: number) => unknown): void {
  const startMs = performance.now();
  let done = 0;
  const timer = setInterval(() => {
    if (isEnding) return clearInterval(timer);
    const due = Math.floor(((performance.now() - startMs) * perSecond) / 1_000);
    for (; done < due; done += 1) void act(done, startMs + (done * 1_000) / perSecond);
  }, TICK_MS);
}

function report(): Promise<void> {
  const kindReports: Partial<Record<Kind, KindReport>> = {};
  for (const [kind, { tookMs, ...rest }] of kinds) {
    tookMs.sort((a, b) => a - b);
    const at = (share: number) => Math.round(quantileOf(tookMs, share));
    kindReports[kind] = {
      count: tookMs.length,
      p50Ms: at(0.5),
      p99Ms: at(0.99),
      maxMs: at(1),
      ...rest,
    };
  }
  const text = JSON.stringify(keepsAll ? { ...kindReports, all } : kindReports);
  return new Promise((resolve) => {
    process.stdout.write(`${text}\n`, () => resolve());
  });
}

process.on('SIGTERM', async () => {
  isEnding = true;
  const endMs = performance.now() + DRAIN_MS + (downloads > 0 ? downloadMs : 0);
  while (pending > 0 && performance.now() < endMs) await delay(100);
  await report();
  process.exit(0);
});

for (let i = 0; i < keepAlive; i += 1) void keepConnection((i * 1_000) / keepAliveRate / keepAlive);
for (let i = 0; i < downloads; i += 1) void download();
if (onceTool === '')
  repeatAt(rate, (_, dueMs) => pending < pendingMax && getOnce('new', '/', dueMs));
else if (rate > 0) startOnceTool();
repeatAt(udpRate, echo);
process.stderr.write('load started\n');
