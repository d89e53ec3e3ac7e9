import { generateKeyPairSync } from 'node:crypto';
import t, { type Test } from 'tap';
import { inside } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { setSysctl } from '../../support/sysctl.ts';
import { ask, cannotMakeTask, configure, makeTask, serve } from '../../support/task-namespace.ts';

const SUBSTITUTE = /^(169\.254\.95\.\d+|fd53:686f:616c::\w+)$/;
const CLIENTS = ['198.51.100.7', '2001:db8::7'];
const cannotMakeTunnel = cannotMakeTask || skipUnless('wg-quick', 'wireguard-go');

type Bed = Awaited<ReturnType<typeof makeTask>>;

/** What the server sees of a client, over TCP, over UDP, and over UDP with fragments. */
function seenAs({ ingress }: Bed, client: string, port = 80): string[] {
  const to = `${client} ${client.includes(':') ? 'fd00:11::5' : '10.11.0.5'} ${port}`;
  return ask(ingress, `tcp ${to}`, `udp ${to}`, `udp ${to} 4000`).map((one) =>
    one === client ? 'client' : one.replace(SUBSTITUTE, 'substitute'),
  );
}

/** @returns A function that counts the packets from the task's ingress addresses that have arrived in the namespace. */
function countStrays({ name }: Bed['task']): () => number {
  const rules = 'ip saddr 10.11.0.5 ip daddr != 0.0.0.0 counter; ip6 saddr fd00:11::5 counter;';
  inside(
    name,
    'nft',
    `table inet strays { chain in { type filter hook prerouting priority 0; ${rules} }; }`,
  );
  return () =>
    [...inside(name, 'nft', 'list table inet strays').matchAll(/packets (\d+)/g)].reduce(
      (sum, [, packets]) => sum + Number(packets),
      0,
    );
}

function makeKeys() {
  const { d, x } = generateKeyPairSync('x25519').privateKey.export({ format: 'jwk' });
  const [secret, open] = [d, x].map((key = '') => Buffer.from(key, 'base64url').toString('base64'));
  return { secret, open };
}

/** Makes the task the client of a VPN for all destinations. The server is 10.77.0.1 and fd77::1, beyond the egress link. */
function startTunnel(t: Test, { task, egress }: Bed): void {
  const [client, server] = [makeKeys(), makeKeys()];
  const up = (netns: Bed['task'], config: string) => {
    // A private /run keeps the control sockets of the two ends apart.
    const script =
      'mount -t tmpfs none /run && echo "$0" >/run/wg0.conf && wg-quick up /run/wg0.conf';
    inside(netns.name, 'sh', '-c', script, config);
    // wireguard-go exits when its link is deleted.
    t.teardown(() => netns.ip('link', 'delete', 'wg0'));
  };
  up(
    egress,
    `[Interface]\nPrivateKey=${server.secret}\nAddress=10.77.0.1/24,fd77::1/64\nListenPort=51820
     [Peer]\nPublicKey=${client.open}\nAllowedIPs=10.77.0.2,fd77::2,10.11.0.5,fd00:11::5`,
  );
  up(
    task,
    `[Interface]\nPrivateKey=${client.secret}\nAddress=10.77.0.2/32,fd77::2/128
     [Peer]\nPublicKey=${server.open}\nEndpoint=203.0.113.9:51820\nAllowedIPs=0.0.0.0/0,::/0`,
  );
}

/** Forwards the task's ports from 90 on to port 80 of the targets, with masquerading. */
function forwardPorts({ task }: Bed, ...targets: readonly (readonly [v4: string, v6: string])[]) {
  const settings = ['ipv4.ip_forward', 'ipv6.conf.all.forwarding', 'ipv4.conf.all.route_localnet'];
  for (const name of settings) setSysctl(task.name, `net.${name}`, '1');
  const rules = targets.flatMap(([v4, v6], i) =>
    [`ip to ${v4}`, `ip6 to [${v6}]`].map(
      (to) => `meta l4proto { tcp, udp } th dport ${90 + i} dnat ${to}:80`,
    ),
  );
  inside(
    task.name,
    'nft',
    `table inet own {
      chain in { type nat hook prerouting priority -100; ${rules.join('; ')}; }
      chain out { type nat hook postrouting priority 100; ct status dnat masquerade; }
    }`,
  );
}

t.test('serves clients of a task with a full tunnel', { skip: cannotMakeTunnel }, async (t) => {
  const bed = await makeTask(t);
  const { task, egress, publish } = bed;
  // The tunnel's MTU, so that no datagram is lost to path MTU discovery.
  configure(task, 'link set eth0 mtu 1420');
  configure(bed.ingress, 'link set wire mtu 1420');
  await publish({ tcp: [80, 90], udp: [80, 90, 7000] });
  await serve(t, egress);
  const strays = countStrays(egress);
  startTunnel(t, bed);
  t.match(task.ip('rule'), /^9473:\s+not from all fwmark/m, 'its rules come before those of Shoal');
  for (const client of CLIENTS)
    t.strictSame(seenAs(bed, client), ['client', 'substitute', 'substitute'], client);
  t.strictSame(
    ask(task, 'tcp 0.0.0.0 10.77.0.1 80', 'udp 0.0.0.0#7000 10.77.0.1 80', 'tcp :: fd77::1 80'),
    ['10.77.0.2', '10.77.0.2', 'fd77::2'],
    'flows that the task opens use the tunnel, also from a published port',
  );
  forwardPorts(bed, ['10.77.0.1', 'fd77::1']);
  t.strictSame(
    CLIENTS.map((client) => seenAs(bed, client, 90)),
    ['10.77.0.2', 'fd77::2'].map((own) => [own, own, own]),
    'a port that is forwarded into the tunnel',
  );
  t.equal(strays(), 0, 'no reply enters the tunnel');
});

t.test('serves clients of a task with its own DNAT', { skip: cannotMakeTask }, async (t) => {
  const bed = await makeTask(t);
  const { task, overlay, egress, publish } = bed;
  // Twice, as after an agent restart.
  for (let i = 0; i < 2; i++) await publish({ tcp: [90, 91, 92], udp: [90, 91, 92] });
  configure(overlay, 'address add fd00:1::9/64 dev wire nodad');
  configure(egress, 'address add fd00:31::1/64 dev wire nodad');
  configure(task, 'address add fd00:31::5/64 dev eth2 nodad', 'route add ::/0 via fd00:31::1');
  await Promise.all([serve(t, overlay), serve(t, egress)]);
  const strays = countStrays(egress);
  forwardPorts(
    bed,
    ['10.0.1.77', 'fd00:1::9'],
    ['203.0.113.9', 'fd00:31::1'],
    ['127.0.0.1', 'fd00:1::5'],
  );
  for (const [port, what, seen] of [
    [90, 'to a peer on an overlay', ['10.0.1.5', 'fd00:1::5']],
    [91, 'to a host outside', ['172.31.0.5', 'fd00:31::5']],
  ] as const)
    t.strictSame(
      CLIENTS.map((client) => seenAs(bed, client, port)),
      seen.map((one) => [one, one, one]),
      what,
    );
  // Not UDP: a server on the wildcard address would not answer from the translated address.
  t.strictSame(
    ask(bed.ingress, 'tcp 198.51.100.7 10.11.0.5 92', 'tcp 2001:db8::7 fd00:11::5 92'),
    CLIENTS,
    'to another address of the task',
  );
  t.equal(strays(), 0, 'no reply leaves by the egress link');
});
