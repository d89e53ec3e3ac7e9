import t from 'tap';
import { Balancer } from '../../../../src/dataplane/services/balance/balancer.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';

t.test("a fault's end readmits only the backends that were ejected during it", async (t) => {
  const keys = [...'abcdefgh'];
  const balancer = new Balancer(DEFAULT_BALANCE, 1, 2);
  balancer.replace(
    keys.map((key) => ({ key, state: 'ready', weight: 1, isLocal: false, isFailing: key === 'c' })),
    0,
  );
  const fail = (key: string, nowMs: number) => {
    for (let i = 0; i < DEFAULT_BALANCE.outlier.failures; i++)
      balancer.failed(balancer.findTicket(key), nowMs);
  };
  const ejected = () => keys.filter((key) => balancer.isEjected(key)).join('');
  fail('a', 1000);
  for (const nowMs of [100_000, 200_000]) for (const key of 'ab') fail(key, nowMs);
  t.equal(ejected(), 'abc');
  balancer.forgetFault(2000);
  t.equal(ejected(), 'ac', 'an earlier ejection and a failing health check stay');
  t.equal(balancer.counts.ejected, 2);
  fail('b', 201_000);
  t.equal(ejected(), 'abc', 'a backend that still fails is ejected again');
});
