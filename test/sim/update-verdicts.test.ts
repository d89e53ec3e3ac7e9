/** A site with a volume gets good and bad versions, while leaders come and go and a user intervenes. */
import t from 'tap';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import type { ServiceSpec, UpdateConfig } from '../../src/model/service-model.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';
import { serviceId, serviceSpec } from '../control/store/core/commands.ts';
import { networkId, networkSpec } from '../control/support.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import type { SimProgram } from './cluster/node.ts';
import { ClusterWorld, type Conditions } from './cluster/world.ts';

t.setTimeout(300_000);

const ID = serviceId(1);
const serving = { tcp: [], udp: [], httpPort: 80 };
const stuck = (answer?: number, worksMs = 0, readyMs = Infinity): SimProgram => ({
  serving,
  unready: { answer, worksMs, readyMs },
});
const PROGRAMS: Record<string, SimProgram> = {
  first: { serving },
  second: { serving },
  crash: { serving, crashAfterMs: 1000 },
  broken: stuck(500),
  deaf: stuck(),
  gateway: stuck(502),
  migrating: stuck(500, 200_000, 200_000),
  slow: stuck(undefined, 200_000, 200_000),
  hanging: stuck(500, 100_000),
};
const CONDITIONS: Conditions = {
  timing: { stepMs: [5, 300], stopMs: [10, 2000], runMs: [0, 0] },
  delayMs: [1, 100],
  lossChance: 0,
  repeatChance: 0.2,
  commitMs: [1, 30],
  detectionMs: [500, 4000],
  electionMs: [100, 400],
  skewMs: 0,
};

/** An explicit action, or the default for a volume with lasting data or for one that is declared free. */
type Action = NonNullable<UpdateConfig['failureAction']> | 'lasting' | 'scratch';

class Site {
  readonly world: ClusterWorld;
  readonly programs = { ...PROGRAMS };
  readonly #spec: ServiceSpec;

  constructor(seed: number, action: Action = 'scratch', image = 'first') {
    const world = new ClusterWorld(seed, { orchestrator: Orchestrator, conditions: CONDITIONS });
    this.world = world;
    world.changeLeader(1);
    world.store.apply([{ kind: 'network_create', id: networkId(1), spec: networkSpec('net') }], 0);
    const node = world.addNode(nodeOf('a'));
    node.programs = this.programs;
    node.isUnchecked = () => this.service.updateStatus?.isUnchecked === true;
    this.#spec = serviceSpec('web', {
      labels: {
        'shoal.http.host': 'blog.test',
        ...(action === 'scratch' && { 'shoal.volumes': 'free' }),
      },
      mode: { kind: 'replicated', replicas: 1 + (seed % 2) },
      task: {
        container: { image, mounts: [{ type: 'volume', source: 'data', target: '/d' }] },
        networks: [{ target: networkId(1) }],
      },
      ...(action !== 'lasting' &&
        action !== 'scratch' && { update: { parallelism: 1, failureAction: action } }),
    });
    world.commit(() => [{ kind: 'service_create', id: ID, spec: this.#spec }]);
    this.run(20_000);
  }

  get service() {
    return this.world.store.service(ID)!;
  }

  get verdict() {
    return this.service.updateStatus?.verdict;
  }

  run(ms: number): this {
    this.world.time.run(this.world.time.nowMs + ms);
    return this;
  }

  /** Without `change`, this is a rollback. */
  write(change?: (spec: ServiceSpec) => ServiceSpec): this {
    this.world.commit(() => {
      const { version, spec } = this.service;
      return [
        {
          kind: 'service_update',
          id: ID,
          version,
          authFrom: 'spec',
          ...(change && { spec: change(spec) }),
        },
      ];
    });
    return this.run(1000);
  }

  deploy(image: string): this {
    const { task } = this.#spec;
    return this.write(() => ({
      ...this.#spec,
      task: { ...task, container: { ...task.container, image } },
    }));
  }

  relabel(): this {
    return this.write((spec) => ({
      ...spec,
      labels: { ...spec.labels, at: `${this.world.time.nowMs}` },
    }));
  }

  continueAnyway(): this {
    this.world.commit(() => [{ kind: 'service_continue', id: ID }]);
    return this.run(1000);
  }

  /** Returns the verdict and the version after two elections. */
  settle(ms = 450_000): string {
    const { world } = this;
    for (const endMs of [25_000, ms / 3])
      world.time.after(world.within([0, endMs]), () => world.changeLeader());
    const { state, finding, rolledBackFor, isRollback } = this.run(ms).verdict ?? {};
    const { image } = this.service.spec.task.container;
    return [isRollback && 'rollback', state, (finding ?? rolledBackFor)?.cause, image]
      .filter(Boolean)
      .join(' ');
  }
}

const SEEDS = Array.from({ length: fuzzRuns(4) }, (_, at) => at + 1);
const BACK = 'rollback completed task-failed first';

for (const [image, ...outcomes] of [
  // By default without lasting data, with an explicit rollback, and with `pause`, the default for lasting data.
  ['second', 'completed', 'completed', 'completed'],
  ['migrating', 'completed', 'completed', 'completed'],
  ['slow', 'completed', 'completed', 'completed'],
  ['crash', BACK, BACK, 'paused task-failed'],
  ['broken', BACK, BACK, 'held task-overdue'],
  ['hanging', BACK, BACK, 'held task-overdue'],
  ['deaf', 'held task-overdue', BACK, 'held task-overdue'],
  ['gateway', 'held task-overdue', BACK, 'held task-overdue'],
] as const)
  t.test(`the version ${image}`, async (t) => {
    for (const [at, action] of (['scratch', 'rollback', 'pause', 'lasting'] as const).entries())
      for (const seed of SEEDS) {
        const site = new Site(seed, action).deploy(image);
        // A write that changes no task must not change the outcome.
        if (seed % 4 > 1) site.relabel();
        const outcome = outcomes[Math.min(at, 2)];
        const expected = outcome === BACK ? BACK : `${outcome} ${image}`;
        t.equal(site.settle(), expected, `${action}, seed ${seed}`);
        if (site.verdict?.state !== 'held') continue;
        t.equal(site.verdict.isDown, seed % 2 ? undefined : true, 'a second replica keeps serving');
        t.strictSame(site.verdict.steps, ['wait', 'continue', 'rollback']);
        const { version } = site.service;
        t.equal(site.run(60_000).service.version, version, 'a hold costs no writes');
      }
  });

t.test('"continue anyway" changes neither the rollback nor the next update', async (t) => {
  for (const seed of SEEDS) {
    const site = new Site(seed).deploy('deaf').run(seed > 2 ? 130_000 : 0);
    t.equal(site.continueAnyway().settle(60_000), 'completed not-serving deaf');
    t.equal(site.service.updateStatus?.isUnchecked, undefined);
    t.equal(site.relabel().write().settle(60_000), 'rollback completed first');
    t.equal(site.deploy('broken').settle(), BACK);
    t.equal(site.deploy('crash').continueAnyway().settle(), BACK, 'a crash still counts');
  }
});

t.test('a rollback does not complete while the restored version is down', async (t) => {
  for (const seed of SEEDS)
    for (const outage of ['closed', 'errors'] as const) {
      const site = new Site(seed).deploy('second').run(30_000);
      site.programs['first'] = { serving, outage: { kind: outage, forMs: 100_000 } };
      t.equal(site.write().settle(60_000), 'rollback held not-serving first');
      t.equal(site.verdict?.isDown, true);
      t.equal(site.settle(90_000), 'rollback completed first');
    }
});

t.test('a service that has never served has nothing to roll back to', async (t) => {
  const site = new Site(2, 'rollback', 'crash');
  site.programs['second'] = {};
  t.equal(site.deploy('second').settle(), 'paused task-failed second');
  t.match(site.verdict?.remedy, /there is none to roll back to/);
});

t.test(
  'after any series of bad versions and interventions, a rollback returns to the good one',
  async (t) => {
    for (let seed = 1; seed <= fuzzRuns(16); seed++) {
      const site = new Site(seed, 'pause');
      const { prng } = site.world;
      for (let step = 0; step < 4; step++) {
        site.deploy(['broken', 'deaf', 'gateway', 'hanging'][prng.nextBelow(4)]!);
        if (prng.chance(0.5)) site.settle(prng.nextBelow(150_000));
        if (prng.chance(0.5)) site.continueAnyway().run(prng.nextBelow(30_000));
        if (prng.chance(0.5)) site.relabel();
      }
      t.equal(site.write().settle(90_000), 'rollback completed first', `seed ${seed}`);
    }
  },
);
