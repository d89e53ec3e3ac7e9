import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { on, once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Test } from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { decodePorts, encodePorts } from '../../src/data-process/port-rows.ts';
import {
  derivePublishedPorts,
  type IngressEndpoint,
  withTasks,
} from '../../src/dataplane/services/index.ts';
import type { IngressInputs } from '../../src/dataplane/services/ports/published-ports.ts';
import {
  Ingress,
  type IngressOptions,
  type NamespaceSockets,
  PortableProxyDriver,
} from '../../src/dataplane/services/proxy/index.ts';

/** The `reason` fields of logged warnings. */
export const warnings: unknown[] = [];

export const noNamespaces: NamespaceSockets = {
  tcp: () => {
    throw new Error('no namespaces here');
  },
  udp: () => Promise.reject(new Error('no namespaces here')),
};

export type OpenDriver = IngressOptions['driver'];

export const portable: OpenDriver = (policy) =>
  new PortableProxyDriver(policy, { sockets: noNamespaces });

/** The derivation of published ports and the proxy, in one process. The ports pass between them as JSON. */
export function openIngress(
  t: Test,
  driver: OpenDriver = portable,
  extra: Pick<IngressOptions, 'ownAddresses' | 'findListeners' | 'routeStandIn'> = {},
) {
  const ingress = new Ingress({
    seed: 5,
    log: {
      ...silentLogger,
      warn: (fields) => warnings.push((fields as { reason?: unknown }).reason),
    },
    portHolder: () => ({ text: 'another process', program: '' }),
    driver,
    repeat: (run) => {
      const timer = setInterval(run, 20).unref();
      return () => clearInterval(timer);
    },
    goneGraceMs: 10,
    ...extra,
  });
  t.teardown(() => ingress.close());
  const { ports } = ingress;
  return {
    inner: ingress,
    update(inputs: IngressInputs & { readonly ingressSubnets?: readonly string[] }): void {
      const derived = derivePublishedPorts(inputs);
      warnings.push(...derived.problems.filter((problem) => !warnings.includes(problem)));
      const json = JSON.stringify(encodePorts(derived.ports));
      const published = withTasks(decodePorts(JSON.parse(json)), inputs.endpoints);
      ingress.update(published, inputs.ingressSubnets);
    },
    problems: () => ports.problems(),
    flows: (service: string | undefined, countMax: number) => ingress.flows(service, countMax),
    stats() {
      const stats = ingress.stats();
      const states = new Map(
        ports.stats().ports.map(({ key, open, openAt }) => [key, { open, openAt }]),
      );
      return {
        ...stats,
        ports: stats.ports.map((port) => ({
          ...port,
          open: false,
          openAt: [],
          ...states.get(port.key),
        })),
      };
    },
  };
}

export function endpoint(address: string, state: IngressEndpoint['state'] = 'ready') {
  return { serviceId: 's1', taskId: address, slot: 1, addresses: [address], state, isLocal: false };
}

export function inputs(
  protocol: 'tcp' | 'udp',
  publishedPort: number,
  targetPort: number,
  endpoints: readonly IngressEndpoint[],
  labels: Readonly<Record<string, string>> = {},
): IngressInputs {
  const ports = [{ protocol, publishedPort, targetPort }];
  return { services: [{ id: 's1', name: 'web', labels, ports }], endpoints, hostPorts: [] };
}

/** A TCP backend at a loopback address. */
export async function backend(
  t: Test,
  address: string,
  port: number,
  onConnection: (socket: Socket) => void,
): Promise<Server> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on('error', () => undefined);
    onConnection(socket);
  });
  server.listen(port, address);
  await once(server, 'listening');
  t.teardown(() => server.close());
  return server;
}

/** Connects, and retries while the listener is not open. */
export async function client(t: Test, port: number, host = '127.0.0.1'): Promise<Socket> {
  for (;;) {
    const socket = connect({ port, host, allowHalfOpen: true });
    t.teardown(() => socket.destroy());
    try {
      await once(socket, 'connect');
      socket.on('error', () => undefined);
      return socket;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') throw error;
    }
  }
}

/** Reads until the end of the stream. The other direction stays open. */
export function readAll(socket: Socket): Promise<string> {
  const chunks: Buffer[] = [];
  return new Promise((resolve, reject) => {
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.once('end', () => resolve(Buffer.concat(chunks).toString()));
    socket.once('error', reject);
  });
}

/** Waits for the end of a connection. @returns The error code, or `end`. */
export function ending(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    socket.resume();
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'unknown'));
    socket.once('end', () => resolve('end'));
  });
}

/** Whether a listener accepts connections. */
export async function isOpenAt(port: number, host: string): Promise<boolean> {
  const socket = connect({ port, host });
  try {
    await once(socket, 'connect');
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') throw error;
    return false;
  } finally {
    socket.destroy();
  }
}

/** Connects to an open port without backends. @returns As `ending`. */
export async function refusal(port: number): Promise<string> {
  return ending(connect({ port, host: '127.0.0.1' }));
}

export async function udpBackend(t: Test, address: string, port: number): Promise<UdpSocket> {
  const socket = createSocket('udp4');
  socket.on('message', (message, from) =>
    socket.send(`${address} ${message.toString()}`, from.port, from.address),
  );
  socket.bind(port, address);
  await once(socket, 'listening');
  let isOpen = true;
  socket.once('close', () => {
    isOpen = false;
  });
  t.teardown(() => {
    if (isOpen) socket.close();
  });
  return socket;
}

/**
 * Repeats a request until its response arrives: datagrams are lost while a port opens. An earlier request that was
 * repeated may get a second response, which is skipped.
 */
export async function askUdp(
  socket: UdpSocket,
  text: string,
  port: number,
  host = '127.0.0.1',
): Promise<string> {
  const send = () => socket.send(text, port, host);
  send();
  const timer = setInterval(send, 50);
  try {
    for await (const [message] of on(socket, 'message', { close: ['close'] }))
      if (String(message).endsWith(text)) return String(message);
    throw new Error(`no response to ${text}`);
  } finally {
    clearInterval(timer);
  }
}
