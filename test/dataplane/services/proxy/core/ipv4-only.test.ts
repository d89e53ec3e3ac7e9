import t from 'tap';
import { Ipv4Only } from '../../../../../src/dataplane/services/proxy/core/ipv4-only.ts';
import { fc } from '../../../../support/properties.ts';

t.test('lets one flow retry IPv6 after a while', async (t) => {
  const only = new Ipv4Only();
  t.ok(only.shouldTry('a', 0));
  only.refused('a', 0);
  t.notOk(only.shouldTry('a', 0));
  t.notOk(only.shouldTry('a', 9_999));
  t.ok(only.shouldTry('b', 9_999), 'other backends are not affected');
  t.ok(only.shouldTry('a', 10_000), 'one flow retries');
  t.notOk(only.shouldTry('a', 10_000), 'others continue with IPv4');
  t.ok(only.shouldTry('a', 11_000), 'another flow retries if the first got no result');
  only.refused('a', 11_000);
  t.notOk(only.shouldTry('a', 20_999));
  only.accepted('a');
  t.ok(only.shouldTry('a', 20_999));
  t.ok(only.shouldTry('a', 20_999), 'all flows use IPv6');
});

t.test('remembers the latest backends, for at most ten seconds', async () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd', 'e');
  const kind = fc.constantFrom('try', 'refused', 'taken');
  const step = fc.record({ key, kind, ms: fc.nat(4000) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const only = new Ipv4Only(3);
      let refused: (readonly [key: string, atMs: number])[] = [];
      let nowMs = 0;
      for (const { key, kind, ms } of steps) {
        nowMs += ms;
        const held = refused.find(([name]) => name === key);
        if (kind === 'try') {
          const tries = only.shouldTry(key, nowMs);
          if (held === undefined ? !tries : nowMs - held[1] < 10_000 && tries) return false;
          continue;
        }
        if (kind === 'refused') only.refused(key, nowMs);
        else only.accepted(key);
        refused = refused.filter(([name]) => name !== key);
        if (kind === 'refused') refused = [...refused, [key, nowMs] as const].slice(-3);
      }
      return true;
    }),
  );
});
