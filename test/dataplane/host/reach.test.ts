import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import t from 'tap';
import { findReachRule } from '../../../src/features/policy/index.ts';
import { REACH_RULES } from '../../../src/model/policy-rules.ts';
import { inside } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { makeSite, reaches, shell } from './site.ts';

const skip = skipUnless('root', 'nft', 'python3');

/** Echoes TCP and UDP on the ports 80 and 81. */
const SERVER = `
import socket, threading
def start(work, s): threading.Thread(target=work, args=[s], daemon=True).start()
def echo(c):
    try:
        while data := c.recv(9): c.send(data)
    except OSError: pass
def streams(s):
    while True: start(echo, s.accept()[0])
def datagrams(s):
    while True: s.sendto(*s.recvfrom(9))
for port in 80, 81:
    start(streams, socket.create_server(('::', port), family=socket.AF_INET6, dualstack_ipv6=True))
    s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    s.bind(('::', port))
    start(datagrams, s)
print(flush=True)
input()`;

/** Answers each line `ADDRESS PROTOCOL PORT [SOURCE]` after one echo; the line `again` uses the last socket. */
const CLIENT = `
import socket, sys
for line in sys.stdin:
    address, *rest = line.split()
    try:
        if rest:
            kind = socket.SOCK_STREAM if rest[0] == 'tcp' else socket.SOCK_DGRAM
            s = socket.socket(socket.AF_INET6 if ':' in address else socket.AF_INET, kind)
            s.settimeout(0.5 if rest[2:] else 10)
            if rest[2:]: s.bind((rest[2], 0))
            s.connect((address, int(rest[1])))
        s.send(b'x')
        s.recv(9)
        print('open', flush=True)
    except TimeoutError: print('silent', flush=True)
    except OSError: print('refused', flush=True)`;

const asUser = (program: string) =>
  program.replace(/^import .*/m, '$&, encodings.idna, os\nos.setuid(65534)');

t.test('a restricted task reaches what its rules name', { skip }, async (t) => {
  const { host, client, server, task, startAgent, leave } = await makeSite(t);
  const python = ({ name }: typeof host, program: string) => {
    const child = spawn('ip', ['netns', 'exec', name, 'python3', '-c', program]);
    t.teardown(() => child.kill('SIGKILL'));
    return child;
  };
  const clientIn = (netns: typeof host, program = CLIENT) => {
    const child = python(netns, program);
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return async (line: string) => child.stdin.write(`${line}\n`) && (await lines.next()).value;
  };
  for (const netns of [host, client, server]) {
    shell(netns, 'sysctl -qw net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratelimit=0');
    // Linux before 6.17 forwards IPv6 for all links or none.
    shell(netns, 'sysctl -qw net.ipv6.conf.all.forwarding=1');
  }
  shell(host, 'sysctl -qw net.ipv4.ip_unprivileged_port_start=0');
  await Promise.all(
    [host, client, server, task].map((one) =>
      once(python(one, one === host ? asUser(SERVER) : SERVER).stdout, 'data'),
    ),
  );
  const agent = await startAgent({ SUBNET: '172.31.0.0/21' });
  const probe = clientIn(task);
  const restrict = async (text: string, mode = 'enforce') =>
    t.strictSame((await agent.ask(`reach ${mode} ${text}`)).problems, []);
  const hosts = ['172.31.0.1', 'fd53:686f:616c:1::1'];
  const addresses = [...hosts, '192.0.2.2', '10.1.0.2', '2001:db8:1::2', '2001:db8:2::2'];

  for (const text of [
    'none',
    'internet:80,host:81/udp',
    '10.1.0.0/24:81-90,[2001:db8:2::/48]:udp,any:icmp',
    '192.0.2.2,host:tcp,2001:db8:1::2',
    'any:80/udp,internet:icmp',
  ]) {
    await restrict(text);
    const rules = REACH_RULES.parse(text) ?? [];
    const wrong: string[] = [];
    for (const address of addresses) {
      const allows = (protocol: 'tcp' | 'udp' | 'icmp', port: number) =>
        findReachRule(rules, hosts.includes(address) ? 'host' : address, { protocol, port }) !==
        undefined;
      for (const protocol of ['tcp', 'udp'] as const)
        for (const port of [80, 81]) {
          const result = await probe(`${address} ${protocol} ${port}`);
          if (result !== (allows(protocol, port) ? 'open' : 'refused'))
            wrong.push(`${address} ${port}/${protocol} is ${result}`);
        }
      if (reaches(task, address, 10) !== allows('icmp', 0)) wrong.push(`${address} icmp`);
    }
    t.strictSame(wrong, [], text);
  }

  await restrict('10.1.0.2:80');
  t.equal(await probe('10.1.0.2 tcp 80'), 'open');
  await restrict('10.1.0.2:80-81');
  t.equal(await probe('again'), 'open', 'a connection outlasts a change that allows it');
  await restrict('10.1.0.2:81');
  t.equal(await probe('again'), 'refused', 'and ends with its permission');
  t.equal(await clientIn(host)('172.31.0.2 tcp 80'), 'open', 'the host still reaches the task');
  shell(host, 'ip address add fe80::1/64 dev shoal-out nodad');
  const scoped = CLIENT.replace(
    '(address, int(rest[1]))',
    'socket.getaddrinfo(address, rest[1])[0][4]',
  );
  const [root, user] = [
    clientIn(host, scoped),
    clientIn(host, asUser(scoped.replace('else 10', 'else 0.3'))),
  ];
  for (const address of ['172.31.0.2', 'fd53:686f:616c:1::2'])
    for (const protocol of ['tcp', 'udp']) {
      t.equal(await root(`${address} ${protocol} 80`), 'open', `root reaches ${address}`);
      t.not(await user(`${address} ${protocol} 80`), 'open', 'other users do not');
    }
  t.equal(
    await user('fe80::2%shoal-out udp 80'),
    'refused',
    'nor may they send to a link-local address',
  );
  t.equal(
    await clientIn(host, asUser(CLIENT))('10.1.0.2 tcp 80'),
    'open',
    'they reach other hosts',
  );

  shell(task, 'ip address add 172.31.0.77/21 dev eth0');
  t.equal(await probe('10.1.0.2 udp 80 172.31.0.77'), 'silent', 'another address does not help');

  await restrict('none', 'audit');
  t.equal(await probe('10.1.0.2 tcp 80'), 'open', 'audit denies nothing');
  t.match(shell(host, 'nft list table inet shoal_reach'), /10\.1\.0\.2 \. tcp \. 80/);

  await restrict('internet:80,host,10.0.0.0/8:icmp');
  shell(host, 'nft list ruleset | unshare --net nft -f -');
  shell(host, 'nft flush ruleset');
  await agent.ask('list');
  await agent.kill();
  t.equal(await probe('192.0.2.2 tcp 80'), 'open');
  t.equal(await probe('192.0.2.2 tcp 81'), 'refused', 'after a flush, and without the process');
  leave();
  t.notMatch(inside(host.name, 'nft', 'list', 'tables'), /shoal/);
});
