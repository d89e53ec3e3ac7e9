import t from 'tap';
import { meteredMembers } from '../../src/gossip/core/metered.ts';
import type { MemberId } from '../../src/gossip/wire/update.ts';
import { seedCount } from '../support/seeds.ts';
import { everyMs, type Link, names, QUIET, SwimWorld } from './swim-world.ts';

const seeds = Array.from(
  { length: Number(process.env['SIM_SEEDS'] ?? seedCount(3)) },
  (_, i) => i + 1,
);
const HUB = 'n1' as MemberId;

/** A hub, and a member per link. All members behind NAT have the same address. */
function worldOf(seed: number, links: readonly Link[]): SwimWorld {
  const world = new SwimWorld({ ...QUIET, seed });
  world.hub = HUB;
  world.start(HUB, []);
  for (const [i, link] of links.entries()) {
    const id = `n${i + 2}`;
    world.links.set(id, link);
    world.start(id, [HUB], link.nat && '192.168.1.10');
    world.input(id, { kind: 'connected', member: HUB });
  }
  world.run(30_000);
  return world;
}

const within = (world: SwimWorld, ms: number, test: () => boolean) =>
  world.run(world.nowMs + ms, everyMs(world, 50, test));
const isDead = (world: SwimWorld, member: string) =>
  world.up.every(({ id }) => world.view(id, member)?.state === 'dead');
const accusations = (world: SwimWorld) => world.seen.filter(({ to }) => to !== 'alive');
const indirectAt = (world: SwimWorld, id: string) =>
  [...world.node(id).core.takeReady().indirect].sort();

const HIDDEN: readonly Link[] = [
  { nat: 'port-restricted' },
  { nat: 'symmetric' },
  { dropsUdp: true },
  { nat: 'symmetric', dropsUdp: true },
];

t.test(
  'members behind NAT or without UDP are never suspected, and their failure is detected',
  async (t) => {
    for (const seed of seeds) {
      const world = worldOf(seed, [...HIDDEN, {}]);
      world.run(120_000);
      t.ok(world.isConverged(), `seed ${seed}: converged`);
      t.strictSame(accusations(world), [], `seed ${seed}: no suspicion`);
      t.strictSame(indirectAt(world, 'n6'), ['n2', 'n3', 'n4', 'n5'], `seed ${seed}: from outside`);
      t.strictSame(indirectAt(world, 'n2'), ['n3', 'n4', 'n5'], `seed ${seed}: from behind NAT`);
      for (const id of ['n2', 'n3', 'n4', 'n5']) {
        world.powerOff(id);
        t.ok(
          within(world, 30_000, () => isDead(world, id)),
          `seed ${seed}: ${id} is dead`,
        );
      }
      t.strictSame(world.violations, []);
    }
  },
);

t.test(
  'members behind NAT outlive the hub, through another member or by hole punching',
  async (t) => {
    const cases: readonly Link[][] = [
      [{ nat: 'symmetric' }, { nat: 'symmetric' }, {}],
      [{ nat: 'port-restricted' }, { nat: 'port-restricted' }],
    ];
    for (const seed of seeds)
      for (const links of cases) {
        const world = worldOf(seed, links);
        world.powerOff(HUB);
        world.run(120_000);
        t.strictSame(
          accusations(world).filter(({ member }) => member !== HUB),
          [],
          `seed ${seed}`,
        );
      }
  },
);

t.test('routes follow a firewall that starts and stops dropping UDP', async (t) => {
  for (const seed of seeds) {
    const world = worldOf(seed, [{}, {}]);
    world.links.set('n3', { dropsUdp: true });
    world.run(60_000);
    t.strictSame(indirectAt(world, 'n2'), ['n3']);
    world.links.delete('n3');
    world.run(70_000);
    t.strictSame([indirectAt(world, 'n2'), accusations(world)], [[], []], `seed ${seed}`);
  }
});

t.test('a new address is known to all, even if its announcement is lost', async (t) => {
  for (const seed of seeds) {
    const world = worldOf(seed, [...HIDDEN, {}, {}]);
    world.move('n6', '10.9.0.1');
    world.run(world.nowMs + 50);
    t.ok(world.isConverged(), `seed ${seed}: at once`);
    world.partition([['n6']]);
    world.move('n6', '10.9.0.2');
    world.run(world.nowMs + 800);
    world.heal();
    t.ok(
      within(world, 5_000, () => world.isConverged()),
      `seed ${seed}: after a loss`,
    );
  }
});

t.test(
  '5 % loss and 300 ms each way for ten minutes cause no death and hardly a suspicion',
  async (t) => {
    const bad = { loss: 0.05, delayMs: 300 };
    for (const seed of seeds) {
      const world = worldOf(seed, [bad, { ...bad, nat: 'symmetric' }, {}]);
      world.seen.length = 0;
      world.run(630_000);
      t.notOk(
        world.seen.some(({ to }) => to === 'dead'),
        `seed ${seed}: no death`,
      );
      const count = accusations(world).filter(({ by }) => by === HUB).length;
      t.ok(count <= 3, `seed ${seed}: ${count} suspicions`);
    }
  },
);

/** n2 is behind NAT and a metered link. */
function meteredWorld(seed: number, others: readonly Link[]): SwimWorld {
  const world = worldOf(seed, [{ nat: 'symmetric' }, ...others]);
  const members = names(world.nodes.size).map((id) => ({ id }));
  const links = { metered: new Set(['n2']), nearby: new Set<string>() };
  for (const { id } of members)
    world.input(id, { kind: 'metered', members: meteredMembers(id, members, links) });
  return world;
}

t.test('a metered member learns the new address of the hub that carried its streams', async (t) => {
  for (const isMappingOpen of [true, false]) {
    const lost = Array.from({ length: 10 * seeds.length }, (_, i) => i + 1).filter((seed) => {
      const world = meteredWorld(seed, [{}, { nat: 'port-restricted' }, { dropsUdp: true }]);
      world.run(isMappingOpen ? 35_000 : 120_000);
      world.hub = undefined;
      world.move(HUB, '10.9.0.1');
      if (!isMappingOpen) {
        world.run(world.nowMs + 60_000);
        world.input('n2', { kind: 'verify', member: HUB });
      }
      const { core } = world.node('n2');
      const isKnown = () => core.updates().some(({ endpoint }) => endpoint.address === '10.9.0.1');
      return !world.run(world.nowMs + (isMappingOpen ? 200 : 5_000), isKnown);
    });
    t.strictSame(lost, [], isMappingOpen ? 'at once through its NAT' : 'after a failed probe');
  }
});

const manySeeds = Array.from({ length: 50 * seeds.length }, (_, i) => i + 1);

t.test('a new address reaches the members that its owner cannot reach', async (t) => {
  const late = manySeeds.filter((seed) => {
    const world = meteredWorld(seed, [{}, { nat: 'port-restricted' }, { dropsUdp: true }]);
    // The NAT of the metered member has closed its mappings by then.
    world.run(80_000);
    world.cutStreams('n3');
    world.move('n3', '10.9.0.1');
    world.run(world.nowMs + 50);
    return !world.isConverged();
  });
  t.strictSame(late, []);
});

t.test('a member that has missed a new address learns it when it misses the old one', async (t) => {
  for (const link of [{}, { nat: 'symmetric' }, { dropsUdp: true }] as const) {
    const late = manySeeds.slice(0, 10 * seeds.length).filter((seed) => {
      const world = worldOf(seed, [link, {}, {}]);
      world.run(80_000);
      world.cutStreams('n3');
      // The loss is too short for a suspicion, and one-sided, so that the others spend their transmissions.
      world.deaf.add('n2');
      world.move('n3', '10.9.0.1');
      world.run(world.nowMs + 700);
      world.deaf.clear();
      world.seen.length = 0;
      const isKnown = within(world, 20_000, () => world.isConverged());
      return !isKnown || world.seen.some(({ to }) => to === 'dead');
    });
    t.strictSame(late, [], JSON.stringify(link));
  }
});

t.test('a metered member is silent until its failure is suspected', async (t) => {
  const world = meteredWorld(1, [{}, {}]);
  world.run(120_000);
  world.packetsOf.clear();
  world.run(world.nowMs + 3_700_000);
  t.equal(world.packetsOf.get('n2'), 2, 'one exchange of digests an hour');
  world.powerOff('n4');
  t.ok(
    within(world, 40_000, () => isDead(world, 'n4')),
    'it learns of other failures',
  );
  world.powerOff('n2');
  world.input(HUB, { kind: 'verify', member: 'n2' as MemberId });
  t.ok(within(world, 30_000, () => isDead(world, 'n2')));
});

/** n2 is behind a metered link, and shares a site with `neighbours`. */
function meterSite(world: SwimWorld, neighbours: readonly string[]): void {
  const members = names(world.nodes.size).map((id) => ({ id }));
  const links = { metered: new Set(['n2']), nearby: new Set<string>() };
  const site = ['n2', ...neighbours];
  for (const { id } of members) {
    const isInSite = (other: string) => site.includes(id) && site.includes(other);
    world.input(id, { kind: 'metered', members: meteredMembers(id, members, links, isInSite) });
  }
}

t.test('neighbours without an uplink leave a metered link idle, and return', async (t) => {
  const cases = [
    { count: 3, neighbours: ['n3'] },
    { count: 8, neighbours: ['n3', 'n4', 'n5'] },
  ];
  for (const seed of seeds)
    for (const { count, neighbours } of cases) {
      const name = `seed ${seed}, ${count} members`;
      const site = ['n2', ...neighbours];
      const world = worldOf(seed, new Array(count - 1).fill({}));
      world.bridges.add('n2');
      world.partition([neighbours]);
      // The link counts as metered only some time after the failure.
      world.run(world.nowMs + 10_000);
      meterSite(world, neighbours);
      world.run(world.nowMs + 60_000);
      world.seen.length = 0;
      let bytes = 0;
      world.onDelivery = (from, to, size) => {
        if (site.includes(from) !== site.includes(to)) bytes += size;
      };
      world.run(world.nowMs + 3_700_000);
      t.ok(bytes / 3_700 < 4, `${name}: ${(bytes / 3_700).toFixed(1)} B/s`);
      t.strictSame(accusations(world).slice(0, 3), [], `${name}: nothing flaps`);
      const alive = names(count).filter((id) => world.view('n2', id)?.state === 'alive');
      t.strictSame(alive, names(count), `${name}: the metered member sees both sides`);
      t.equal(world.view('n3', 'n2')?.state, 'alive');
      t.equal(world.view(HUB, 'n3')?.state, 'dead');

      world.heal();
      for (const id of names(count)) world.input(id, { kind: 'metered', members: new Set() });
      t.ok(
        within(world, 30_000, () => world.isConverged()),
        `${name}: healed`,
      );
      t.strictSame([world.violations, [...world.liars]], [[], []]);
    }
});

t.test('a metered member learns of failures on both sides of its link', async (t) => {
  for (const seed of seeds)
    for (const isCut of [false, true])
      for (const lost of ['n3', 'n5']) {
        const world = worldOf(seed, [{}, {}, {}, {}, {}]);
        meterSite(world, ['n3', 'n4']);
        world.bridges.add('n2');
        if (isCut) world.partition([['n3', 'n4']]);
        world.run(world.nowMs + 120_000);
        world.powerOff(lost);
        t.ok(
          within(world, 40_000, () => isDead(world, lost)),
          `seed ${seed}: ${lost}, neighbours ${isCut ? 'cut off' : 'connected'}`,
        );
      }
});

t.test('links within a site are not metered', async (t) => {
  const members = [
    { id: 'neighbour' },
    { id: 'same-subnet', isIndirect: true },
    { id: 'far' },
    { id: 'hub' },
  ];
  const metered = new Set(['self', 'neighbour', 'same-subnet', 'far']);
  const links = { metered, nearby: new Set(['neighbour', 'same-subnet']) };
  t.strictSame([...meteredMembers('self', members, links)], ['self', 'same-subnet', 'far', 'hub']);
  t.strictSame(meteredMembers('hub', members, links), metered);
  const inSite =
    (...ids: string[]) =>
    (id: string) =>
      ids.includes(id);
  t.strictSame(
    [...meteredMembers('self', members, links, inSite('far', 'hub'))],
    ['self', 'same-subnet'],
  );
  t.notOk(
    meteredMembers('hub', members, links, inSite('self')).has('self'),
    'nor is a path inside the site',
  );
});

t.test('nodes that return together find the rest of their site without a manager', async (t) => {
  for (const seed of seeds) {
    const world = new SwimWorld({ ...QUIET, seed });
    const site = ['n1', 'n2', 'n3', 'n4'];
    // Each half has found a member, and so contacts no more seeds.
    for (const [i, id] of site.entries()) world.start(id, i % 2 ? [site[i - 1]!] : []);
    world.run(60_000);
    t.notOk(world.isConverged());
    const here = ['n1', 'n2'].map((member) => ({ ...world.node(member).endpoint, member }));
    const elsewhere = Array.from({ length: 300 }, (_, i) => ({
      address: '10.0.0.0',
      port: 7946,
      member: `shop${i}`,
    }));
    world.input('n3', { kind: 'neighbours', neighbours: [...elsewhere, ...here] });
    t.ok(
      within(world, 20_000, () => world.isConverged()),
      `seed ${seed}`,
    );
  }
});

t.test('the search for a neighbour that is off backs off, and none is sought twice', async (t) => {
  const packetsWith = (members: readonly string[]) => {
    const world = worldOf(1, [{}]);
    const { endpoint } = world.node(HUB);
    const neighbours = members.map((member) =>
      member === HUB ? { ...endpoint, member } : { address: '10.9.9.9', port: 7946, member },
    );
    world.input('n2', { kind: 'neighbours', neighbours });
    world.run(3_600_000);
    return world.packets;
  };
  const idle = packetsWith([]);
  t.equal(packetsWith([HUB]), idle);
  const extra = packetsWith([HUB, 'off']) - idle;
  t.ok(extra > 0 && extra < 20, `${extra} packets in an hour`);
});
