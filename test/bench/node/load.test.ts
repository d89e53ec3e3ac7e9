import { existsSync } from 'node:fs';
import t from 'tap';
import { nativePart } from '../../../src/base/io/package-root.ts';
import { Netns } from '../../e2e/support/netns.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const program = nativePart('shoal-load');
const skip =
  skipUnless('lab', 'ping', 'python3') || (!existsSync(program) && 'needs the load generator');
const KEY = '0123456789abcdef';

/** Sends random messages, half of them with the key. Prints how many replies lack it. */
const FUZZ = `
import random, socket, sys
random.seed(1)
target, key = (sys.argv[1], 7947), bytes.fromhex('${KEY}')
def message():
    whole = random.choice([key, random.randbytes(8)]) + random.randbytes(16) + bytes([random.randrange(6)]) + random.randbytes(200)
    return whole[:random.choice([64, random.randrange(200)])]
udp = socket.socket(socket.AF_INET6 if ':' in target[0] else socket.AF_INET, socket.SOCK_DGRAM)
foreign = 0
for i in range(300):
    with socket.create_connection(target) as tcp: tcp.send(message())
    last = (key + bytes(16) + b'\\1').ljust(64)
    for datagram in message(), message(), last: udp.sendto(datagram, target)
    while (reply := udp.recv(999)) != last: foreign += reply[:8] != key or len(reply) != 64
print(foreign)`;

for (const address of ['127.0.0.1', '::1'])
  t.test(`the load generator on ${address}`, { skip }, async (t) => {
    const netns = await Netns.make(t);
    await netns.must(['ip', 'link', 'set', 'lo', 'up']);
    const server = netns.start(t, [program, 'serve', 'same', KEY, address, '7947']);
    await until('it listens', 30_000, () => server.output().includes('listening'));
    const argv = (kind: string, key = KEY) => [
      program,
      kind,
      'same',
      key,
      address,
      '7947',
      '0',
      '50',
      '1',
      '50000000',
      '',
    ];
    const trial = async (kind: string) => JSON.parse(await netns.must(argv(kind)));
    t.equal(await netns.must(['python3', '-c', FUZZ, address]), '0\n');
    t.match(await netns.run(argv('requests', '1')), { code: 1, stderr: 'no reply over TCP' });
    for (const kind of ['stream', 'flood', 'requests', 'connections'])
      t.ok((await trial(kind)).value > 0, kind);
    const { sending } = await trial('stream');
    if (existsSync('/proc/self/schedstat'))
      t.ok(
        sending.totalUs >= sending.measuredUs && sending.measuredUs >= 50_000,
        'a stream reports the times of its own thread',
      );
    t.equal((await trial('ping')).latenciesMs.length, 10);
    t.match(await trial('host'), { name: 'lo', mtuBytes: 65_536, features: Array });
    const lines = (await netns.must([...argv('loaded'), '5'])).trim().split('\n');
    const last = JSON.parse(lines.at(-1)!);
    t.ok(last.atMs >= 50 && last.tcp.segments > 0, 'loaded reports until its time is up');
    t.equal(
      `${last.tcp.congestionControl}\n`,
      await netns.must(['cat', '/proc/sys/net/ipv4/tcp_congestion_control']),
    );
    for (const mtu of [1280, 1481, 1482, 1483, 9000]) {
      await netns.must(['ip', 'link', 'set', 'lo', 'mtu', String(mtu)]);
      t.equal((await trial('mtu')).value, mtu);
    }
  });
