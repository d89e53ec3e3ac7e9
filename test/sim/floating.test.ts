import t from 'tap';
import { findDependencies } from '../../src/data-process/floating/core/dependencies.ts';
import { LIFETIME_MS } from '../../src/data-process/floating/core/timers.ts';
import { seedCount } from '../support/seeds.ts';
import { FloatingWorld, type SimHost } from './floating-world.ts';

const A = '192.0.2.10';
const B = '2001:db8::10';
const seeds = (count: number) => Array.from({ length: seedCount(count) }, (_, at) => at + 1);

function settle(seed: number, hostCount = 4): { world: FloatingWorld; holder: SimHost } {
  const world = new FloatingWorld(seed, hostCount, [A]);
  world.run(8000 + world.prng.nextBelow(2000));
  return { world, holder: world.holders(A)[0] as SimHost };
}

/** Changes a host, and lets its process notice that as the shell does. */
function change(host: SimHost, fields: Partial<SimHost>): void {
  Object.assign(host, fields, { reconcileMs: 0 });
}

const isOnly = (world: FloatingWorld, host: SimHost) =>
  world.holders(A).length === 1 && world.holders(A)[0] === host;

/** @returns The number of steps in which the condition did not hold. */
function countViolations(world: FloatingWorld, durationMs: number, holds: () => boolean): number {
  let count = 0;
  world.run(durationMs, () => {
    count += Number(!holds());
  });
  return count;
}

t.test('a client reaches the address within 1.2 s after its holder is lost', async (t) => {
  const losses = [(h: SimHost) => h.powerOff(), (h: SimHost) => change(h, { hasCarrier: false })];
  const outagesMs = seeds(20).map((seed) => {
    const { world, holder } = settle(seed);
    losses[seed % 2]?.(holder);
    const outageMs = world.until(() => world.isReachable(A));
    const [next] = world.holders(A) as [SimHost];
    holder.start();
    change(holder, { hasCarrier: true });
    return countViolations(world, 8000, () => isOnly(world, next)) > 0 ? Infinity : outageMs;
  });
  t.ok(Math.max(...outagesMs) <= 1200, `and the holder does not take it back: ${outagesMs}`);
});

t.test('the address stays through a restart of the data process', async (t) => {
  const { world, holder } = settle(1);
  holder.kill();
  t.equal(
    countViolations(world, 6000, () => isOnly(world, holder)),
    0,
  );
  holder.start();
  t.equal(
    countViolations(world, 20_000, () => isOnly(world, holder)),
    0,
  );
});

t.test('a dead or frozen process loses the address with its lifetime', async (t) => {
  for (const stop of [(h: SimHost) => h.kill(), (h: SimHost) => change(h, { isFrozen: true })]) {
    const { world, holder } = settle(2);
    stop(holder);
    const movedMs = world.until(() => world.holders(A).some((host) => host !== holder));
    t.ok(movedMs <= LIFETIME_MS + 1000, `moved after ${movedMs} ms`);
    holder.start();
    t.equal(
      countViolations(world, 5000, () => !holder.kernel.has(A)),
      0,
      'and it stays away',
    );
  }
});

t.test('a planned move leaves no gap and no overlap, and the successor forwards', async (t) => {
  const causes = [{ isDrained: true }, { isLeaving: true }, { servedCount: 0 }];
  for (const seed of seeds(9)) {
    const { world, holder } = settle(seed);
    change(holder, { isBusy: true, ...causes[seed % 3] });
    const holds = () => world.isReachable(A) && world.holders(A).length <= 1;
    t.equal(countViolations(world, 20_000, holds), 0);
    const next = world.holders(A)[0]?.election?.candidates.get(A);
    t.strictSame([holder.kernel.get(A)?.addressState, next?.forwardTo], ['parked', holder.mac]);
    change(holder, { isBusy: false });
    t.ok(world.until(() => !holder.kernel.has(A) && next?.forwardTo === undefined) < 8000);
  }
});

t.test('a handover lasts until the successor has announced, however slow that is', async (t) => {
  for (const seed of seeds(5)) {
    const { world, holder } = settle(seed, 2);
    const next = world.hosts.find((host) => host !== holder) as SimHost;
    const isHandingOver = () => holder.election?.candidates.get(A)?.isHandingOver === true;
    change(holder, { isLeaving: true, isBusy: true });
    t.ok(world.until(isHandingOver) < 1000);
    world.until(() => next.election?.candidates.get(A)?.role === 'holding');
    next.isFrozen = true;
    t.equal(countViolations(world, 4000, isHandingOver), 0);
    next.isFrozen = false;
    t.ok(world.until(() => !isHandingOver()) < 1000);
    t.ok(isOnly(world, next));
  }
});

t.test('the address stays if no node is fitter, or only for a moment', async (t) => {
  const { world, holder } = settle(3);
  for (const host of world.hosts) change(host, { servedCount: 0, isDrained: true });
  t.equal(
    countViolations(world, 5000, () => isOnly(world, holder)),
    0,
  );
  for (const host of world.hosts) if (host !== holder) change(host, { servedCount: 1 });
  world.run(1000);
  change(holder, { servedCount: 1 });
  t.equal(
    countViolations(world, 5000, () => isOnly(world, holder)),
    0,
  );
});

t.test('a holder that is cut off yields only to a node whose task reaches more', async (t) => {
  const onBack = (ids: string) => ids.split(' ').map((id) => ({ network: 'back', id }));
  const elsewhere = { network: 'other', id: 'blog' };
  const declared = [...onBack('web db cache worker job'), elsewhere];
  for (const [what, ofHolder, ofStandby, moves, more] of [
    ['it has lost the database', 'web', 'web db', true],
    ['it has only kept a cache', 'web cache', 'web cache db', true],
    ['it has the database', 'web db', 'web', false],
    ['it has the database, and the standbys have the rest', 'web db', 'web cache worker', false],
    ['all have lost the database', 'web', 'web', false],
    [
      'the standbys have not noticed the partition',
      'web',
      'web db',
      false,
      { lostNodes: new Set<string>() },
    ],
  ] as const) {
    const { world, holder } = settle(4, 3);
    for (const host of world.hosts) {
      const running = host === holder ? onBack(ofHolder) : [...onBack(ofStandby), elsewhere];
      const lost = world.hosts.filter((other) => (other === holder) !== (host === holder));
      const lostNodes = new Set(lost.map(({ id }) => id));
      change(host, {
        dependencies: { ...findDependencies(['web'], declared, running), lostNodes, ...more },
      });
    }
    const isServed = () => world.isReachable(A) && world.holders(A).length <= 1;
    t.equal(countViolations(world, 8000, isServed), 0, 'no gap and no overlap');
    const [next] = world.holders(A) as [SimHost];
    t.equal(next !== holder, moves, what);
    t.equal(
      countViolations(world, 12_000, () => isOnly(world, next)),
      0,
      'no further move',
    );
  }
});

t.test('two holders become one within half a second after a partition', async (t) => {
  const timesMs = seeds(20).map((seed) => {
    const { world, holder } = settle(seed);
    holder.segment = 1;
    world.run(3000 + world.prng.nextBelow(8000));
    holder.segment = 0;
    t.equal(world.holders(A).length, 2);
    const oneMs = world.until(() => world.holders(A).length === 1);
    return oneMs + world.until(() => world.isReachable(A));
  });
  t.ok(Math.max(...timesMs) <= 500, `${timesMs}`);
});

t.test('a foreign host keeps its address, also on a lossy link', async (t) => {
  for (const seed of seeds(5)) {
    const world = new FloatingWorld(seed, 4, [A]);
    world.foreign.add(A);
    world.lossShare = 0.05;
    t.equal(
      countViolations(world, 30_000, () => world.holders(A).length === 0),
      0,
    );
    world.lossShare = 0;
    world.foreign.clear();
    t.ok(world.until(() => world.isReachable(A)) <= 2500, 'a node takes it when it is free');
    world.foreign.add(A);
    t.ok(world.until(() => world.holders(A).length === 0) <= 4000, 'and yields to a later one');
    t.equal(
      countViolations(world, 10_000, () => world.holders(A).length === 0),
      0,
    );
  }
});

t.test('ARP alone finds one holder if the link drops the messages', async (t) => {
  for (const seed of seeds(5)) {
    const world = new FloatingWorld(seed, 3, [A]);
    world.dropsMessages = true;
    world.run(20_000);
    t.equal(
      countViolations(world, 20_000, () => world.holders(A).length === 1),
      0,
    );
  }
});

t.test('the frames at rest do not grow with the nodes', async (t) => {
  const [few, many] = [2, 40].map((hostCount) => {
    const { world } = settle(4, hostCount);
    world.frameCount = 0;
    world.run(10_000);
    return world.frameCount;
  });
  t.ok(Math.abs(Number(few) - Number(many)) <= 2 && Number(many) <= 75, `${few} and ${many}`);
});

t.test('a holder that cannot serve is replaced within 5 s, for good', async (t) => {
  for (const fault of ['hasStaleRows', 'isDeaf'] as const) {
    const failed = seeds(18).filter((seed) => {
      const { world, holder } = settle(seed, 2 + (seed % 3));
      change(holder, { [fault]: true });
      const isServed = () => world.isReachable(A) && world.listChain(A)[0] !== holder;
      if (world.until(isServed) > 5000) return true;
      const [next] = world.listChain(A) as [SimHost];
      // Each announcement of a deaf node draws the clients away, until the holder has answered it.
      if (countViolations(world, 20_000, isServed) > (fault === 'isDeaf' ? 20 : 0)) return true;
      change(holder, { [fault]: false });
      world.run(1000);
      return countViolations(world, 5000, () => isOnly(world, next)) > 0;
    });
    t.strictSame(failed, [], fault);
  }
});

t.test('a holder that serves keeps the address, whatever ails the standbys', async (t) => {
  for (const fault of ['hasStaleRows', 'isDeaf', 'isOld'] as const) {
    const failed = seeds(9).filter((seed) => {
      const { world, holder } = settle(seed, 2 + (seed % 3));
      for (const host of world.hosts) if (host !== holder) change(host, { [fault]: true });
      if (fault === 'hasStaleRows') change(holder, { isDrained: true });
      return countViolations(world, 20_000, () => world.holders(A).includes(holder)) > 0;
    });
    t.strictSame(failed, [], fault);
  }
});

t.test(
  'segments reach each former holder after several planned moves, without a loop',
  async (t) => {
    const failed = seeds(12).filter((seed) => {
      const { world, holder: first } = settle(seed, 2 + (seed % 3));
      change(first, { isBusy: true });
      return [1, 2, 3].some(() => {
        const [from] = world.holders(A);
        for (const host of world.hosts) change(host, { isDrained: host === from });
        world.run(14_000);
        const chain = world.listChain(A);
        return chain[0] === from || !chain.includes(first) || new Set(chain).size < chain.length;
      });
    });
    t.strictSame(failed, []);
  },
);

t.test('a holder that is back within 5 s gets the segments of its connections', async (t) => {
  const failed = seeds(15).filter((seed) => {
    const { world, holder } = settle(seed);
    change(holder, { isBusy: true, hasCarrier: false });
    const isKept = () =>
      world
        .holders(A)
        .every(
          (one) => one === holder || one.election?.candidates.get(A)?.forwardTo === holder.mac,
        );
    const resets = countViolations(world, 300 * seed, isKept);
    change(holder, { hasCarrier: true });
    return (
      resets + countViolations(world, 12_000, isKept) > 0 || !world.listChain(A).includes(holder)
    );
  });
  t.strictSame(failed, []);
});

t.test('the address stays with its holder through the restart of a switch', async (t) => {
  const failed = seeds(12).filter((seed) => {
    const { world, holder } = settle(seed);
    for (const host of world.hosts) change(host, { hasCarrier: false });
    world.run(2500 * seed);
    // In half of the runs the ports have a carrier before they forward.
    for (const host of world.hosts)
      change(host, { hasCarrier: true, segment: (seed % 2) * host.mac });
    world.run((seed % 2) * 5000);
    for (const host of world.hosts) host.segment = 0;
    world.run(1000);
    return countViolations(world, 5000, () => isOnly(world, holder) && world.isReachable(A)) > 0;
  });
  t.strictSame(failed, []);
});

t.test('a new MAC is announced at once', async (t) => {
  const { world, holder } = settle(5);
  change(holder, { mac: 77 });
  t.ok(world.until(() => world.isReachable(A)) <= 100);
  t.equal(
    countViolations(world, 5000, () => isOnly(world, holder)),
    0,
  );
});

const FAULTS: readonly ((host: SimHost, world: FloatingWorld) => void)[] = [
  (host) => host.powerOff(),
  (host) => host.kill(),
  (host) => host.start(),
  (host) => host.start(),
  (host) => change(host, { isFrozen: host.election !== undefined }),
  (host) => change(host, { isDrained: !host.isDrained }),
  (host) => change(host, { isLeaving: !host.isLeaving }),
  (host) => change(host, { isBusy: !host.isBusy }),
  (host, { prng }) => change(host, { servedCount: prng.nextBelow(3) }),
  (host) => change(host, { hasStaleRows: !host.hasStaleRows }),
];

/** These can give an address two holders, until the link is whole again. */
const LINK_FAULTS: typeof FAULTS = [
  (host) => change(host, { hasCarrier: !host.hasCarrier }),
  (host) => change(host, { isDeaf: !host.isDeaf }),
  (host, { prng }) => change(host, { segment: prng.nextBelow(2) }),
  (_, world) => Object.assign(world, { lossShare: world.prng.nextBelow(2) * 0.4 }),
];

/** Hits a holder in half of the cases. */
function injectFault(world: FloatingWorld, faults: typeof FAULTS): void {
  const { prng, hosts } = world;
  const [holder] = prng.chance(0.5) ? world.holders(prng.chance(0.5) ? A : B) : [];
  const host = holder ?? (hosts[prng.nextBelow(hosts.length)] as SimHost);
  faults[prng.nextBelow(faults.length)]?.(host, world);
}

t.test('a connected link never has two holders under random faults of nodes', async (t) => {
  const failed = seeds(40).filter((seed) => {
    const world = new FloatingWorld(seed, 2 + (seed % 4), [A, B]);
    const holds = () => world.holders(A).length <= 1 && world.holders(B).length <= 1;
    return Array.from({ length: 30 }).some(() => {
      injectFault(world, FAULTS);
      return countViolations(world, world.prng.nextBelow(4000), holds) > 0;
    });
  });
  t.strictSame(failed, [], 'failed seeds');
});

t.test(
  'after random faults of links too, one of the fittest nodes holds each address',
  async (t) => {
    const failed = seeds(40).filter((seed) => {
      const world = new FloatingWorld(seed, 2 + (seed % 4), [A, B]);
      for (let i = 0; i < 20; i++) {
        injectFault(world, world.prng.chance(0.5) ? FAULTS : LINK_FAULTS);
        world.run(world.prng.nextBelow(3000));
      }
      world.lossShare = 0;
      for (const host of world.hosts) {
        host.start();
        change(host, { hasCarrier: true, isDeaf: false, segment: 0, isLeaving: false });
      }
      world.run(500);
      const priorityOf = (host: SimHost) =>
        (host.hasStaleRows ? 0 : 2 * host.servedCount) + Number(!host.isDrained);
      const best = Math.max(...world.hosts.map(priorityOf));
      const isSingle = () => [A, B].every((address) => world.holders(address).length <= 1);
      const isSettled = () =>
        [A, B].every((address) => {
          const [holder] = world.holders(address);
          return (
            holder && priorityOf(holder) === best && world.clientCache.get(address) === holder.mac
          );
        });
      return (
        countViolations(world, 11_000, isSingle) > 0 ||
        countViolations(world, 3000, () => isSingle() && isSettled()) > 0
      );
    });
    t.strictSame(failed, [], 'failed seeds');
  },
);
