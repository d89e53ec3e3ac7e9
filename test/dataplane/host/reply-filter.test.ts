import t from 'tap';
import { replyFilter } from '../../../src/dataplane/host/core/reply-filter.ts';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import {
  ask,
  askAsUser,
  askBriefly,
  configure,
  serve,
  cannotMakeTask as skip,
} from '../../support/task-namespace.ts';

/** Prints whether a datagram from the task to an address of the host arrives at a socket that is bound to it. */
const BOUND = `
from socket import *
import subprocess, sys
task, address, is_transparent = sys.argv[1:]
family = AF_INET6 if ':' in address else AF_INET
s = socket(family, SOCK_DGRAM)
s.setsockopt(SOL_IP, IP_TRANSPARENT, int(is_transparent))
s.bind((address, 7000))
send = f'import socket; socket.socket({int(family)}, socket.SOCK_DGRAM).sendto(bytes(4000), ("{address}", 7000))'
subprocess.run(['ip', 'netns', 'exec', task, 'python3', '-c', send], check=True)
s.settimeout(3 if is_transparent == '1' else 0.1)
try: print(len(s.recv(65535)))
except OSError: print('-')
`;

for (const [host, task, other, bits] of [
  ['10.11.0.2', '10.11.0.5', '192.0.2.1', 16],
  ['fd00:11::2', 'fd00:11::5', '2001:db8::1', 64],
] as const)
  t.test(`a host at ${host} accepts only replies from tasks`, { skip }, async (t) => {
    const [ofHost, ofTask] = [makeNetns(t), makeNetns(t)];
    linkByVeth(ofHost.name, 'ingress0', ofTask.name, 'eth0');
    configure(ofHost, 'link set lo up', 'link set ingress0 up');
    configure(ofTask, 'link set lo up', 'link set eth0 up');
    for (const cidr of [`${host}/${bits}`, other])
      configure(ofHost, `address add ${cidr} dev ingress0 nodad`);
    configure(
      ofTask,
      `address add ${task}/${bits} dev eth0 nodad`,
      `route add ${other} via ${host}`,
    );
    await Promise.all([serve(t, ofHost), serve(t, ofTask)]);
    const toHost = [`tcp ${task} ${host} 80`, `udp ${task} ${host} 80`, `tcp ${task} ${other} 80`];
    t.strictSame(ask(ofTask, ...toHost), [task, task, task], 'without the filter');

    const { family, name, body } = replyFilter('ingress0', `${host}/${bits}`);
    inside(ofHost.name, 'nft', `table ${family} ${name} {${body}\n}`);
    t.strictSame(askBriefly(ofTask, ...toHost), ['-', '-', '-']);
    const toTask = `${host} ${task} 80`;
    t.strictSame(
      ask(ofHost, `tcp ${toTask}`, `udp ${toTask}`, `udp ${toTask} 4000`, `udp ${toTask} second`),
      [host, host, host, host],
      'replies arrive, also in fragments and from a second port',
    );
    t.strictSame(
      askAsUser(ofHost, `tcp ${toTask}`, `udp ${toTask}`),
      ['-', '-'],
      'but only for root',
    );
    t.strictSame(
      ['1', '0'].map((isTransparent) =>
        inside(ofHost.name, 'python3', '-c', BOUND, ofTask.name, other, isTransparent).trim(),
      ),
      ['4000', '-'],
      'at another address only a transparent socket receives',
    );
  });
