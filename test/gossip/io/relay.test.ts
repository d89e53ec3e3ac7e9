import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { encodeFrame } from '../../../src/base/frames.ts';
import { Prng } from '../../../src/base/prng.ts';
import { until } from '../../support/until.ts';
import { openPlane, Planes, text, valueAt } from './planes.ts';

const { signal } = new AbortController();
const planes = new Planes();
const datagrams: (string | undefined)[] = [];
t.teardown(() => planes.close());
await planes.add('hub', 'a');
planes.byId.set(
  'b',
  await openPlane('b', 0, { onDatagram: (bytes) => datagrams.push(text(bytes)) }),
);
const [hub, a, b] = [planes.get('hub'), planes.get('a'), planes.get('b')];

// A member that dials `a` or `b` reaches itself, as happens with equal addresses behind different NATs.
for (const plane of [hub, a, b]) {
  const common = { address: '127.0.0.1', state: 'alive' } as const;
  const relay = { ...common, id: 'hub', port: hub.port };
  plane.setAdmitted(new Map([...planes.byId].map(([id, { peerId }]) => [id, peerId])));
  plane.setHubs([relay]);
  plane.setMembers([
    relay,
    ...['a', 'b'].map((id) => ({ ...common, id, port: plane.port, isIndirect: true })),
  ]);
}

t.test('records pass a relay that does not subscribe to them', async (t) => {
  b.records.subscribe('net');
  a.records.publish('net', 'key', Buffer.from('one'));
  await t.resolves(until(() => valueAt(b, 'net', 'a', 'key') === 'one'));
  t.strictSame(hub.records.entries('net'), []);
  t.ok(hub.stats().counters['circuits_relayed']);
});

t.test(
  'a relayed tunnel has the identity of its origin, and carries more than a window',
  async (t) => {
    const origins: string[] = [];
    b.tunnels.onTunnel((tunnel, from) => {
      origins.push(from);
      tunnel.pipe(tunnel);
    });
    const sent = randomBytes(5 << 20);
    const tunnel = await a.tunnels.open('b', signal);
    t.ok(sent.equals(await buffer(tunnel.end(sent))));
    t.strictSame(origins, ['a']);
  },
);

t.test('datagrams pass the relay, also after malformed ones', async (t) => {
  const prng = new Prng(1);
  const tunnel = await a.datagrams.tunnels.open('hub', signal);
  for (let i = 0; i < 500; i++)
    tunnel.write(
      encodeFrame(Uint8Array.from({ length: prng.nextBelow(12) }, () => prng.nextBelow(12))),
    );
  tunnel.write(encodeFrame(new Uint8Array(3_000)));
  await once(tunnel.resume(), 'error');
  a.datagrams.send('unknown', Buffer.from('lost'));
  a.datagrams.send('b', Buffer.from('ping'));
  await until(() => datagrams.length > 0);
  t.strictSame(datagrams, ['ping']);
});

t.test('circuits are restored after the relay lost its connections', async (t) => {
  hub.reconnect();
  a.records.publish('net', 'key', Buffer.from('two'));
  await t.resolves(until(() => valueAt(b, 'net', 'a', 'key') === 'two'));
});

t.test('a relay does not serve a removed member', async (t) => {
  hub.setAdmitted(new Map([['a', a.peerId]]));
  await t.resolves(until(() => a.stats().connections === 1));
  await t.rejects(a.tunnels.open('b', signal), { code: 'SWARM_UNREACHABLE' });
});
