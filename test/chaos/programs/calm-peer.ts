/** The servers and clients of `npm run chaos -- calm`. The argument is a `PeerRole` as JSON. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type RequestOptions, request, type ServerResponse } from 'node:http';
import { connect, createServer as createTcpServer, type Socket } from 'node:net';
import { hostname } from 'node:os';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { decode, encode, RECURSION_AVAILABLE } from 'dns-packet';

export interface PeerTarget {
  readonly name: string;
  /** The scheme is `http`, or `tcp` or `udp` for a receiver that never answers. */
  readonly url: string;
  readonly hostHeader?: string;
  readonly pauseMs?: number;
}

export type PeerRole =
  | { readonly role: 'web' | 'sink' }
  /** Sends its counts to the outside's `address`. */
  | { readonly role: 'client'; readonly address: string; readonly targets: readonly PeerTarget[] }
  /** Answers every name below `.test` with `address`, serves HTTP, and prints the counts of all clients. */
  | { readonly role: 'outside'; readonly address: string; readonly targets: readonly PeerTarget[] };

export interface PeerCounts {
  readonly client: string;
  /** The counts are totals since the client's start, by the name of the target. */
  readonly counts: Record<string, { answered: number; failed: number }>;
}

const PAUSE_MS = 500;
const START_MS = 1000;
/** A long poll is silent for longer than any rule of status waits. */
const POLL_MS = 45_000;
const ANSWER_MS_MAX = 10_000;
const REPORT_MS = 2000;
const SINK_PORT = 514;

/** The open connections to receivers that never answer, by their URLs. */
const lasting = new Map<string, Socket>();

/** Listens after a second, as a real program does. At SIGTERM it answers its long polls and ends. */
async function serveWeb(): Promise<void> {
  const polls = new Set<ServerResponse>();
  const server = createServer(({ url }, response) => {
    if (url !== '/poll') return void response.writeHead(url === '/missing' ? 404 : 200).end('ok');
    const timer = setTimeout(() => response.end('nothing new'), POLL_MS);
    polls.add(response);
    response.once('close', () => {
      clearTimeout(timer);
      polls.delete(response);
    });
  });
  await delay(START_MS);
  server.listen(80);
  process.once('SIGTERM', () => {
    server.close(() => process.exit(0));
    for (const poll of polls) poll.end('nothing new');
    setInterval(() => server.closeIdleConnections(), 100);
  });
}

function serveSink(): void {
  createSocket('udp4').bind(SINK_PORT);
  createTcpServer((socket) => socket.on('error', () => {}).resume()).listen(SINK_PORT);
  process.once('SIGTERM', () => process.exit(0));
}

function serveOutside(address: string): void {
  const names = createSocket('udp4', (datagram, from) => {
    const { id, questions = [] } = decode(datagram);
    const known = questions.filter(({ name }) => name.endsWith('.test'));
    const answers = known.flatMap(({ name, type }) =>
      type === 'A' ? { name, type, ttl: 1, data: address } : [],
    );
    const nameError = 3;
    const flags = RECURSION_AVAILABLE | (known.length > 0 ? 0 : nameError);
    names.send(
      encode({ type: 'response', id, flags, questions, answers }),
      from.port,
      from.address,
    );
  });
  names.bind(53, address);
  createServer(async (incoming, response) => {
    const report = await text(incoming).catch(() => '');
    if (report !== '') console.log(report);
    response.end('ok');
  }).listen(80, address);
}

/** Each request has its own connection, so that the counters of flows see it. */
async function ask(url: string, options: RequestOptions, body?: string): Promise<void> {
  const signal = AbortSignal.timeout(ANSWER_MS_MAX + (url.endsWith('/poll') ? POLL_MS : 0));
  const outgoing = request(url, { agent: false, signal, ...options }).on('error', () => {});
  const [response] = await once(outgoing.end(body), 'response');
  await text(response);
  if (response.statusCode >= 500) throw new Error(`status ${response.statusCode}`);
}

async function send({ url, hostHeader }: PeerTarget): Promise<void> {
  const { protocol, hostname: host, port } = new URL(url);
  if (protocol === 'http:') return ask(url, { headers: hostHeader ? { host: hostHeader } : {} });
  if (protocol === 'udp:') {
    const socket = createSocket('udp4');
    const error = await new Promise((done) => socket.send('a line\n', Number(port), host, done));
    socket.close();
    if (error) throw error;
    return;
  }
  const socket = lasting.get(url) ?? openLasting(url, host, Number(port));
  const error = await new Promise((done) => socket.write('a line\n', done));
  if (error) throw error;
}

/** The connection stays open and unanswered for a while, as that of a syslog client does. */
function openLasting(url: string, host: string, port: number): Socket {
  const socket = connect({ host, port, signal: AbortSignal.timeout(2 * POLL_MS) });
  const forget = () => lasting.get(url) === socket && lasting.delete(url);
  setTimeout(() => forget() && socket.end(), POLL_MS);
  lasting.set(url, socket.on('error', forget).on('end', forget).resume());
  return socket;
}

function runClients(address: string, targets: readonly PeerTarget[]): void {
  const report: PeerCounts = { client: `${hostname()} ${Math.random()}`, counts: {} };
  const repeat = async (target: PeerTarget) => {
    const count = { answered: 0, failed: 0 };
    report.counts[target.name] = count;
    for (; ; await delay(target.pauseMs ?? PAUSE_MS))
      await send(target).then(
        () => count.answered++,
        () => count.failed++,
      );
  };
  for (const target of targets) void repeat(target);
  // The next report makes up for a lost one.
  const post = () => ask(`http://${address}`, { method: 'POST' }, JSON.stringify(report));
  setInterval(() => post().catch(() => {}), REPORT_MS);
  process.once('SIGTERM', () => process.exit(0));
}

const peer = JSON.parse(process.argv[2] ?? '') as PeerRole;
if (peer.role === 'web') await serveWeb();
if (peer.role === 'sink') serveSink();
if (peer.role === 'outside') {
  serveOutside(peer.address);
  // The clients begin at the first line of input, and the program ends with its input.
  process.stdin.once('data', () => runClients(peer.address, peer.targets));
  process.stdin.once('end', () => process.exit(0));
}
if (peer.role === 'client') runClients(peer.address, peer.targets);
