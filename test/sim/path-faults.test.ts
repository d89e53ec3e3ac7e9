/** Injected faults on simulated paths. `blocks` stands in for the injector. */
import t from 'tap';
import { FaultEffects } from '../../src/data-process/fault-effects.ts';
import type { AllowedRoutes } from '../../src/dataplane/paths/index.ts';
import { seedCount } from '../support/seeds.ts';
import { type NodePlan, PathsWorld } from './paths-world.ts';

const TRIO = { a: {}, b: {}, r: {} };
const behind = (nat: NodePlan['nat']) => ({ a: { nat }, b: { nat }, r: {} });
const LAYOUTS: Record<string, Record<string, NodePlan>> = {
  vxlan: TRIO,
  udp: behind('port-restricted'),
  relay: behind('symmetric'),
  tcp: { ...behind('symmetric'), r: { relayBytesPerSecond: 0 } },
};
const FRAME = Buffer.alloc(100);
const seeds = Array.from({ length: seedCount(1) }, (_, i) => i + 1);

class FaultWorld extends PathsWorld {
  /** Directions such as `ab`. */
  cuts: readonly string[] = [];
  readonly #effects = { a: new FaultEffects(), b: new FaultEffects() };

  constructor(seed: number, plans: Record<string, NodePlan> = TRIO) {
    super(seed, plans);
    this.blocks = (from, to) => this.cuts.includes(from + to);
    this.run(20);
  }

  inject(cuts: readonly string[], allowed?: AllowedRoutes, isActive = true): void {
    this.cuts = isActive ? cuts : [];
    for (const [node, effects] of Object.entries(this.#effects)) {
      const peers = cuts.filter((cut) => cut[0] === node).map((cut) => cut[1]!);
      const fault = { id: 'f', isActive, affectsPaths: true };
      const faults = [allowed ? { ...fault, restriction: { allowed, peers } } : fault];
      effects.step({ kind: 'faults', faults }, this.nowMs);
    }
    this.#apply();
  }

  end(nodes: readonly ('a' | 'b')[] = ['a', 'b']): void {
    for (const node of nodes) {
      this.cuts = this.cuts.filter((cut) => cut[0] !== node);
      this.#effects[node].step({ kind: 'faults', faults: [] }, this.nowMs);
    }
    this.#apply();
  }

  /** Sends two frames a second in each direction. @returns How many have arrived. */
  pass(seconds: number, ...directions: string[]): number[] {
    for (let tick = 0; tick < 2 * seconds; tick++) {
      for (const [from, to] of directions) this.send(from!, to!, FRAME);
      this.run(0.5);
      this.#apply();
    }
    const arrived = [...'abr'].flatMap((to) =>
      this.node(to)
        .frames.splice(0)
        .map(({ peer }) => peer + to),
    );
    return directions.map((one) => arrived.filter((other) => other === one).length);
  }

  get kinds(): string[] {
    return [this.kind('a', 'b'), this.kind('b', 'a')];
  }

  #apply(): void {
    for (const [node, effects] of Object.entries(this.#effects)) {
      effects.step({ kind: 'timeout' }, this.nowMs);
      for (const effect of effects.takeReady())
        if (effect.kind !== 'forget-fault') this.step(node, effect);
    }
  }
}

for (const [kind, plans] of Object.entries(LAYOUTS))
  t.test(`a partition of all paths between nodes that use ${kind}`, async (t) => {
    for (const seed of seeds) {
      const world = new FaultWorld(seed, plans);
      t.same(world.kinds, [kind, kind]);
      world.inject(['ab', 'ba'], 'none');
      t.same(world.pass(45, 'ab', 'ba', 'ar', 'rb'), [0, 0, 90, 90], 'only the bridge is reached');
      t.same([...world.node('a').carrier.takeFaultDrops()], [['b', 90]]);
      world.end();
      world.pass(6);
      t.same(world.kinds, [kind, kind], 'the paths are as before');

      world.inject(['ab'], 'none');
      t.same(world.pass(45, 'ab', 'ba'), [0, 90], 'one way');
      world.end();
      world.pass(6);
      t.same(world.kinds, [kind, kind]);
      t.same(world.pass(1, 'ab', 'ba'), [2, 2]);
    }
  });

t.test('total loss on all paths is not routed around, and a passable link is used', async (t) => {
  for (const kind of ['vxlan', 'udp']) {
    const world = new FaultWorld(1, LAYOUTS[kind]);
    world.inject(['ab', 'ba'], 'direct');
    t.same(world.pass(40, 'ab', 'ba'), [0, 0], kind);
    world.cuts = [];
    world.pass(15);
    t.same(
      [world.kinds, world.pass(1, 'ab', 'ba')],
      [
        [kind, kind],
        [2, 2],
      ],
    );
  }
});

t.test('a broken link is routed around, and leaves no hold-down however often', async (t) => {
  for (const seed of seeds)
    for (const cuts of [['ab', 'ba'], ['ab']]) {
      const world = new FaultWorld(seed);
      for (let round = 0; round < 6; round++) {
        world.inject(cuts);
        world.pass(15);
        t.same(world.kinds, ['relay', 'relay']);
        // The nodes do not end their parts at the same moment.
        world.end(['b']);
        world.pass(round / 2);
        world.end(['a']);
        world.pass(3);
        t.same(world.kinds, ['vxlan', 'vxlan'], `seed ${seed}, round ${round}`);
      }
    }
});

t.test('an injected flapping link is damped until the fault ends', async (t) => {
  const world = new FaultWorld(1);
  for (let flap = 0; flap < 10; flap++) {
    world.inject(['ab', 'ba'], undefined, flap % 2 === 0);
    world.pass(15);
  }
  t.same(world.kinds, ['relay', 'relay']);
  world.end();
  world.pass(3);
  t.same(world.kinds, ['vxlan', 'vxlan']);
});

t.test('real flapping is damped after a fault, and its hold-down outlasts one', async (t) => {
  const world = new FaultWorld(1);
  const injectBriefly = () => {
    world.inject(['ab', 'ba']);
    world.pass(5);
    world.end();
    world.pass(10);
  };
  injectBriefly();
  for (let flap = 0; flap < 12; flap++) {
    world.cuts = flap % 2 === 0 ? ['ab', 'ba'] : [];
    world.pass(15);
  }
  t.same(world.kinds, ['relay', 'relay']);
  injectBriefly();
  t.same(world.kinds, ['relay', 'relay']);
});

t.test('loss, round-trip time, MTU and GSO verdicts end with the fault', async (t) => {
  const world = new FaultWorld(1);
  const node = world.node('a');
  world.inject([]);
  Object.assign(node, { mtuBytes: 1300, segment: () => [] });
  world.pass(30);
  world.step('a', { kind: 'check-gso', peers: ['b'] });
  world.pass(10);
  Object.assign(world, { loss: 0.1, delayMs: 100 });
  world.pass(200);
  const evaluate = () => {
    const { loss, rttMs = 0, mtuBytes, isGsoOff = false } = world.report('a', 'b');
    return [loss > 0, rttMs > 100, mtuBytes, isGsoOff];
  };
  t.same(evaluate(), [true, true, 1300, true]);
  Object.assign(node, { mtuBytes: 1500, segment: world.node('b').segment });
  Object.assign(world, { loss: 0, delayMs: 10 });
  world.end();
  world.pass(2);
  t.same(evaluate(), [false, false, 1500, false]);
});
