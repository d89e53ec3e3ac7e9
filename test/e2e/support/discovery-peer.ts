/** Searches and replies by multicast and broadcast, as SSDP does. It sets no option but those that it is told to. */

const PROGRAM = `
import socket, struct, sys
role, group, port, link, size = sys.argv[1:]
is_v6 = ':' in group
family = socket.AF_INET6 if is_v6 else socket.AF_INET
sock = socket.socket(family, socket.SOCK_DGRAM)
index = socket.if_nametoindex(link) if link else 0
request = socket.inet_pton(family, group) + (b'' if is_v6 else bytes(4)) + struct.pack('i', index)
level = socket.IPPROTO_IPV6 if is_v6 else socket.IPPROTO_IP
is_broadcast = group == '255.255.255.255'
sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, is_broadcast)
if role == 'search':
    if link:
        option = socket.IPV6_MULTICAST_IF if is_v6 else socket.IP_MULTICAST_IF
        sock.setsockopt(level, option, index if is_v6 else request)
    sock.settimeout(0.1)
    while True:
        try:
            sock.sendto(bytes(int(size)), (group, int(port)))
        except OSError:
            pass
        try:
            while True:
                print(sock.recv(100).decode(), flush=True)
        except OSError:
            pass
sock.bind(('', int(port)))
if not is_broadcast:
    sock.setsockopt(level, socket.IPV6_JOIN_GROUP if is_v6 else socket.IP_ADD_MEMBERSHIP, request)
print('listening', flush=True)
while True:
    message, sender = sock.recvfrom(65535)
    if len(message) == int(size):
        print('heard', flush=True)
        try:
            sock.sendto(role.encode(), sender)
        except OSError:
            pass
`;

export interface Peer {
  readonly netns: string;
  /** The interface that it names. */
  readonly link?: string;
}

export interface Topic {
  readonly group: string;
  readonly port: number;
  readonly bytes: number;
}

/** @param role `search` prints each reply. Any other is the name with which it replies; it prints `heard` then. */
export function peerArgv({ netns, link = '' }: Peer, role: string, topic: Topic): string[] {
  const args = [role, topic.group, `${topic.port}`, link, `${topic.bytes}`];
  return ['nsenter', `--net=${netns}`, 'python3', '-ISc', PROGRAM, ...args];
}
