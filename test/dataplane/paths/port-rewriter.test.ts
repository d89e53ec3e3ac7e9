import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { release } from 'node:os';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { calls, encodeSocketAddress, int32 } from '../../../src/dataplane/io/index.ts';
import { inNetns, openUdpInNetns } from '../../../src/dataplane/io/netns.ts';
import { PortRewriter } from '../../../src/dataplane/paths/io/port-rewriter.ts';
import { skipWithoutBpf } from '../../support/bpf.ts';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const [IPPROTO_UDP, UDP_SEGMENT] = [17, 103];
const DATA_PORT = 4789;
const isOld = release().localeCompare('6.6', 'en', { numeric: true }) < 0;
const skip = skipWithoutBpf() || skipUnless('ethtool', 'nft') || (isOld && 'needs Linux 6.6');

t.test('the bytecode has the hash of its source', async (t) => {
  const at = (path: string) => new URL(`../../../${path}`, import.meta.url);
  const { sourceHash } = await import(at('scripts/bpf.mjs').href);
  const hash = sourceHash(fileURLToPath(at('src/dataplane/paths/bpf')));
  t.ok(readFileSync(at('src/dataplane/paths/wire/bytecode.ts'), 'utf8').includes(hash));
});

t.test('offers its socket only where the datagrams get the data port', { skip }, async (t) => {
  const [here, there] = [makeNetns(t), makeNetns(t)];
  const connect = () => {
    linkByVeth(here.name, 'eth0', there.name, 'eth0');
    for (const [netns, host, peer] of [
      [here, 1, 2],
      [there, 2, 1],
    ] as const) {
      netns.ip('link', 'set', 'eth0', 'address', `02:00:00:00:00:0${host}`, 'up');
      netns.ip('address', 'add', `192.0.2.${host}/24`, 'dev', 'eth0');
      netns.ip('address', 'add', `fd00::${host}/64`, 'dev', 'eth0', 'nodad');
      for (const address of [`192.0.2.${peer}`, `fd00::${peer}`])
        netns.ip('neighbor', 'add', address, 'lladdr', `02:00:00:00:00:0${peer}`, 'dev', 'eth0');
    }
  };
  connect();
  const rewriter = new PortRewriter(DATA_PORT);
  t.teardown(() => rewriter.close());
  const socketTo = (address: string, nowMs = 0) =>
    inNetns(here.path, () => rewriter.socketTo({ address, port: 9 }, nowMs));

  for (const address of ['192.0.2.2', 'fd00::2']) {
    const receiver = createSocket(address.includes(':') ? 'udp6' : 'udp4');
    receiver.bind({ fd: openUdpInNetns(there.path, address, 9), exclusive: true });
    t.teardown(() => receiver.close());
    const received: string[] = [];
    receiver.on('message', (bytes, { port }) => received.push(`${bytes} from ${port}`));
    // Without the offload the kernel computes the checksums, and the receiver checks them.
    for (const offload of ['on', 'off']) {
      inside(here.name, 'ethtool', '-K', 'eth0', 'tx', offload);
      inside(there.name, 'ethtool', '-K', 'eth0', 'rx', offload);
      const fd = socketTo(address);
      const to = encodeSocketAddress(address, 9);
      // Before Linux 6.11 a GSO batch needs the offload.
      const texts = offload === 'on' ? ['aaabbb', 'c'] : ['aaa', 'bbb', 'c'];
      for (const text of texts) {
        calls().setsockopt(fd, IPPROTO_UDP, UDP_SEGMENT, int32(text.length > 3 ? 3 : 0), 4);
        calls().sendto(fd, Buffer.from(text), text.length, 0, to, to.length);
      }
      while (received.length < 3) await once(receiver, 'message');
      t.same(
        received.splice(0),
        ['aaa', 'bbb', 'c'].map((text) => `${text} from ${DATA_PORT}`),
      );
    }
  }

  t.equal(socketTo('198.51.100.1'), undefined, 'without a route');
  for (const [chain, rule] of [
    ['filter hook output', 'udp sport != 4789 drop'],
    ['nat hook postrouting', 'meta l4proto udp masquerade to :1000'],
  ]) {
    inside(here.name, 'nft', `table ip t { chain c { type ${chain} priority 0; ${rule}; }; }`);
    t.equal(socketTo('192.0.2.2'), undefined, String(rule));
    inside(here.name, 'nft', 'delete table ip t');
  }
  here.ip('link', 'delete', 'eth0');
  connect();
  t.not(socketTo('192.0.2.2'), undefined, 'on a new link');
});
