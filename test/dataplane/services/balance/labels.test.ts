import t from 'tap';
import { Balancer } from '../../../../src/dataplane/services/balance/balancer.ts';
import {
  type BalanceRow,
  DEFAULT_BALANCE,
  decodeBalance,
  encodeBalance,
  sameBalance,
} from '../../../../src/dataplane/services/balance/config.ts';
import { balanceOfLabels } from '../../../../src/dataplane/services/balance/labels.ts';
import { listLabelMistakes } from '../../../../src/model/label-problems.ts';
import { readLabel } from '../../../../src/model/labels.ts';
import { fc } from '../../../support/properties.ts';

t.test('reads every label', async (t) => {
  const balance = balanceOfLabels({
    'shoal.balance': 'p2c',
    'shoal.balance.weights': '1=5, 2=3',
    'shoal.affinity': 'client-ip',
    'shoal.affinity.lifetime': '10m',
    'shoal.locality': 'prefer-local',
    'shoal.locality.overflow': '100',
    'shoal.slow-start': '30s',
    'shoal.outlier.failures': '7',
    'shoal.outlier.ejection': '20s',
    'shoal.outlier.ceiling': '30%',
    'shoal.outlier.slow': '10',
    'com.example.other': 'x',
  });
  t.strictSame(balance, {
    method: 'p2c',
    weights: new Map([
      [1, 5],
      [2, 3],
    ]),
    affinityMs: 600_000,
    preferLocal: true,
    overflowAt: 100,
    slowStartMs: 30_000,
    outlier: { failures: 7, ejectionMs: 20_000, ceiling: 0.3, slowFactor: 10 },
  });
});

t.test('defaults to Docker’s behaviour; `off` disables ejection', async (t) => {
  t.ok(sameBalance(balanceOfLabels({}), DEFAULT_BALANCE));
  t.equal(balanceOfLabels({ 'shoal.outlier': 'off' }).outlier.failures, 0);
});

t.test('reports invalid labels and uses their defaults', async (t) => {
  const labels = {
    'shoal.balance': 'best',
    'shoal.balance.weights': '1=0',
    'shoal.outlier.ceiling': '120',
    'shoal.outlier.slow': '1',
  };
  t.ok(sameBalance(balanceOfLabels(labels), DEFAULT_BALANCE));
  const problems = listLabelMistakes('service', labels);
  t.equal(problems.length, 4);
  t.match(problems[0]?.describe(), 'label shoal.balance=best is not valid: it must be rr, wrr');
});

t.test('reads the drain time', async (t) => {
  for (const [label, want] of [
    [undefined, 5000],
    ['0', 0],
    ['1m', 60_000],
    ['61s', 5000],
  ] as const)
    t.equal(readLabel('shoal.drain', label === undefined ? {} : { 'shoal.drain': label }), want);
});

t.test('accepts any text without throwing', async () => {
  const names = fc.constantFrom('shoal.balance', 'shoal.balance.weights', 'shoal.slow-start');
  await fc.assert(
    fc.property(fc.dictionary(names, fc.string()), (labels) => {
      const balance = balanceOfLabels(labels);
      return balance.slowStartMs >= 0 && [...balance.weights.values()].every((w) => w >= 1);
    }),
  );
});

t.test('does not compare response times by default if each task has its own clients', async (t) => {
  for (const [labels, factor] of [
    [{}, 5],
    [{ 'shoal.balance': 'p2c' }, 5],
    [{ 'shoal.balance': 'sh' }, 0],
    [{ 'shoal.affinity': 'client-ip' }, 0],
    [{ 'shoal.affinity': 'client-ip', 'shoal.outlier.slow': '3' }, 3],
    [{ 'shoal.outlier.slow': 'off' }, 0],
    [{ 'shoal.outlier': 'off', 'shoal.outlier.slow': '3' }, 0],
  ] as const)
    t.equal(balanceOfLabels(labels).outlier.slowFactor, factor, JSON.stringify(labels));
});

t.test(
  'a changed label takes the choice of backends from the eBPF programs, and returns it',
  async (t) => {
    const balancer = new Balancer(balanceOfLabels({}), 1, 1);
    for (const [labels, isRoundRobin, isPredictable] of [
      [{ 'shoal.balance': 'p2c' }, false, false],
      [{ 'shoal.balance': 'wrr' }, false, true],
      [{ 'shoal.affinity': 'client-ip' }, false, false],
      [{ 'shoal.locality': 'prefer-local' }, true, true],
      [{ 'shoal.locality': 'prefer-local', 'shoal.locality.overflow': '5' }, false, false],
      [{}, true, true],
    ] as const) {
      balancer.configure(balanceOfLabels(labels));
      const found = [balancer.isRoundRobin(0), balancer.isPredictable(0)];
      t.strictSame(found, [isRoundRobin, isPredictable], JSON.stringify(labels));
    }
  },
);

t.test('a configuration survives its row', async (t) => {
  const config = balanceOfLabels({ 'shoal.balance': 'p2c', 'shoal.outlier.failures': '7' });
  const row: BalanceRow = JSON.parse(JSON.stringify(encodeBalance(config)));
  t.strictSame(decodeBalance(row), config);
});
