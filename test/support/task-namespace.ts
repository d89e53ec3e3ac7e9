import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  addClientRoutes,
  addDatagramRoutes,
  addOutboundRoutes,
  catchStrayReplies,
  EGRESS_GROUP,
  filterIngressLink,
  type TargetPorts,
} from '../../src/dataplane/io/index.ts';
import { inside, makeNetns } from './netns-fixture.ts';
import { skipUnless } from './prerequisites.ts';

export const cannotMakeTask: string | false = skipUnless('root', 'nft', 'python3');

const VTEP_MAC = '02:42:ff:ff:ff:01';
const TASK_MAC = '02:42:ff:ff:ff:05';
const ADDRESSES = ['10.11.0.5/16', 'fd00:11::5/64'];

/** Answers each connection and datagram with the peer's address. The datagram `second` is answered as TFTP does. */
const SERVER = `
from socket import *
import select, sys
def serve(kind, port):
    s = socket(AF_INET6, kind)
    s.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1)
    s.bind(('', port))
    if kind == SOCK_STREAM: s.listen()
    return s
sockets = [serve(kind, port) for kind in (SOCK_STREAM, SOCK_DGRAM) for port in (80, 81)]
print('bound', flush=True)
while True:
    for s in select.select(sockets, [], [])[0]:
        if s.type == SOCK_STREAM:
            connection, peer = s.accept()
            connection.send(peer[0].removeprefix('::ffff:').encode())
            connection.close()
            continue
        data, peer = s.recvfrom(65535)
        if data in (b'second', b'connected'):
            s = serve(SOCK_DGRAM, 0 if data == b'second' else 80)
            s.connect(peer)
            sockets.append(s)
        try: s.sendto(peer[0].removeprefix('::ffff:').encode().ljust(len(data)), peer)
        except PermissionError: pass
`;

/** Prints the answer to each request `PROTOCOL FROM TO PORT [TEXT or SIZE]`, or `-`. Expected answers are waited for longer. */
const CLIENT = `
from socket import *
import sys
for request in sys.argv[2:]:
    protocol, source, target, port, text = (request.split() + ['x'])[:5]
    s = socket(AF_INET6 if ':' in target else AF_INET, SOCK_STREAM if protocol == 'tcp' else SOCK_DGRAM)
    s.settimeout(float(sys.argv[1]))
    s.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1)
    address, _, source_port = source.partition('#')
    s.bind((address, int(source_port or 0)))
    try:
        peer = (target, int(port))
        if text == 'second':
            s.sendto(b'second', peer)
            peer, text = s.recvfrom(99)[1], 'x'
        s.connect(peer)
        for _ in range(2 if protocol == 'udp' else 0):
            s.send(b'x' * int(text) if text.isdigit() else text.encode())
            answer, text = s.recv(65535), 'x'
        print((answer if protocol == 'udp' else s.recv(99)).decode().strip())
    except OSError:
        print('-')
`;

type Teardown = Parameters<typeof makeNetns>[0];
type Netns = ReturnType<typeof makeNetns>;

/** Runs `ip` commands. */
export function configure(netns: Netns, ...lines: readonly string[]): void {
  for (const line of lines) netns.ip(...line.split(' '));
}

export async function serve(t: Teardown, netns: Netns): Promise<void> {
  const server = spawn('ip', ['netns', 'exec', netns.name, 'python3', '-c', SERVER]);
  t.teardown(() => server.kill('SIGKILL'));
  await once(server.stdout, 'data');
}

export function ask(netns: Netns, ...requests: readonly string[]): string[] {
  return inside(netns.name, 'python3', '-c', CLIENT, '3', ...requests)
    .trim()
    .split('\n');
}

/** Asks as a user without privileges, who should get no answer. */
export function askAsUser(netns: Netns, ...requests: readonly string[]): string[] {
  const client = CLIENT.replace('import sys', 'import os, sys\nos.setuid(65534)');
  return inside(netns.name, 'python3', '-c', client, '0.3', ...requests)
    .trim()
    .split('\n');
}

/** For requests that should get no answer. */
export function askBriefly(netns: Netns, ...requests: readonly string[]): string[] {
  return inside(netns.name, 'python3', '-c', CLIENT, '0.1', ...requests)
    .trim()
    .split('\n');
}

/**
 * A task that serves the ports 80 and 81, with strict reverse path filtering. Each of its links leads to a namespace:
 * `ingress` has a node and the outside clients, `overlay` another task, `egress` the bridge and a host beyond it.
 */
export async function makeTask(t: Teardown) {
  const [task, ingress, overlay, egress] = [makeNetns(t), makeNetns(t), makeNetns(t), makeNetns(t)];
  inside(task.name, 'sh', '-c', 'echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter');
  for (const [link, mac, peer] of [
    ['eth0', TASK_MAC, ingress],
    ['eth1', '02:42:ff:ff:ff:06', overlay],
    ['eth2', '02:53:ac:1f:00:05', egress],
  ] as const) {
    const add = `link add ${link} address ${mac} up type veth peer name wire address ${VTEP_MAC} netns ${peer.name}`;
    configure(task, add);
    configure(peer, 'link set wire up', 'link set lo up');
  }
  configure(
    task,
    'link set lo up',
    'address add 10.11.0.5/16 dev eth0',
    'address add 10.0.1.5/24 dev eth1',
    'address add fd00:1::5/64 dev eth1 nodad',
    'address add 172.31.0.5/16 dev eth2',
    'route add local 172.31.128.5 dev eth2',
    'route add default via 172.31.0.1',
    // Static, because the link-local address that would solicit it is tentative for a second.
    `neigh add fd00:11::2 lladdr ${VTEP_MAC} dev eth0`,
  );
  configure(
    ingress,
    'address add 10.11.0.2/16 dev wire',
    'address add fd00:11::2/64 dev wire nodad',
    ...['10.11.0.5', 'fd00:11::5'].map((to) => `neigh add ${to} lladdr ${TASK_MAC} dev wire`),
    ...['198.51.100.7', '10.0.1.77', '172.31.9.9'].map((one) => `address add ${one} dev lo`),
    ...['2001:db8::7', 'fd00:1::77'].map((one) => `address add ${one} dev lo nodad`),
  );
  configure(overlay, 'address add 10.0.1.77/24 dev wire', 'address add 203.0.113.9 dev lo');
  configure(
    egress,
    'address add 172.31.0.1/16 dev wire',
    'address add 203.0.113.9 dev lo',
    'route add 172.31.0.5 dev wire src 203.0.113.9',
  );
  configure(task, `link set eth2 group ${EGRESS_GROUP}`);
  inside(task.name, 'sh', '-c', 'echo 2 >/proc/sys/net/ipv4/conf/eth2/rp_filter');
  await serve(t, task);
  /** The agent does the same when it attaches the task, adopts it, or learns of other ports. */
  const publish = async (ports: TargetPorts) => {
    await filterIngressLink(task.path, 'eth0', ADDRESSES, ports);
    for (const address of ADDRESSES) {
      const routes = { name: 'eth0', address, ports: ports.udp };
      await addClientRoutes(task.path, 'eth0', address, VTEP_MAC);
      if (!address.includes(':')) await addOutboundRoutes(task.path, routes);
      await catchStrayReplies(task.path, 'eth0', address);
      if (ports.udp.length > 0) await addDatagramRoutes(task.path, routes);
    }
  };
  return { task, ingress, overlay, egress, publish };
}
