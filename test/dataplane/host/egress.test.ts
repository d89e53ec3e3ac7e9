import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { findProgram, skipUnless } from '../../support/prerequisites.ts';

const AGENT = fileURLToPath(new URL('./host-agent.ts', import.meta.url));

/** The programs that a host has, and the files that provide them. */
const iptablesOf = (variant: string) =>
  ['iptables', 'ip6tables'].flatMap((name) =>
    ['', '-restore'].map((suffix) => [name + suffix, `${name}-${variant}${suffix}`] as const),
  );
const HOSTS = {
  nftables: [['nft', 'nft']],
  'nftables and iptables-nft': [['nft', 'nft'], ...iptablesOf('nft')],
} as const;

/**
 * Sends each datagram of a JSON list from the task, and prints the source of those that arrive. The sockets are opened
 * inside the namespaces. A datagram to an open port follows each, on the same path, so nothing waits for a timeout.
 */
const EXCHANGE = `
import ctypes, json, os, socket, sys
def udp(netns, address, port):
    assert ctypes.CDLL(None).setns(os.open(netns, os.O_RDONLY), 0) == 0
    s = socket.socket(socket.AF_INET6 if ':' in address else socket.AF_INET, socket.SOCK_DGRAM)
    s.settimeout(10)
    s.bind((address, port))
    return s
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
for own, source, sport, netns, target, dport in json.loads(sys.argv[2]):
    with udp(netns, target, dport) as got, udp(netns, target, 9) as marker:
        with udp(sys.argv[1], source, sport) as s, udp(sys.argv[1], own, 0) as after:
            s.sendto(b'x', (target, dport))
            after.sendto(b'x', (target, 9))
            marker.recv(9)
        got.setblocking(False)
        try: print(*got.recvfrom(9)[1][:2])
        except BlockingIOError: print('dropped')
`;

/** Sends a FIN and a RST of a forgotten connection, and then a SYN. Prints the first source that the peer sees. */
const LATE_SEGMENTS = `
import ctypes, os, socket, struct, sys
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
raw = lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
sender, client = raw(), socket.socket()
assert ctypes.CDLL(None).setns(os.open(sys.argv[1], os.O_RDONLY), 0) == 0
peer = raw()
peer.settimeout(10)
for flags in (0x11, 0x04):
    sender.sendto(struct.pack('!HHIIBBHI', 5000, 80, 1, 1, 0x50, flags, 99, 0), ('192.0.2.2', 0))
client.settimeout(10)
client.connect_ex(('192.0.2.2', 80))
print(peer.recvfrom(99)[1][0])
`;

for (const [name, programs] of Object.entries(HOSTS)) {
  const skip = skipUnless('root', 'python3', 'nft', ...programs.map(([, file]) => file));

  t.test(`a task cannot speak as a node: ${name}`, { skip }, async (t) => {
    const bin = makeTempDir('shoal-bin-');
    t.teardown(() => rmSync(bin, { recursive: true }));
    for (const [program, file] of [...programs, ['ip', 'ip']])
      symlinkSync(findProgram(file)!, join(bin, program));
    const [host, peer, task] = [makeNetns(t), makeNetns(t), makeNetns(t)];
    const agent = (...args: string[]) =>
      t.equal(
        inside(host.name, 'env', `PATH=${bin}`, process.execPath, AGENT, bin, ...args),
        '',
        'nothing is logged',
      );
    const shell = ({ name }: typeof host, script: string) => inside(name, 'sh', '-ec', script);
    const rules = () => shell(host, 'nft -s list ruleset').replaceAll(/^#.*|\[\d+:\d+\]/gm, '');

    linkByVeth(host.name, 'eth0', peer.name, 'eth0');
    linkByVeth(host.name, 'overlay0', task.name, 'eth0');
    const permissive = 'for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$file; done';
    shell(
      host,
      `${permissive}; echo 0 >/proc/sys/net/ipv4/ip_forward
      ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up
      ip address add 10.9.0.1/24 dev overlay0; ip address add fd09::1/64 dev overlay0 nodad; ip link set overlay0 up`,
    );
    shell(peer, `${permissive}; ip address add 192.0.2.2/24 dev eth0; ip link set eth0 up`);
    // 192.0.2.3 and 2001:db8::3 stand for the addresses of a third node.
    shell(
      task,
      `ip address add 10.9.0.2/24 dev eth0; ip address add fd09::2/64 dev eth0 nodad; ip link set eth0 up
      ip link set lo up; ip address add 192.0.2.3/32 dev lo; ip address add 2001:db8::3/128 dev lo nodad`,
    );
    const holder = spawn('ip', ['netns', 'exec', task.name, 'sh', '-c', 'echo; exec cat']);
    t.teardown(() => holder.kill('SIGKILL'));
    await once(holder.stdout, 'data');
    agent('start', String(holder.pid));

    const OUT = '172.31.0.2';
    const toPeer = (sport: number, dport: number, source = OUT) =>
      [OUT, source, sport, peer.path, '192.0.2.2', dport] as const;
    const toHost = (own: string, source: string, target: string, dport: number) =>
      [own, source, 5000, host.path, target, dport] as const;
    const cases = [
      ["another node's data port", toPeer(5000, 4789), /^dropped$/],
      ["its own node's data port", toHost(OUT, OUT, '192.0.2.1', 4789), /^dropped$/],
      ['a forged source, to another node', toPeer(5000, 53, '192.0.2.3'), /^dropped$/],
      ['a forged source, to its node', toHost(OUT, '192.0.2.3', '192.0.2.1', 53), /^dropped$/],
      ['through an overlay', toHost('10.9.0.2', '192.0.2.3', '10.9.0.1', 4789), /^dropped$/],
      ['the same by IPv6', toHost('fd09::2', '2001:db8::3', 'fd09::1', 4789), /^dropped$/],
      ['other ports there', toHost('10.9.0.2', '10.9.0.2', '10.9.0.1', 53), /^10\.9\.0\.2 5000$/],
      ['from the data port', toPeer(4789, 53), /^192\.0\.2\.1 (?!4789$|7946$)\d+$/],
      ['from the gossip port', toPeer(7946, 7946), /^192\.0\.2\.1 (?!4789$|7946$)\d+$/],
      ['from a published port', toPeer(5060, 5060), /^192\.0\.2\.1 (?!5060$)\d+$/],
      ['from a privileged one', toPeer(53, 53), /^192\.0\.2\.1 (?!53$)\d+$/],
      ...[123, 1024, 4788, 4790, 7945, 7947, 65_535].map(
        (port) =>
          [`source port ${port} stays`, toPeer(port, 53), RegExp(`^192.0.2.1 ${port}$`)] as const,
      ),
    ] as const;
    const check = (when: string) => {
      const sent = JSON.stringify(cases.map(([, datagram]) => datagram));
      const lines = inside(task.name, 'python3', '-c', EXCHANGE, task.path, sent).split('\n');
      for (const [i, [what, , expected]] of cases.entries())
        t.match(lines[i], expected, `${when}: ${what}`);
    };
    check('new');

    const before = rules();
    t.equal(shell(host, 'cat /proc/sys/net/ipv4/ip_forward'), '0\n', 'the host is no router');
    agent('start');
    const tablesOf = (text: string) =>
      text
        .split(/^(?=table )/m)
        .map((one) => one.trim())
        .sort();
    t.strictSame(tablesOf(rules()), tablesOf(before), 'the next agent keeps the rules');

    // The firewall is reloaded while no agent runs.
    shell(host, 'nft flush ruleset');
    agent('start');
    check('adopted');
    t.equal(
      inside(task.name, 'python3', '-c', LATE_SEGMENTS, peer.path),
      '192.0.2.1\n',
      'no private source leaves',
    );

    agent('leave');
    t.notMatch(rules(), /shoal/i, 'no rule stays');
  });
}
