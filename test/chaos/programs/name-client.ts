/**
 * A client of `npm run chaos -- mixed`. Each line of its input is a JSON array of requests to tasks of
 * bench/load/name-task.c. It sends them all at once and prints one line with their answers.
 */
import { createSocket, type Socket } from 'node:dgram';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { connect, isIP } from 'node:net';
import { createInterface } from 'node:readline';

export interface Request {
  /** The service that should answer. */
  readonly service: string;
  /** An IPv4 address, or a name for the namespace's resolver. */
  readonly host: string;
  readonly port: number;
  /** `udp-flow` uses one socket for all requests, so the flow outlives its task. */
  readonly protocol: 'tcp' | 'udp' | 'udp-flow';
}

export interface Answer {
  /** The address that was asked; missing if the name was not resolved. */
  readonly address?: string;
  /** The service that answered, if any did. */
  readonly service?: string;
  /** Set if another service answered, and a second look-up no longer gave the address. */
  readonly isNameGone?: boolean;
}

const TIMEOUT_MS = 400;

const resolver = new Resolver({ timeout: TIMEOUT_MS, tries: 1 });
resolver.setServers(['127.0.0.11']);

const resolve = (name: string) =>
  resolver.resolve4(name).then(
    ([address]) => address,
    () => undefined,
  );

async function receive(socket: NodeJS.EventEmitter, event: string): Promise<string | undefined> {
  try {
    const [bytes] = await once(socket, event, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    return String(bytes);
  } catch {
    return undefined;
  }
}

async function askByTcp(host: string, port: number): Promise<string | undefined> {
  const socket = connect({ host, port }).on('error', () => {});
  return receive(socket, 'data').finally(() => socket.destroy());
}

/** The sockets of `udp-flow`, by request. */
const flows = new Map<string, Socket>();

async function askByUdp(host: string, request: Request): Promise<string | undefined> {
  const key = JSON.stringify(request);
  const socket = flows.get(key) ?? createSocket('udp4').on('error', () => {});
  if (!flows.has(key)) {
    socket.connect(request.port, host);
    const isConnected = (await receive(socket, 'connect')) !== undefined;
    if (!isConnected) return void socket.close();
    if (request.protocol === 'udp-flow') flows.set(key, socket);
  }
  socket.send('?');
  const answer = await receive(socket, 'message');
  if (!flows.has(key)) socket.close();
  return answer;
}

async function ask(request: Request): Promise<Answer> {
  const { host, port, protocol } = request;
  const address = isIP(host) ? host : await resolve(host);
  if (address === undefined) return {};
  const service = await (protocol === 'tcp' ? askByTcp(address, port) : askByUdp(address, request));
  if (service === undefined) return { address };
  if (service === request.service || address === host) return { address, service };
  return { address, service, isNameGone: (await resolve(host)) !== address };
}

for await (const line of createInterface({ input: process.stdin })) {
  const requests = JSON.parse(line) as Request[];
  const keys = new Set(requests.map((request) => JSON.stringify(request)));
  for (const [key, socket] of flows) {
    if (keys.has(key)) continue;
    socket.close();
    flows.delete(key);
  }
  process.stdout.write(`${JSON.stringify(await Promise.all(requests.map(ask)))}\n`);
}
process.exit(0);
