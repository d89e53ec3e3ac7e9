import t from 'tap';
import type { BackendState } from '../../../../src/dataplane/services/balance/backend-set.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { VipBalancers } from '../../../../src/dataplane/services/balance/vip-balancers.ts';

const task = (n: number, state: BackendState = 'starting') => ({
  key: `t${n}`,
  state,
  weight: 1,
  isLocal: true,
  words4: [0, 0, 0xffff, 0xc000_0200 + n],
  words6: [0xfd00_0000, 0, 0, n],
});

t.test('a starting backend serves the members of its cluster, while none is ready', async (t) => {
  const vips = new VipBalancers(1, () => undefined);
  const idOf = (n: number, vni = 1) => ({ vni, serviceId: `s${n}` });
  const add = (n: number, memberKey = 'db', vni = 1) =>
    vips.set(
      { ...idOf(n, vni), balance: { ...DEFAULT_BALANCE, memberKey }, backends: [task(n)] },
      0,
    );
  const change = (n: number, removed: string[], ...set: ReturnType<typeof task>[]) =>
    vips.change({ ...idOf(n), removed, set }, 0);
  const { balancer } = add(1);
  const reach = (n: number, words = task(n).words4, tried: number[] = []) =>
    balancer.keyOf(balancer.choose(Int32Array.from(words), 0, 0, tried));

  t.equal(reach(1), undefined, 'one service is no cluster');
  add(2);
  add(3, 'web');
  add(4, 'db', 2);
  t.strictSame(
    [1, 2, 3, 4].map((n) => reach(n)),
    ['t1', 't1', undefined, undefined],
  );
  t.equal(reach(2, task(2).words6), 't1');
  t.equal(reach(2, task(2).words4, [balancer.findTicket('t1')]), undefined, 'it is tried once');
  change(2, ['t2'], task(5, 'ready'));
  t.strictSame([reach(2), reach(5)], [undefined, 't1'], 'membership follows the tasks');
  change(1, [], task(6, 'ready'));
  t.equal(reach(5), 't6');
  t.equal(reach(5, task(5).words4, [balancer.findTicket('t6')]), undefined);
  change(1, ['t6'], task(1, 'draining'));
  t.equal(reach(5), undefined);
  change(1, [], task(1));
  for (let n = 10; n < 73; n++) add(n);
  t.equal(reach(5), undefined, '65 services are too many');
  vips.delete(idOf(10));
  t.equal(reach(5), 't1');
  add(2, 'other');
  t.equal(reach(2), undefined, 'a service can leave');
});
