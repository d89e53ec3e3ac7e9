import t from 'tap';
import { TASK_PROBE_PORT } from '../../../src/dataplane/wire/tcp.ts';
import { inside } from '../../support/netns-fixture.ts';
import {
  ask,
  askBriefly,
  configure,
  makeTask,
  serve,
  cannotMakeTask as skip,
} from '../../support/task-namespace.ts';

const PEERS = [
  ['10.11.0.2', '10.11.0.5'],
  ['198.51.100.7', '10.11.0.5'],
  ['fd00:11::2', 'fd00:11::5'],
  ['2001:db8::7', 'fd00:11::5'],
] as const;
const requestsTo = (port: number) =>
  PEERS.flatMap(([from, to]) => ['tcp', 'udp'].map((kind) => `${kind} ${from} ${to} ${port}`));
const SERVED = PEERS.flatMap(([from]) => [from, from]);
const SILENT = SERVED.map(() => '-');

/** Sends a bare SYN, completes the handshake if it can, and prints the reply to the SYN and whether the server then sent data. */
const HANDSHAKE = `
from socket import *
import struct, sys
source, target, wait = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])
s = socket(AF_INET, SOCK_RAW, IPPROTO_TCP)
def send(sequence, ack, flags):
    header = struct.pack('!HHIIBBH', source, target, sequence, ack, 80, flags, 1000)
    pseudo = inet_aton('10.11.0.2') + inet_aton('10.11.0.5') + struct.pack('!HH', 6, 20)
    checksum = -sum(struct.unpack('!14H', pseudo + header)) % 0xffff
    s.sendto(header + struct.pack('!HH', checksum, 0), ('10.11.0.5', 0))
def receive(seconds, is_wanted):
    s.settimeout(seconds)
    try:
        while True:
            sender, port, sequence, _, _, flags = struct.unpack('!HHIIBB', s.recv(99)[20:34])
            # The ports of earlier probes still retransmit to the same source port.
            if (sender, port) == (target, source) and is_wanted(flags): return sequence, flags
    except OSError:
        return 0, 0
send(1, 0, 2)
sequence, flags = receive(wait, bool)
print({0: 'silent', 0x12: 'accepted', 0x14: 'refused'}[flags], end='')
if flags == 0x12:
    send(2, (sequence + 1) % 2 ** 32, 0x10)
    if receive(1, lambda flags: flags & 8)[1]: print(', connected', end='')
`;

t.test('a probe of a UDP port gets a reply, and no connection', { skip }, async (t) => {
  const { ingress, publish } = await makeTask(t);
  // Otherwise this kernel would reset the handshakes, of which it knows nothing.
  const chain = 'chain out { type filter hook output priority 0; tcp flags & rst != 0 drop; }';
  inside(ingress.name, 'nft', `table ip quiet { ${chain}; }`);
  await publish({ tcp: [81], udp: [80, 81, 82] });
  for (const [source, target, expected] of [
    [TASK_PROBE_PORT, 80, 'accepted'],
    [TASK_PROBE_PORT, 81, 'accepted, connected'],
    [TASK_PROBE_PORT, 82, 'refused'],
    [TASK_PROBE_PORT, 83, 'silent'],
    [40_000, 80, 'silent'],
  ] as const) {
    const args = [source, target, expected === 'silent' ? 0.3 : 3].map(String);
    const outcome = inside(ingress.name, 'python3', '-c', HANDSHAKE, ...args);
    t.equal(outcome, expected, `from ${source} to ${target}`);
  }
  const withOptions = [PEERS[0], PEERS[2]].map(
    ([node, own]) => `tcp ${node}#${TASK_PROBE_PORT} ${own} 80`,
  );
  t.strictSame(askBriefly(ingress, ...withOptions), ['-', '-'], 'ordinary sockets on that port');
});

t.test('the ingress link carries published ports and nothing else', { skip }, async (t) => {
  const { task, ingress, overlay, publish } = await makeTask(t);
  await publish({ tcp: [80], udp: [80] });
  t.strictSame(ask(ingress, ...requestsTo(80)), SERVED, 'published ports');
  t.strictSame(askBriefly(ingress, ...requestsTo(81)), SILENT, 'other ports');
  for (const [from, to] of PEERS)
    t.strictSame(ask(ingress, `udp ${from} ${to} 80 5000`), [from], 'fragments');
  for (const [from, to] of [PEERS[0], PEERS[2]])
    t.strictSame(ask(ingress, `udp ${from} ${to} 80 second`), [from], 'a second port');
  t.strictSame(ask(overlay, 'tcp 10.0.1.77 10.0.1.5 81'), ['10.0.1.77'], 'other links');
  t.strictSame(ask(task, 'tcp 10.11.0.5 10.11.0.5 81'), ['10.11.0.5'], 'active checks');

  configure(ingress, 'route add 10.0.1.5 via 10.11.0.5');
  t.strictSame(askBriefly(ingress, 'tcp 10.11.0.2 10.0.1.5 80'), ['-'], 'other addresses');

  await serve(t, ingress);
  const outwards = [PEERS[0], PEERS[2]].flatMap(([node, own]) =>
    ['tcp', 'udp'].map((kind) => `${kind} ${own} ${node} 81`),
  );
  t.strictSame(askBriefly(task, ...outwards), ['-', '-', '-', '-'], 'flows that the task opens');
  t.strictSame(
    askBriefly(task, ...[PEERS[0], PEERS[2]].map(([node, own]) => `udp ${own}#80 ${node} 81`)),
    ['-', '-'],
    'also from its published port',
  );

  await publish({ tcp: [81], udp: [81] });
  t.strictSame(ask(ingress, ...requestsTo(81)), SERVED, 'a new port');
  t.strictSame(askBriefly(ingress, ...requestsTo(80)), SILENT, 'a removed port');

  await publish({ tcp: [8080], udp: [] });
  const chain =
    'chain in { type nat hook prerouting priority -100; tcp dport 8080 redirect to 81; }';
  inside(task.name, 'nft', `table ip own { ${chain}; }`);
  t.strictSame(ask(ingress, 'tcp 198.51.100.7 10.11.0.5 8080'), ['198.51.100.7'], 'a redirection');
});
