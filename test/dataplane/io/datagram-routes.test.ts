import t from 'tap';
import { inside } from '../../support/netns-fixture.ts';
import {
  ask,
  configure,
  makeTask,
  serve,
  cannotMakeTask as skip,
} from '../../support/task-namespace.ts';

const PORTS = { tcp: [80], udp: [80, 7000, 7001] };
const SUBSTITUTE = /^(169\.254\.95\.\d+|fd53:686f:616c::\w+)$/;

/** Rules of the task's own. */
const FIREWALLS = {
  'no firewall': '',
  masquerading: 'chain out { type nat hook postrouting priority 100; oifname "eth*" masquerade; }',
  'a stateful firewall': `
    chain out { type filter hook output priority 0; udp sport 80 ct state != established drop; }
    chain in { type filter hook input priority 0; udp dport 7000 ct state != established drop; }`,
};

for (const [name, chains] of Object.entries(FIREWALLS))
  t.test(`serves clients whatever routes a task with ${name} has`, { skip }, async (t) => {
    const { task, ingress, overlay, egress, publish } = await makeTask(t);
    // Twice, as after an agent restart.
    for (let i = 0; i < 2; i++) await publish(PORTS);
    inside(task.name, 'nft', `table inet own {\n${chains}\n}`);
    const seenAs = (client: string) => {
      const to = `${client} ${client.includes(':') ? 'fd00:11::5' : '10.11.0.5'} 80`;
      const answers = ask(ingress, `tcp ${to}`, `udp ${to}`, `udp ${to} connected`);
      return answers.map((one) =>
        one === client ? 'client' : one.replace(SUBSTITUTE, 'substitute'),
      );
    };
    for (const client of ['198.51.100.7', '2001:db8::7', '172.31.9.9', '10.11.0.2'])
      t.strictSame(seenAs(client), ['client', 'client', 'client'], client);
    for (const client of ['10.0.1.77', 'fd00:1::77'])
      t.strictSame(seenAs(client), ['client', 'substitute', 'substitute'], client);
    t.strictSame(ask(overlay, 'udp 10.0.1.77 10.0.1.5 80'), ['10.0.1.77'], 'a peer on the overlay');

    await serve(t, egress);
    t.strictSame(
      ask(
        task,
        'udp 0.0.0.0#7000 203.0.113.9 80',
        'udp 0.0.0.0#7001 203.0.113.9 81',
        'udp 0.0.0.0 203.0.113.9 80',
      ),
      ['172.31.0.5', '172.31.0.5', '172.31.0.5'],
      'flows that the task opens, also from published ports',
    );

    // The overlay stands for the tunnel of a VPN client.
    for (const route of ['default', '128.0.0.0/1']) {
      configure(task, `route replace ${route} via 10.0.1.77`);
      t.strictSame(seenAs('198.51.100.7'), ['client', 'substitute', 'substitute'], route);
      t.strictSame(
        ask(overlay, 'udp 203.0.113.9 10.0.1.5 80'),
        ['203.0.113.9'],
        'through the tunnel',
      );
    }
  });

const MANY_CLIENTS = `
from socket import *
import struct
IP_PKTINFO = 8
s = socket(AF_INET, SOCK_DGRAM)
s.settimeout(5)
s.bind(('', 0))
answered = 0
for first in range(0, 70000, 50):
    for i in range(first, first + 50):
        source = struct.pack('!III', 0, (198 << 24 | 18 << 16) + 1 + i, 0)
        s.sendmsg([b'x'], [(IPPROTO_IP, IP_PKTINFO, source)], 0, ('10.11.0.5', 80))
    answered += sum(s.recvfrom(99)[1] == ('10.11.0.5', 80) for _ in range(50))
print(answered)
`;

t.test('answers more than 65,536 clients', { skip }, async (t) => {
  const { task, ingress, publish } = await makeTask(t);
  await publish(PORTS);
  // Eviction from a full table may fail, and then costs a datagram.
  if (Number(inside(task.name, 'cat', '/proc/sys/net/netfilter/nf_conntrack_max')) < 70_000) {
    t.pass('the clients fit', { skip: 'needs a larger nf_conntrack_max' });
    return;
  }
  configure(ingress, 'route add local 198.18.0.0/15 dev lo');
  t.equal(inside(ingress.name, 'python3', '-c', MANY_CLIENTS), '70000\n');
});
