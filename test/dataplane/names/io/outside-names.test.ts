import { setImmediate } from 'node:timers/promises';
import dnsPacket from 'dns-packet';
import t from 'tap';
import { OutsideNames } from '../../../../src/dataplane/names/io/outside-names.ts';

function open(...records: string[]) {
  const world = { records, isDown: false, nowMs: 0, queries: 0 };
  const names = new OutsideNames({
    nowMs: () => world.nowMs,
    searchDomains: () => ['lan.', '.'],
    async ask(query) {
      world.queries += 1;
      const { name = '', type } = dnsPacket.decode(query).questions?.[0] ?? {};
      const answers = world.records.includes(`${name} ${type}`)
        ? [{ name, type: 'CNAME' as const, data: 'x.test' }]
        : [];
      return world.isDown ? undefined : dnsPacket.encode({ type: 'response', answers });
    },
  });
  return { world, names };
}

t.test('finds names of either family, also in search domains', async (t) => {
  const { names } = open('git.example.test A', 'node1.lan AAAA');
  t.equal(await names.exists('git.example.test'), true);
  t.equal(await names.exists('node1'), true);
  t.equal(await names.exists('etcd1'), false);
});

t.test('refreshes in the background, and keeps its verdict during an outage', async (t) => {
  const { world, names } = open('node1.lan A');
  const later = async () => {
    world.nowMs += 10_000;
    const before = await names.exists('node1');
    await setImmediate();
    return [before, await names.exists('node1')];
  };
  t.strictSame([await later(), world.queries], [[true, true], 4]);
  world.isDown = true;
  t.strictSame(await later(), [true, true]);
  t.equal(await names.exists('etcd1'), false);
  Object.assign(world, { isDown: false, records: [] });
  t.strictSame(await later(), [true, false]);
});

t.test('limits concurrent checks', async (t) => {
  const { world, names } = open('n39 A');
  const all = Array.from({ length: 40 }, (_, n) => names.exists(`n${n}`));
  t.equal(world.queries, 16 * 4);
  t.equal((await Promise.all(all)).indexOf(true), 39);
});
