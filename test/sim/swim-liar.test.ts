/** One member keeps lying about another. The cases of `test/e2e/stolen-worker.test.ts` do so with real sockets. */
import t from 'tap';
import { HEARSAY_INCARNATION_MAX } from '../../src/gossip/core/hearsay.ts';
import { INCARNATION_MAX, type MemberUpdate } from '../../src/gossip/wire/update.ts';
import { at, id, packet, update } from '../gossip/core/swim-notation.ts';
import { detectionMs, type Link, names, QUIET, SwimWorld } from './swim-world.ts';

const [LIAR, VICTIM] = ['n2', 'n3'];
const HONEST = names(6).filter((name) => name !== LIAR);
const ELSEWHERE = at('10.9.9.9');

type Lie = Omit<Partial<MemberUpdate>, 'incarnation'> & { readonly incarnation?: number };

function open(link: Link = {}): SwimWorld {
  const world = new SwimWorld({ ...QUIET, seed: 1 });
  world.hub = 'n1';
  world.links.set(VICTIM, link);
  for (const name of names(6)) world.start(name, name === 'n1' ? [] : ['n1']);
  world.run(40_000);
  world.seen.length = 0;
  return world;
}

const entryAt = (world: SwimWorld, by: string) =>
  world
    .node(by)
    .core.updates()
    .find(({ member }) => member === VICTIM);

/** Tells everybody the lie ten times a second, by default at an incarnation that beats the last refutation. */
function tell(world: SwimWorld, lie: Lie, forMs: number, afterEach = () => {}): void {
  const source = { ...world.node(LIAR).endpoint, member: LIAR };
  const { endpoint } = world.roster.get(VICTIM)!;
  for (const endMs = world.nowMs + forMs; world.nowMs < endMs; world.run(world.nowMs + 100)) {
    for (const to of HONEST) {
      const incarnation = (entryAt(world, to)?.incarnation ?? 0) + 1000;
      const messages = ['n4', 'n5'].map((reporter) => {
        const update = { member: VICTIM, state: 'alive', endpoint, incarnation, reporter, ...lie };
        return { kind: 'update', update: update as MemberUpdate } as const;
      });
      world.input(to, { kind: 'packet', source, packet: packet(LIAR, messages) });
    }
    afterEach();
  }
}

const LIES: Record<string, Lie> = {
  'is suspect': { state: 'suspect' },
  'is silent': { state: 'suspect', silent: true },
  'is dead': { state: 'dead', ageSeconds: 1e6 },
  'is exiting': { state: 'suspect', exited: true },
  'has exited': { state: 'dead', exited: true },
  'has left': { state: 'left' },
  'has moved': { endpoint: ELSEWHERE },
  'is silent elsewhere': { state: 'suspect', silent: true, endpoint: ELSEWHERE },
  'is dead at the last incarnation': { state: 'dead', incarnation: INCARNATION_MAX },
  'is dead just before it': { state: 'dead', incarnation: INCARNATION_MAX - 1 },
};

for (const [name, lie] of Object.entries(LIES))
  for (const link of [{}, { nat: 'symmetric', delayMs: 100 }] as const)
    t.test(`a liar says that a member${link.nat ? ' behind NAT' : ''} ${name}`, async (t) => {
      const world = open(link);
      const harm = new Set<string>();
      tell(world, lie, 10_000, () => {
        for (const by of HONEST) {
          const { exited, endpoint, incarnation } = entryAt(world, by)!;
          if (
            exited ||
            endpoint.address === ELSEWHERE.address ||
            incarnation > 2 * HEARSAY_INCARNATION_MAX
          )
            harm.add(by);
        }
      });
      world.run(world.nowMs + 10_000);
      t.strictSame([...harm, ...world.seen.filter(({ to }) => to === 'dead' || to === 'left')], []);
      t.ok(world.isConverged());
      t.strictSame([...world.liars], [LIAR], 'only the liar is reported');
      if (link.nat) return;
      world.powerOff(VICTIM);
      t.ok(detectionMs(world, [VICTIM]) < 3_000, 'a real loss is still detected');
    });

for (const [name, lie] of Object.entries({ ...LIES, 'is at its old address': {} }))
  for (const address of [undefined, '10.0.9.1'])
    t.test(
      `a member restarts at ${address ?? 'its address'} while a liar says that it ${name}`,
      async (t) => {
        const world = open();
        tell(world, lie, 2_000);
        world.kill(VICTIM);
        tell(world, lie, 5_000);
        const entries = () => HONEST.map((by) => entryAt(world, by));
        const isKept = (one?: MemberUpdate) =>
          one && one.state !== 'left' && one.endpoint.address !== ELSEWHERE.address;
        t.ok(entries().every(isKept), 'it keeps its grace period');
        world.start(VICTIM, ['n1'], address);
        tell(world, lie, 10_000);
        const { endpoint } = world.node(VICTIM);
        t.strictSame(
          entries().filter(
            (one) => one?.state === 'dead' || one?.endpoint.address !== endpoint.address,
          ),
          [],
        );
      },
    );

t.test('a member that starts does not believe what the liar says first', async (t) => {
  for (const lie of [{ state: 'dead' }, { endpoint: ELSEWHERE }] as const) {
    const world = open();
    world.start('n6', ['n1']);
    tell(world, lie, 100, () => t.equal(entryAt(world, 'n6'), undefined));
    t.has(entryAt(world, 'n6'), { endpoint: world.node(VICTIM).endpoint });
  }
});

t.test('invented members do not fill the table', async (t) => {
  const world = open();
  for (let i = 0; i < 100; i++) tell(world, { member: id(`x${i}`), endpoint: ELSEWHERE }, 1);
  const active = world
    .node('n1')
    .core.updates()
    .filter(({ state }) => state !== 'dead');
  t.ok(active.length < 80, `${active.length}`);
});

t.test('a member that only the managers miss is not taken to have left', async (t) => {
  const world = open();
  world.roster.set(VICTIM, { ...world.roster.get(VICTIM)!, isDown: true });
  tell(world, { state: 'left' }, 2_000);
  t.notOk(world.seen.some(({ to }) => to === 'left'));
});

t.test('a liar cannot make a restarting member forgotten', async (t) => {
  const world = open();
  world.kill(VICTIM);
  world.run(world.nowMs + 5_000);
  tell(world, { state: 'dead', ageSeconds: 1e6 }, 100);
  world.run(world.nowMs + 15_000);
  t.ok(HONEST.every((by) => world.node(by).core.stats().membersForgotten === 0));
});

t.test("a member's new address wins, although a liar has used up its refutations", async (t) => {
  const world = open();
  world.kill(VICTIM);
  world.start(VICTIM, ['n1'], '10.0.9.1');
  const { endpoint } = world.roster.get(VICTIM)!;
  const messages = [1, 2, 3].map(
    (n) =>
      ({ kind: 'update', update: { ...update(`${VICTIM} alive ${10 * n}`), endpoint } }) as const,
  );
  const source = { ...world.node(LIAR).endpoint, member: LIAR };
  world.input(VICTIM, { kind: 'packet', source, packet: packet(LIAR, messages) });
  tell(world, { incarnation: 1e6 }, 10_000);
  t.ok(HONEST.every((by) => entryAt(world, by)?.endpoint.address === '10.0.9.1'));
});

t.test('a manager that is behind does not undo a move', async (t) => {
  const world = open();
  const stale = { ...update(`${VICTIM} alive 1000`), endpoint: world.node(VICTIM).endpoint };
  world.move(VICTIM, '10.0.9.1');
  world.run(world.nowMs + 100);
  const source = { ...world.node('n1').endpoint, member: 'n1' };
  const sent = packet('n1', [{ kind: 'update', update: stale }]);
  world.input('n4', { kind: 'packet', source, packet: sent });
  t.equal(entryAt(world, 'n4')?.endpoint.address, '10.0.9.1');
});
