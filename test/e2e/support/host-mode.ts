import type { Test } from 'tap';
import { until } from '../../support/until.ts';
import { connectIn, datagramsIn } from './flow-clients.ts';
import type { TestLab } from './lab.ts';

export const CLIENT = ['10.213.0.200', 'fd00:213::200'] as const;
export const TIMEOUT_MS = 120_000;
const PROTOCOLS = ['tcp', 'udp'] as const;

/** A small `GREETER` on port 80 of the address in its argument, which greets with its pid. */
const SERVER = `
from socket import *
import os, sys, threading
host = gethostbyname(gethostname()) if sys.argv[1] == 'own' else sys.argv[1]
tcp, udp = [socket(AF_INET6 if ':' in host else AF_INET, kind) for kind in (SOCK_STREAM, SOCK_DGRAM)]
for s in tcp, udp: s.bind((host, 80))
tcp.listen()
greet = lambda peer: f"{os.getpid()} {peer[0].replace('::ffff:', '')} {peer[1]}\\n".encode()
def echo(s, peer):
    s.send(greet(peer))
    while data := s.recv(65536): s.sendall(data)
    s.close()
def accept():
    while True: threading.Thread(target=echo, args=tcp.accept()).start()
threading.Thread(target=accept).start()
while True:
    data, peer = udp.recvfrom(65536)
    udp.sendto(greet(peer) + data, peer)
`;

export interface HostService {
  readonly port: number;
  readonly bind?: string;
  readonly network?: string;
  readonly labels?: Record<string, string>;
  readonly hasIngressPort?: boolean;
}

/** Creates a global service with a TCP and a UDP port in host mode. */
export function createHostService(lab: TestLab, Name: string, service: HostService) {
  const { port, bind = '::', network, labels, hasIngressPort } = service;
  const own = { TargetPort: 80, PublishedPort: port, PublishMode: 'host' };
  return lab.call('node1', 'POST', '/services/create', {
    Name,
    Labels: { 'shoal.drain': '100ms', ...labels },
    Mode: { Global: {} },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Args: [
          'python3',
          '-c',
          hasIngressPort
            ? `import socket; other = socket.create_server(('', 81))${SERVER}`
            : SERVER,
          bind,
        ],
      },
      Networks: network === undefined ? [] : [{ Target: network }],
    },
    EndpointSpec: {
      Ports: [
        ...PROTOCOLS.map((Protocol) => ({ Protocol, ...own })),
        ...(hasIngressPort ? [{ TargetPort: 81 }] : []),
      ],
    },
  });
}

export async function addClient(t: Test, lab: TestLab) {
  const { path } = await lab.addHost(t, `${CLIENT[0]}/16`, `${CLIENT[1]}/64`);
  /** Returns the addresses that the task sees: TCP and UDP over IPv4, then over IPv6. */
  const seenAt = async (node: string, port: number, timeoutMs = 10_000) => {
    const { address, address6 = '' } = lab.lab.node(node);
    const seen: string[] = [];
    for (const host of [address, address6]) {
      const connection = await connectIn(t, path, host, port, { timeoutMs });
      connection.socket.destroy();
      const reply = await (await datagramsIn(t, path, host)).ask(host, port, 'x', timeoutMs);
      seen.push(connection.address, reply.address);
    }
    return seen;
  };
  const untilSeen = (node: string, port: number, expected?: readonly string[]) => {
    let last = '';
    return until(
      `${node}:${port} responds`,
      { timeoutMs: TIMEOUT_MS, explain: () => last },
      async () => {
        const seen = await seenAt(node, port, 2000).catch((error: Error) => error);
        last = String(seen);
        return Array.isArray(seen) && last === String(expected ?? seen);
      },
    );
  };
  /** Returns the addresses that a task sees if it responds at all, so the list is empty for a closed port. */
  const reachedAt = async (node: string, port: number) => {
    const { address, address6 = '' } = lab.lab.node(node);
    const attempts = [address, address6].flatMap((host) => [
      connectIn(t, path, host, port, { timeoutMs: 2000 }),
      datagramsIn(t, path, host).then((socket) => socket.ask(host, port, 'x', 2000)),
    ]);
    return (await Promise.allSettled(attempts)).flatMap((one) =>
      one.status === 'fulfilled' ? one.value.address : [],
    );
  };
  return { path, seenAt, untilSeen, reachedAt };
}

/** Returns the address that the task sees for a TCP client on the node's loopback. */
export async function seenLocally(lab: TestLab, node: string, port: number) {
  const greeting = await lab.on(node, 'bash', '-c', `head -1 </dev/tcp/127.0.0.1/${port}`);
  return greeting.split(' ')[1];
}

export const PRESERVED = CLIENT.flatMap((address) => [address, address]);
export const LOOPBACK = PRESERVED.map(() => '127.0.0.1');
export const STAND_IN = PRESERVED.map(() => '192.0.0.8');
