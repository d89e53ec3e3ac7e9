import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { tcpSocketIn } from '../../../src/data-process/ingress-driver.ts';
import { openUdpInNetns } from '../../../src/dataplane/io/index.ts';
import type { Teardown } from './process.ts';

/**
 * On ports 80 and 81 it greets with its node and the client's address and port, then echoes. A datagram `close` closes
 * port 81; after `bye` it closes the connection first.
 */
export const GREETER = `
const greeting = (address, port) => [process.env.HOST, address.replace('::ffff:', ''), port].join(' ') + '\\n';
const sockets = [80, 81].map((number) => {
  const udp = require('dgram').createSocket('udp6').bind(number);
  udp.on('message', (data, { address, port }) => {
    if (String(data) === 'close') for (const socket of sockets[1].splice(0)) socket.close();
    udp.send([greeting(address, port), data], port, address);
  });
  return [udp, require('net').createServer((s) => {
    s.on('error', () => {}).write(greeting(s.remoteAddress ?? '', s.remotePort));
    s.pipe(s);
    s.once('data', (data) => String(data) === 'bye' && s.end());
  }).listen(number)];
});`;

/** Publishes the ports of `GREETER` as 8080 and 8081. */
export const GREETER_PORTS = ['tcp', 'udp'].flatMap((Protocol) =>
  [80, 81].map((TargetPort) => ({ Protocol, TargetPort, PublishedPort: 8000 + TargetPort })),
);

/** Opens flows one after the other. @returns The nodes that have answered, sorted. */
export async function nodesOf(
  count: number,
  flow: () => Promise<{ node: string }>,
): Promise<string[]> {
  const nodes: string[] = [];
  while (nodes.length < count) nodes.push((await flow()).node);
  return nodes.sort();
}

export function greetingOf(bytes: Buffer) {
  const end = bytes.indexOf('\n');
  const [node = '', address = '', port] = bytes.toString('latin1', 0, end).split(' ');
  return { node, address, port: Number(port), rest: bytes.subarray(end + 1) };
}

const within = (ms: number) => ({ signal: AbortSignal.timeout(ms) });

/** Connects to a `GREETER` from a network namespace. */
export async function connectIn(
  t: Teardown,
  netns: string,
  host: string,
  port: number,
  { localPort = 0, timeoutMs = 10_000 } = {},
) {
  const socket = tcpSocketIn(netns, host).on('error', () => {});
  t.teardown(() => void socket.destroy());
  socket.connect({ host, port, localPort });
  const [first] = await once(socket, 'data', within(timeoutMs));
  return {
    ...greetingOf(first),
    socket,
    async echoes(data: Buffer = Buffer.from('x')): Promise<boolean> {
      const parts: Buffer[] = [];
      let bytes = 0;
      socket.removeAllListeners('data').on('data', (part: Buffer) => {
        parts.push(part);
        bytes += part.length;
      });
      socket.write(data);
      while (bytes < data.length) await once(socket, 'data', within(timeoutMs));
      return data.equals(Buffer.concat(parts));
    },
  };
}

let socketCount = 0;
/** A random port could be that of an earlier socket, whose flow the nodes still have. */
const nextPort = () => 24_000 + (socketCount++ % 8000);

/** One UDP socket in a network namespace, of the family of `like`. */
export async function datagramsIn(
  t: Teardown,
  netns: string,
  like: string,
  localPort = nextPort(),
) {
  const isV6 = like.includes(':');
  const socket = createSocket(isV6 ? 'udp6' : 'udp4');
  const listening = once(socket, 'listening');
  socket.bind({ fd: openUdpInNetns(netns, isV6 ? '::' : '0.0.0.0', localPort) });
  await listening;
  t.teardown(() => void socket.close());
  return {
    socket,
    async ask(host: string, port: number, data: Buffer | string = 'x', timeoutMs = 10_000) {
      socket.send(data, port, host);
      const [bytes, from] = await once(socket, 'message', within(timeoutMs));
      return { ...greetingOf(bytes), from: `${from.address} ${from.port}` };
    },
  };
}
