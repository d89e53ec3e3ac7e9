import t from 'tap';
import {
  BACKENDS_MAX,
  NO_BACKEND,
} from '../../../../src/dataplane/services/balance/backend-set.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { BALANCE_METHODS } from '../../../../src/model/labels.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { fc } from '../../../support/properties.ts';
import { balancerOf, client, entries, entry, pick, shares } from './support.ts';

const times = <Result>(count: number, what: (i: number) => Result) =>
  Array.from({ length: count }, (_, i) => what(i));

t.test('round robin reaches every backend once per round', async (t) => {
  for (const count of [1, 2, 3, 5, 8]) {
    const balancer = balancerOf({}, entries(count));
    const picked = times(count * 3, () => pick(balancer));
    for (let at = 0; at + count <= picked.length; at++)
      t.equal(new Set(picked.slice(at, at + count)).size, count, `${count} from ${at}`);
  }
});

t.test('each node has its own round robin order', async (t) => {
  const orders = times(8, (seed) =>
    times(5, () => pick(balancers[seed] as (typeof balancers)[number])).join(),
  );
  t.ok(new Set(orders).size > 4, 'most orders differ');
});
const balancers = times(8, (seed) => balancerOf({}, entries(5), seed));

t.test('round robin continues at its position when backends are added or removed', async (t) => {
  const balancer = balancerOf({}, entries(5));
  const first = [pick(balancer), pick(balancer)];
  const rest = entries(5).filter(({ key }) => !first.includes(key));
  // A backend that has had its turn is removed; those that have not are next.
  balancer.replace(
    entries(5).filter(({ key }) => key !== first[1]),
    1,
  );
  const next = times(3, () => pick(balancer));
  t.strictSame(new Set(next), new Set(rest.map(({ key }) => key)));
});

t.test('an unchanged table does not affect the choices', async (t) => {
  const updated = balancerOf({}, entries(5));
  const untouched = balancerOf({}, entries(5));
  const picked = times(20, () => {
    updated.replace(entries(5).reverse(), 1);
    return pick(updated);
  });
  t.strictSame(
    picked,
    times(20, () => pick(untouched)),
  );
});

t.test('every method chooses only ready backends', async () => {
  const states = fc.constantFrom('ready', 'draining', 'starting', 'gone') as fc.Arbitrary<
    'ready' | 'draining' | 'starting' | 'gone'
  >;
  await fc.assert(
    fc.property(
      fc.constantFrom(...BALANCE_METHODS),
      fc.array(fc.array(states, { minLength: 1, maxLength: 12 }), { minLength: 1, maxLength: 8 }),
      fc.boolean(),
      fc.boolean(),
      fc.boolean(),
      (method, tables, affinity, preferLocal, slow) => {
        const config = {
          method,
          affinityMs: affinity ? 1000 : 0,
          preferLocal,
          slowStartMs: slow ? 5000 : 0,
        };
        const balancer = balancerOf(config, []);
        let now = 0;
        for (const table of tables) {
          now += 700;
          const held = table.flatMap((state, i) =>
            state === 'gone' ? [] : [entry(`t${i}`, state, i % 3 === 0, 1 + (i % 4))],
          );
          balancer.replace(held, now);
          const ready = new Set(held.filter((b) => b.state === 'ready').map((b) => b.key));
          for (let i = 0; i < 30; i++) {
            const ticket = balancer.choose(client(i), i, now);
            if (ready.size === 0 ? ticket !== NO_BACKEND : !ready.has(balancer.keyOf(ticket) ?? ''))
              return false;
            if (i % 2 === 0) balancer.ended(ticket);
          }
        }
        return true;
      },
    ),
    { numRuns: fuzzRuns(300) },
  );
});

t.test('distributes flows by weight, with turns evenly spread', async (t) => {
  const backends = [entry('a', 'ready', false, 5), entry('b'), entry('c')];
  const balancer = balancerOf({ method: 'wrr' }, backends);
  const picked = times(7, () => pick(balancer));
  t.equal(picked.join(''), 'aabacaa'.split('').join(''), 'smooth order of the weights 5, 1, 1');
  for (const method of ['p2c', 'lc', 'sh', 'maglev'] as const) {
    const weighted = balancerOf({ method }, backends);
    const counts = new Map<string, number>();
    for (let i = 0; i < 7000; i++) {
      const key = pick(weighted, i, 0, i) ?? '';
      counts.set(key, (counts.get(key) ?? 0) + 1);
    }
    const share = (counts.get('a') ?? 0) / 7000;
    t.ok(Math.abs(share - 5 / 7) < 0.08, `${method}: ${share}`);
  }
});

t.test('lc chooses the least loaded backend, and alternates between equal ones', async (t) => {
  const balancer = balancerOf({ method: 'lc' }, entries(3));
  const tickets = times(9, (i) => balancer.choose(client(i), 0, 0));
  t.strictSame(
    entries(3).map(({ key }) => balancer.activeOf(key)),
    [3, 3, 3],
  );
  const emptied = balancer.keyOf(tickets[0] as number);
  for (const ticket of tickets) if (balancer.keyOf(ticket) === emptied) balancer.ended(ticket);
  t.strictSame(
    times(3, () => pick(balancer)),
    [emptied, emptied, emptied],
  );
});

t.test('p2c balances the load', async (t) => {
  const balancer = balancerOf({ method: 'p2c' }, entries(10));
  for (let i = 0; i < 10_000; i++) pick(balancer, i);
  for (const { key } of entries(10)) {
    const flows = balancer.activeOf(key);
    t.ok(Math.abs(flows - 1000) < 20, `${key} has ${flows}`);
  }
});

t.test('latency prefers backends that accept connections quickly', async (t) => {
  const balancer = balancerOf({ method: 'latency' }, entries(4));
  const counts = new Map<string, number>();
  for (let i = 0; i < 2000; i++) {
    const ticket = balancer.choose(client(i), 0, 0);
    const key = balancer.keyOf(ticket) ?? '';
    counts.set(key, (counts.get(key) ?? 0) + 1);
    balancer.connected(ticket, key === 'task0' ? 50 : 2);
    balancer.ended(ticket);
  }
  t.ok((counts.get('task0') ?? 0) < 50, `flows of the slow backend: ${counts.get('task0')}`);
});

t.test('sh and maglev choose the same backend for a client on every node', async (t) => {
  for (const method of ['sh', 'maglev'] as const) {
    const one = balancerOf({ method }, entries(7), 1);
    const other = balancerOf({ method }, entries(7).reverse(), 2);
    for (let i = 0; i < 300; i++) t.equal(pick(one, i, 0, 5), pick(other, i, 0, 5));
  }
});

t.test('sh and maglev distribute clients evenly', async (t) => {
  // 3.29 standard deviations of a binomial share.
  const wanted = 20_000 / 10;
  const slack = 3.29 * Math.sqrt(20_000 * 0.1 * 0.9);
  for (const method of ['sh', 'maglev'] as const) {
    for (const [key, count] of shares(balancerOf({ method }, entries(10)), 20_000))
      t.ok(Math.abs(count - wanted) < slack * 1.5, `${method} ${key}: ${count}`);
  }
});

t.test('removing a backend moves only its own clients, with maglev few others', async (t) => {
  for (const [method, elseMax] of [
    ['sh', 0],
    ['maglev', 0.03],
  ] as const) {
    const before = balancerOf({ method }, entries(20));
    const after = balancerOf(
      { method },
      entries(20).filter(({ key }) => key !== 'task3'),
    );
    let moved = 0;
    for (let i = 0; i < 5000; i++) {
      const was = pick(before, i, 0, i);
      if (was !== 'task3' && was !== pick(after, i, 0, i)) moved += 1;
    }
    t.ok(moved / 5000 <= elseMax, `${method}: ${moved} of 5000 moved unnecessarily`);
  }
});

t.test('affinity persists while flows renew it, also when backends are added', async (t) => {
  const balancer = balancerOf({ affinityMs: 1000 }, entries(3));
  const had = times(50, (i) => pick(balancer, i, 0));
  t.equal(new Set(had).size, 3, 'clients are distributed');
  balancer.replace(entries(9), 500);
  t.strictSame(
    times(50, (i) => pick(balancer, i, 900)),
    had,
  );
  t.strictSame(
    times(50, (i) => pick(balancer, i, 1800)),
    had,
    'renewed by each flow',
  );
  const late = times(50, (i) => pick(balancer, i, 9000));
  t.notSame(late, had, 'a new choice after its lifetime');
});

t.test('a client whose backend drains is moved permanently', async (t) => {
  const balancer = balancerOf({ affinityMs: 10_000 }, entries(3));
  const had = pick(balancer, 1, 0) ?? '';
  balancer.replace(
    entries(3).map((b) => (b.key === had ? entry(b.key, 'draining') : b)),
    10,
  );
  const now = pick(balancer, 1, 20);
  t.not(now, had);
  balancer.replace(entries(3), 30);
  t.equal(pick(balancer, 1, 40), now);
});

t.test('prefers local backends until they overflow or drain', async (t) => {
  const backends = [entry('near', 'ready', true), entry('far1'), entry('far2')];
  const balancer = balancerOf({ preferLocal: true, overflowAt: 3 }, backends);
  const tickets = times(5, () => balancer.choose(client(1), 0, 0));
  t.strictSame(
    tickets.slice(0, 3).map((ticket) => balancer.keyOf(ticket)),
    times(3, () => 'near'),
  );
  t.strictSame(
    new Set(tickets.slice(3).map((ticket) => balancer.keyOf(ticket))),
    new Set(['far1', 'far2']),
  );
  balancer.ended(tickets[0] as number);
  t.equal(pick(balancer), 'near');
  balancer.replace([entry('near', 'draining', true), ...backends.slice(1)], 1);
  t.not(pick(balancer), 'near');
});

t.test('slow start raises the share of a new backend gradually', async (t) => {
  for (const method of ['rr', 'wrr'] as const) {
    const balancer = balancerOf({ method, slowStartMs: 10_000 }, entries(4));
    t.equal(shares(balancer, 400, 0).get('task0'), 100, 'the initial backends have no slow start');
    balancer.replace(entries(5), 20_000);
    const early = shares(balancer, 4100, 21_000).get('task4') ?? 0;
    t.ok(Math.abs(early - 100) <= 3, `${method}: ${early} of 4100 at a tenth`);
    const halfway = shares(balancer, 4500, 25_000).get('task4') ?? 0;
    t.ok(Math.abs(halfway - 500) <= 3, `${method}: ${halfway} of 4500 at half`);
    t.equal(shares(balancer, 500, 30_000).get('task4'), 100, 'full share at the end');
  }
});

t.test('ejects a failing backend, puts it on probation and re-admits it', async (t) => {
  const outlier = { failures: 3, ejectionMs: 1000, ceiling: 0.5, slowFactor: 5 };
  const balancer = balancerOf({ outlier }, entries(4));
  const run = (count: number, nowMs: number, works: boolean) => {
    let met = 0;
    for (let i = 0; i < count; i++) {
      const ticket = balancer.choose(client(1), 0, nowMs);
      if (balancer.keyOf(ticket) === 'task1') met += 1;
      if (balancer.keyOf(ticket) === 'task1' && !works) balancer.failed(ticket, nowMs);
      else balancer.succeeded(ticket, nowMs);
      balancer.ended(ticket);
    }
    return met;
  };
  t.equal(run(40, 0, false), 3, 'ejected after three failures');
  t.ok(balancer.isEjected('task1'));
  t.equal(run(40, 999, false), 0);
  t.equal(run(40, 1000, false), 1, 'one flow on probation');
  t.equal(run(40, 2999, false), 0, 'the second ejection lasts twice as long');
  t.equal(run(4, 3000, true), 1);
  t.ok(balancer.isEjected('task1'), 'one successful flow is not enough');
  t.equal(run(8, 3000, true), 2, 'probation passed');
  t.notOk(balancer.isEjected('task1'));
});

t.test('a response timeout is a failure only if other backends respond', async (t) => {
  const outlier = { failures: 3, ejectionMs: 1000, ceiling: 0.5, slowFactor: 5 };
  const rounds = (quick: readonly string[], stepMs: number) => {
    const balancer = balancerOf({ outlier }, entries(4));
    for (let i = 0; i < 40; i++) {
      const ticket = balancer.choose(client(1), 0, i * stepMs);
      if (quick.includes(balancer.keyOf(ticket) ?? '')) balancer.succeeded(ticket, i * stepMs);
      else balancer.timedOut(ticket, i * stepMs);
      balancer.ended(ticket);
    }
    return ['task0', 'task1', 'task2', 'task3'].filter((key) => balancer.isEjected(key));
  };
  t.strictSame(rounds(['task0', 'task2', 'task3'], 10), ['task1']);
  t.strictSame(rounds([], 10), [], 'a service that never responds');
  t.strictSame(rounds(['task0'], 2000), [], 'the others’ responses are too old');
  t.strictSame(rounds(['task0'], 10).length, 2, 'limited by the ceiling');
});

t.test('in a service that never responds, accepting flows ends the probation', async (t) => {
  const outlier = { failures: 3, ejectionMs: 1000, ceiling: 0.5, slowFactor: 5 };
  for (const [name, othersAnswer, isBack] of [
    ['a log sink with endless connections', false, true],
    ['a service that responds', true, false],
  ] as const) {
    const balancer = balancerOf({ outlier }, entries(3));
    for (let i = 0; i < 80; i++) {
      const nowMs = i * 100;
      const ticket = balancer.choose(client(1), 0, nowMs);
      const isSick = balancer.keyOf(ticket) === 'task1';
      if (isSick && nowMs < 900) balancer.failed(ticket, nowMs);
      else if (othersAnswer && !isSick) balancer.succeeded(ticket, nowMs, 5);
      else balancer.timedOut(ticket, nowMs);
      if (nowMs === 900) t.ok(balancer.isEjected('task1'), name);
    }
    t.equal(balancer.isEjected('task1'), !isBack, name);
  }
});

t.test('compares response timeouts per port', async (t) => {
  const outlier = { failures: 3, ejectionMs: 1000, ceiling: 0.5, slowFactor: 0 };
  const ejectedBy = (silentPort: number, answeredPorts: readonly number[]) => {
    const balancer = balancerOf({ outlier }, entries(2));
    for (let i = 0; i < 40; i++) {
      const ticket = balancer.choose(client(1), 0, i);
      if (balancer.keyOf(ticket) === 'task1') balancer.timedOut(ticket, i, silentPort);
      else for (const port of answeredPorts) balancer.succeeded(ticket, i, 5, port);
    }
    return balancer.ejectionsTotal;
  };
  t.equal(ejectedBy(514, [80]), 0, 'a log sink beside an API');
  t.equal(ejectedBy(80, [514, 80]), 1);
  t.equal(ejectedBy(1, [1, ...times(15, (i) => 100 + i)]), 1, '16 ports are tracked');
  t.equal(
    ejectedBy(1, [1, ...times(40, (i) => 100 + i)]),
    0,
    'of more ports, the oldest is dropped',
  );
});

t.test('allows one probation flow at a time', async (t) => {
  const outlier = { failures: 1, ejectionMs: 1000, ceiling: 0.5, slowFactor: 5 };
  const balancer = balancerOf({ outlier }, entries(2));
  let failing = balancer.choose(client(1), 0, 0);
  while (balancer.keyOf(failing) !== 'task0') failing = balancer.choose(client(1), 0, 0);
  balancer.failed(failing, 0);
  const later = times(10, () => pick(balancer, 1, 1500));
  t.equal(later.filter((key) => key === 'task0').length, 1);
});

t.test('never ejects more than the ceiling, nor the only backend', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 12 }),
      fc.integer({ min: 0, max: 100 }),
      fc.array(fc.nat(11), { maxLength: 200 }),
      (count, percent, failing) => {
        const outlier = { failures: 2, ejectionMs: 1000, ceiling: percent / 100, slowFactor: 5 };
        const balancer = balancerOf({ outlier }, entries(count));
        for (const [i, index] of failing.entries()) {
          const ticket = balancer.choose(client(1), 0, i * 50);
          if (ticket === NO_BACKEND) return false;
          if (balancer.keyOf(ticket) === `task${index % count}`) balancer.failed(ticket, i * 50);
          balancer.ended(ticket);
          const { ejected, ready } = balancer.counts;
          if (ejected > Math.floor((ready * percent) / 100)) return false;
        }
        return true;
      },
    ),
    { numRuns: fuzzRuns(200) },
  );
});

t.test(
  'excludes backends with failing health checks, up to the ceiling shared with ejections',
  async () => {
    const step = fc.record({ failing: fc.nat(255), refuses: fc.nat(255), flows: fc.nat(20) });
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 8 }),
        fc.constantFrom(...BALANCE_METHODS),
        fc.integer({ min: 0, max: 100 }),
        fc.array(step, { maxLength: 20 }),
        (count, method, percent, steps) => {
          const outlier = { failures: 1, ejectionMs: 1000, ceiling: percent / 100, slowFactor: 5 };
          const balancer = balancerOf({ outlier, method }, entries(count));
          const most = Math.floor((count * percent) / 100);
          return steps.every(({ failing, refuses, flows }, nowMs) => {
            const isIn = (mask: number, key = '') => (mask >> Number(key.slice(4))) % 2 === 1;
            const all = entries(count).map((e) => ({ ...e, isFailing: isIn(failing, e.key) }));
            balancer.replace(all, nowMs);
            for (let i = 0; i < flows; i++) {
              const ticket = balancer.choose(client(i), i, nowMs);
              const key = balancer.keyOf(ticket);
              const excluded = all.filter((e) => balancer.isEjected(e.key));
              // If all backends are excluded, they are used nevertheless.
              if (key === undefined || excluded.length > most) return false;
              if (excluded.length < count && isIn(failing, key) && balancer.isEjected(key))
                return false;
              if (isIn(refuses, key)) balancer.failed(ticket, nowMs);
              balancer.ended(ticket);
            }
            const isFull = balancer.counts.ejected >= most;
            return isFull || all.every((e) => !e.isFailing || balancer.isEjected(e.key));
          });
        },
      ),
      { numRuns: fuzzRuns(200) },
    );
  },
);

t.test('undoes choices made in advance while health checks fail', async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom('rr' as const, 'wrr' as const),
      fc.array(fc.boolean(), { minLength: 1, maxLength: 8 }),
      fc.nat(20),
      (method, failing, ahead) => {
        const outlier = { failures: 1, ejectionMs: 1000, ceiling: 0.5, slowFactor: 5 };
        const all = failing.map((isFailing, i) => ({
          ...entry(`task${i}`, 'ready', false, i + 1),
          isFailing,
        }));
        const [one, other] = [
          balancerOf({ outlier, method }, all),
          balancerOf({ outlier, method }, all),
        ];
        if (!one.isPredictable(0)) return false;
        const given = times(ahead, () => one.choose(client(1), 0, 0));
        for (const ticket of given.reverse()) one.withdraw(ticket);
        return times(30, () => pick(one)).join() === times(30, () => pick(other)).join();
      },
    ),
    { numRuns: fuzzRuns(200) },
  );
});

t.test('undoing weighted choices rewinds only the backends that took part in them', async (t) => {
  for (const preferLocal of [true, false])
    for (const localCount of [0, 2]) {
      const backends = times(4, (i) => entry(`task${i}`, 'ready', i < localCount, i + 1));
      const picksAfter = (undone: number) => {
        const balancer = balancerOf({ method: 'wrr', preferLocal }, backends);
        const ahead = times(undone, () => balancer.choose(client(1), 0, 0));
        for (const ticket of ahead.reverse()) balancer.withdraw(ticket);
        return times(12, () => pick(balancer)).join();
      };
      t.equal(picksAfter(16), picksAfter(0), `${localCount} local, preferred: ${preferLocal}`);
    }
});

t.test('does not choose a backend that was tried', async (t) => {
  const balancer = balancerOf({}, entries(3));
  const tried: number[] = [];
  for (let i = 0; i < 3; i++) tried.push(balancer.choose(client(1), 0, 0, tried));
  t.equal(new Set(tried).size, 3);
  t.equal(balancer.choose(client(1), 0, 0, tried), NO_BACKEND);
});

t.test('detects tickets of removed backends, also after their slot was reused', async (t) => {
  const balancer = balancerOf({}, [entry('old')]);
  const ticket = balancer.choose(client(1), 0, 0);
  balancer.replace([entry('new')], 1);
  t.equal(balancer.keyOf(ticket), undefined);
  t.equal(balancer.stateOf(ticket), undefined);
  balancer.choose(client(1), 0, 1);
  balancer.ended(ticket);
  balancer.failed(ticket, 2);
  t.equal(balancer.activeOf('new'), 1, 'the new backend’s load is not affected');
});

t.test('limits the number of backends', async (t) => {
  const balancer = balancerOf({ method: 'maglev' }, entries(BACKENDS_MAX + 10));
  t.equal(balancer.counts.ready, BACKENDS_MAX);
  t.equal(balancer.counts.refused, 10);
  t.type(pick(balancer), 'string');
});

t.test('a new method starts with the existing load', async (t) => {
  const balancer = balancerOf({}, entries(3));
  for (let i = 0; i < 4; i++) pick(balancer);
  balancer.configure({ ...DEFAULT_BALANCE, method: 'lc' });
  pick(balancer);
  pick(balancer);
  t.strictSame(
    entries(3).map(({ key }) => balancer.activeOf(key)),
    [2, 2, 2],
  );
});

t.test('undoing choices made in advance restores the round robin state', async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom('rr' as const, 'wrr' as const),
      fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 7 }),
      fc.array(fc.tuple(fc.nat({ max: 20 }), fc.nat({ max: 20 })), { maxLength: 6 }),
      (method, weights, steps) => {
        const backends = weights.map((weight, i) => entry(`task${i}`, 'ready', false, weight));
        const eager = balancerOf({ method }, backends);
        const lazy = balancerOf({ method }, backends);
        for (const [used, spare] of steps) {
          if (!eager.isPredictable(0)) return false;
          const ahead = times(used + spare, () => eager.choose(client(1), 0, 0));
          const picked = ahead.slice(0, used).map((ticket) => eager.keyOf(ticket));
          for (const ticket of ahead.slice(used).reverse()) eager.withdraw(ticket);
          if (times(used, () => pick(lazy)).join() !== picked.join()) return false;
          if (backends.some(({ key }) => eager.activeOf(key) !== lazy.activeOf(key))) return false;
        }
        return true;
      },
    ),
    { numRuns: fuzzRuns(200) },
  );
});

t.test(
  'choices are predictable only without affinity, load, slow start and failures',
  async (t) => {
    for (const method of BALANCE_METHODS)
      t.equal(
        balancerOf({ method }, entries(3)).isPredictable(0),
        method === 'rr' || method === 'wrr',
      );
    t.notOk(balancerOf({ affinityMs: 1000 }, entries(3)).isPredictable(0));
    t.notOk(balancerOf({ preferLocal: true, overflowAt: 2 }, entries(3)).isPredictable(0));
    const failing = balancerOf({}, entries(4));
    const ticket = failing.choose(client(1), 0, 0);
    times(5, () => failing.failed(ticket, 0));
    t.notOk(failing.isPredictable(0), 'one backend is ejected');
    const slow = balancerOf({ slowStartMs: 100 }, entries(1));
    slow.replace(entries(2), 10);
    t.notOk(slow.isPredictable(50));
    t.ok(slow.isPredictable(110));
  },
);

t.test('a reserve gets only the flows that all ready backends have failed', async (t) => {
  const methods = BALANCE_METHODS.map((method) => ({ method }));
  for (const config of [...methods, { affinityMs: 60_000 }, { preferLocal: true }]) {
    const balancer = balancerOf(config, [entry('old', 'ready', true)]);
    shares(balancer, 20);
    balancer.replace([entry('old', 'reserve', true), entry('new')], 0);
    t.strictSame([...shares(balancer, 20)], [['new', 20]], JSON.stringify(config));
    const retry = (...keys: string[]) =>
      balancer.keyOf(
        balancer.choose(
          client(1),
          0,
          0,
          keys.map((key) => balancer.findTicket(key)),
        ),
      );
    t.strictSame([retry('new'), retry('new', 'old')], ['old', undefined]);
    balancer.replace([entry('old', 'draining', true), entry('new')], 0);
    t.equal(retry('new'), undefined);
  }
});
