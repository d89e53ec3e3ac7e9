/** Two nodes in different VLANs of one router, which keeps working when its provider does not. */
import t from 'tap';
import { activeUplink } from '../../src/model/uplinks.ts';
import { seedCount } from '../support/seeds.ts';
import { type NodePlan, PathsWorld, type SimUplink } from './paths-world.ts';

const seeds = (runs: number) => Array.from({ length: seedCount(runs) }, (_, i) => i + 1);
const SILENT = { dropsIn: true, dropsOut: true };
const REPAIRED = { dropsIn: false, dropsOut: false, loss: 0 };
const NODES = ['server', 'till'];
/** One frame in each direction takes as much. */
const FRAMES_BYTES = 3000;

function site(seed: number, server: NodePlan = {}, till = server) {
  const usual = { nat: 'port-restricted', backup: 'symmetric' } as const;
  const world = new PathsWorld(seed, {
    server: { ...usual, vlan: '10.1.0.11', ...server },
    till: { ...usual, vlan: '10.2.0.12', ...till },
    cloud: {},
  });
  world.hasTcp = false;
  world.run(20 + 5 * world.prng.nextFloat());
  const links = (name: 'eth0' | 'wwan0') =>
    NODES.flatMap((id) => world.node(id).uplinks?.[name] ?? []);
  const lteBytes = () => links('wwan0').reduce((sum, { bytes }) => sum + bytes, 0);
  return {
    world,
    set(name: 'eth0' | 'wwan0', state: Partial<SimUplink>) {
      for (const link of links(name)) Object.assign(link, state);
    },
    active: () => activeUplink(world.node('server').uplinkReport),
    /** Local frames fill 2.8 MB a minute, so the share of that on LTE tells them from probes. */
    exchange(seconds: number) {
      const before = lteBytes();
      const gapMs = world.gapMs('server', 'till', seconds);
      const lteShare = (lteBytes() - before) / (20 * seconds * FRAMES_BYTES);
      return { isServed: gapMs <= 100, isLocal: lteShare < 0.1 };
    },
  };
}

const LOCAL = { isServed: true, isLocal: true };
const PLANS: Record<string, NodePlan> = {
  'two modems': {},
  'modems that can punch holes': { backup: 'full-cone' },
  'a metered backup': { meteredUplinks: ['wwan0'] },
  'a host that prefers its modem': { hostRoute: 'wwan0' },
};

for (const [name, plan] of Object.entries(PLANS))
  t.test(`local traffic stays local, with ${name}`, async (t) => {
    for (const seed of seeds(2)) {
      const { world, set, active, exchange } = site(seed, plan);
      set('eth0', SILENT);
      t.same([exchange(30), active()], [LOCAL, 'wwan0'], `the fibre fails, seed ${seed}`);
      t.ok(world.gapMs('server', 'cloud', 3) <= 250, 'the cloud is reached through LTE');
      set('wwan0', SILENT);
      t.same(exchange(30), LOCAL, 'LTE fails too');
      set('eth0', REPAIRED);
      set('wwan0', REPAIRED);
      t.same([exchange(40), active()], [LOCAL, 'eth0'], 'both return');
      t.notOk(JSON.stringify(world.report('server', 'till').route).includes('uplink'));
    }
  });

t.test('a neighbour without a modem stays connected', async (t) => {
  for (const seed of seeds(2)) {
    const world = new PathsWorld(seed, {
      server: { nat: 'port-restricted', backup: 'symmetric', vlan: '10.1.0.11' },
      till: { nat: 'port-restricted', vlan: '10.2.0.12' },
      cloud: {},
    });
    world.hasTcp = false;
    world.run(20);
    Object.assign(world.node('server').uplinks!.eth0, SILENT);
    world.blocks = (from, to) => [from, to].sort().join() === 'cloud,till';
    t.ok(world.gapMs('server', 'till', 30) <= 100);
    t.same([world.kind('server', 'till'), world.kind('till', 'server')], ['vxlan', 'vxlan']);
    t.equal(activeUplink(world.node('server').uplinkReport), 'wwan0');
  }
});

t.test('local traffic stays on a lossy uplink, which loses none of it', async (t) => {
  const { set, active, exchange } = site(1);
  set('eth0', { loss: 0.3 });
  t.same([exchange(90), active()], [LOCAL, 'wwan0']);
});

t.test('nodes that start or meet during an outage find the local path', async (t) => {
  for (const isLteDown of [false, true])
    for (const seed of seeds(2)) {
      const { world, set, exchange } = site(seed);
      world.blocks = (from, to) => from !== 'cloud' && to !== 'cloud';
      set('eth0', SILENT);
      world.run(60);
      if (isLteDown) set('wwan0', SILENT);
      world.run(60);
      world.blocks = () => false;
      world.gapMs('server', 'till', 60);
      t.same(exchange(10), LOCAL, `after the router was off, seed ${seed}`);
      world.restart('till');
      world.gapMs('server', 'till', 10);
      t.same(exchange(10), LOCAL, 'after a reboot');
      world.restart('server', world.save('server'));
      t.same(exchange(10), LOCAL, 'after an upgrade');
    }
});

t.test(
  'a neighbour is found as soon as the LAN is up, after a boot with only the modem',
  async (t) => {
    for (const seed of seeds(3)) {
      const { world, active, exchange } = site(seed);
      const setLan = (obstacle: 'no_carrier' | undefined) => {
        Object.assign(
          world.node('server').uplinks!.eth0,
          { obstacle },
          obstacle ? SILENT : REPAIRED,
        );
        world.step('server', { kind: 'host-changed' });
      };
      setLan('no_carrier');
      world.gapMs('server', 'till', 70);
      setLan(undefined);
      t.ok(world.gapMs('server', 'till', 3) <= 150);
      t.same([exchange(5), active()], [LOCAL, 'wwan0'], `seed ${seed}`);
    }
  },
);

const VPN = [1, 2].map((n) => ({ nat: 'symmetric', advertises: `100.100.0.${n}` }) as const);

t.test('neighbours use their other addresses if the advertised ones do not reply', async (t) => {
  for (const seed of seeds(2)) {
    const { world, set, exchange } = site(seed, VPN[0], { ...VPN[1], sharesNatOf: 'server' });
    t.match(world.report('server', 'till').route, { endpoint: { address: '10.2.0.12' } });
    set('eth0', SILENT);
    t.same(exchange(60), LOCAL);
    set('wwan0', SILENT);
    t.same(exchange(20), LOCAL);
  }
});

t.test('nodes behind different NATs use them only while no relay works', async (t) => {
  for (const seed of seeds(2)) {
    const { world } = site(seed, VPN[0], VPN[1]);
    const kinds = () => [world.kind('server', 'till'), world.kind('till', 'server')];
    world.gapMs('server', 'till', 30);
    t.same(kinds(), ['relay', 'relay']);
    world.blocks = (...ends) => ends.includes('cloud');
    world.gapMs('server', 'till', 30);
    t.same(kinds(), ['udp', 'udp']);
    world.blocks = () => false;
    world.gapMs('server', 'till', 90);
    t.same(kinds(), ['relay', 'relay']);
  }
});

t.test(
  'a standby reaches a peer that nothing else does, and only while nothing does',
  async (t) => {
    for (const seed of seeds(2)) {
      const world = new PathsWorld(seed, {
        shop: { nat: 'port-restricted', backup: 'symmetric' },
        cloud: { relayBytesPerSecond: 0 },
        partner: {},
      });
      const { eth0, wwan0 } = world.node('shop').uplinks!;
      world.hasTcp = false;
      world.run(20);
      eth0.loses = (peer) => peer === 'partner';
      world.gapMs('shop', 'partner', 30);
      t.ok(world.gapMs('shop', 'partner', 10) <= 150, `seed ${seed}`);
      t.equal(activeUplink(world.node('shop').uplinkReport), 'eth0');
      eth0.loses = () => false;
      t.ok(world.gapMs('shop', 'partner', 60) <= 150);
      const { bytes } = wwan0;
      world.gapMs('shop', 'partner', 10);
      t.ok(wwan0.bytes - bytes < FRAMES_BYTES);
    }
  },
);
