import { setImmediate as nextTurn } from 'node:timers/promises';

import t from 'tap';
import { rollOut, type SiteOutcome } from '../../../src/features/fleets/cli/rollout.ts';
import { SteadyClock } from '../../../src/features/fleets/core/steady-clock.ts';
import { planWork } from '../../../src/features/fleets/core/work.ts';
import { findReturnTarget } from '../../../src/model/fleets/releases.ts';
import { fc } from '../../support/properties.ts';

const BEHAVIOURS = ['passes', 'fails', 'offline', 'lost', 'returns', 'relapses'] as const;
type Behaviour = (typeof BEHAVIOURS)[number];
type Site = { name: string; isCanary: boolean; behaviour: Behaviour; turns: number };

async function run(sites: readonly Site[], parallel: number, failuresMax: number) {
  const events: { site: Site; what: 'start' | 'assign' | 'withdraw' | SiteOutcome['kind'] }[] = [];
  let [busy, peak] = [0, 0];
  const result = await rollOut(
    sites,
    { parallel, failuresMax },
    {
      async deploy(site) {
        const isFirst = !events.some((one) => one.site === site);
        events.push({ site, what: 'start' });
        peak = Math.max(peak, ++busy);
        for (let turn = 0; turn <= site.turns; turn++) await nextTurn();
        busy--;
        const outcome: SiteOutcome = (
          {
            passes: { kind: 'passed' },
            relapses: { kind: 'passed' },
            fails: { kind: 'failed', cause: 'exit 1' },
            offline: { kind: 'offline', isWritten: false },
            lost: { kind: 'offline', isWritten: isFirst },
            returns: isFirst
              ? ({ kind: 'offline', isWritten: false } as const)
              : ({ kind: 'passed' } as const),
          } as const
        )[site.behaviour];
        events.push({ site, what: outcome.kind });
        return outcome;
      },
      async findRelapses(passed) {
        const found = passed.filter(
          (site) =>
            site.behaviour === 'relapses' &&
            !events.some((one) => one.site === site && one.what === 'failed'),
        );
        await nextTurn();
        const news = found.filter(
          (site) => !events.some((one) => one.site === site && one.what === 'failed'),
        );
        events.push(...news.map((site) => ({ site, what: 'failed' as const })));
        return news.map((site) => ({ site, cause: 'exit 1' }));
      },
      assign: async (site) => void events.push({ site, what: 'assign' }),
      withdraw: async (site) => void events.push({ site, what: 'withdraw' }),
    },
  );
  const sitesWith = (what: string) =>
    events.filter((one) => one.what === what).map(({ site }) => site);
  return { ...result, events, peak, sitesWith };
}

const anySites = fc
  .array(
    fc.record({
      isCanary: fc.constantFrom(false, false, false, false, true),
      behaviour: fc.constantFrom<Behaviour>('passes', 'passes', 'passes', ...BEHAVIOURS),
      turns: fc.nat(3),
    }),
    { maxLength: 12 },
  )
  .map((all) => all.map((one, at) => ({ ...one, name: `s${at}` })));

t.test('the invariants of a rollout hold for any mix of sites', async (t) => {
  const ends = new Set<string>();
  const holds = (condition: boolean, what: string) => {
    if (!condition) throw new Error(what);
  };
  await fc.assert(
    fc.property(
      anySites,
      fc.integer({ min: 1, max: 4 }),
      fc.nat(2),
      async (sites, parallel, max) => {
        const { events, peak, sitesWith, stoppedBy, failures } = await run(sites, parallel, max);
        ends.add(stoppedBy ?? 'finished');
        holds(peak <= parallel, 'at most the given number at a time');
        for (const [at, { site, what }] of events.entries()) {
          const before = events.slice(0, at);
          const count = (kind: string) => before.filter((one) => one.what === kind).length;
          if (what !== 'start' && what !== 'assign') continue;
          holds(count('failed') <= max, 'nothing starts beyond the limit');
          if (what === 'assign')
            holds(!events.slice(at).some((one) => one.what === 'start'), 'offline sites are last');
          if (site.isCanary || !sites.some(({ isCanary }) => isCanary)) continue;
          holds(
            before.some((one) => one.site.isCanary && one.what === 'passed'),
            'a canary has passed',
          );
          holds(
            !before.some((one) => one.site.isCanary && one.what === 'failed'),
            'no canary has failed',
          );
        }
        const withdrawn = sitesWith('withdraw');
        holds(failures.length === sitesWith('failed').length, 'each failure is reported');
        holds(
          sitesWith('failed').every((one) => withdrawn.includes(one)),
          'failed sites are rolled back',
        );
        holds(
          sitesWith('passed').every(
            (one) => withdrawn.includes(one) === (one.behaviour === 'relapses'),
          ) || stoppedBy === 'canary-failed',
          'good sites stay',
        );
        if (stoppedBy === undefined) {
          const done = [
            ...sitesWith('passed').filter(({ behaviour }) => behaviour !== 'relapses'),
            ...sitesWith('failed'),
            ...sitesWith('assign'),
          ];
          holds(
            done.length === sites.length && new Set(done).size === sites.length,
            'each site once',
          );
          return;
        }
        holds(sitesWith('assign').length === 0, 'a stopped rollout assigns nothing');
        const lost = sitesWith('offline').filter(({ behaviour }) => behaviour === 'lost');
        holds(
          lost.every((one) => withdrawn.includes(one)),
          'a lost site does not keep a stopped release',
        );
        holds(failures.length > 0 || stoppedBy === 'canary-offline', 'offline sites fail nothing');
      },
    ),
    { numRuns: 1_500 },
  );
  t.strictSame([...ends].sort(), ['canary-failed', 'canary-offline', 'failures', 'finished']);
});

t.test(
  'without a canary, a release that fails everywhere reaches one site more than the limit',
  async (t) => {
    const sites = Array.from({ length: 30 }, (_, at) => ({
      name: `s${at}`,
      isCanary: false,
      behaviour: 'fails' as const,
      turns: 1,
    }));
    for (const max of [0, 3])
      t.equal((await run(sites, 10, max)).sitesWith('start').length, max + 1);
    t.equal(
      (
        await run(
          sites.map((one) => ({ ...one, behaviour: 'passes' })),
          10,
          0,
        )
      ).peak,
      10,
    );
  },
);

const site = (release: number | undefined, hasChanges: boolean, more = {}) => ({
  status: {
    state: 'serving' as const,
    isModified: false,
    isHeld: false,
    servingSinceMs: 0,
    ...(release && { release }),
    ...more,
  },
  deployment: { hasChanges },
  history: { releases: [{ outcome: 'succeeded' as const, ...more }] },
});
const plan = (newest: number, sites: readonly ReturnType<typeof site>[], canaries: string[] = []) =>
  planWork(
    {
      releases: [
        { number: newest, atMs: 0, sites: 0, images: [], changes: [], outcome: 'succeeded' },
      ],
      nowMs: 40,
    },
    sites.map((one, at) => ({ ...one, name: 'abc'[at] ?? '' })),
    new Set(canaries),
    60,
  );

t.test(
  'a repeated rollout does only what is left, and blames the release only where it is new',
  async (t) => {
    const [down, unconfirmed] = [
      { state: 'degraded', servingSinceMs: undefined },
      { outcome: 'unconfirmed' },
    ];
    for (const [title, sites, expected] of [
      ['nothing has changed', [site(7, false), site(7, false, down)], ''],
      ['a new release', [site(7, true), site(7, true, down), site(7, true)], 'a canary 60, c, b'],
      ['Ctrl-C at the canary', [site(7, false, unconfirmed), site(6, true)], 'a canary 20, b'],
      [
        'Ctrl-C at a broken site',
        [site(7, false), site(7, false), site(7, false, { ...down, ...unconfirmed })],
        'c',
      ],
      [
        'a new site while the canary is down',
        [site(7, false, down), site(7, false), site(undefined, true)],
        'c',
      ],
      [
        'an old canary that is down is not rolled back',
        [site(7, false, down), site(6, true)],
        'b, a canary 60 kept',
      ],
      [
        'another site had it first',
        [site(6, true), site(7, false), site(6, true)],
        'a canary 60, c',
      ],
      ['a held site', [site(7, false), site(6, true, { isHeld: true })], ''],
    ] as const) {
      const texts = plan(7, sites, ['a']).work.map(
        ({ name, isCanary, soakMs, isOnTrial }) =>
          `${name}${isCanary ? ` canary ${soakMs}` : ''}${isOnTrial ? '' : ' kept'}`,
      );
      t.equal(texts.join(', '), expected, title);
    }
  },
);

t.test("a step of the clock does not shorten a canary's time", async (t) => {
  /** The canary serves from minute 0, the clock steps in minute 10, and the rollout resumes in minute 30. */
  const findMinutesLeft = (stepMs: number) => {
    const clock = new SteadyClock();
    let [nowMs, steadyMs] = [0, 0];
    for (let minute = 0; minute <= 30; minute++) {
      nowMs = minute * 60_000 + (minute >= 10 ? stepMs : 0);
      steadyMs = clock.read(nowMs, minute * 60_000);
    }
    const sites = [
      { ...site(7, false), name: 'a' },
      { ...site(6, true), name: 'b' },
    ];
    const { work } = planWork({ releases: [], nowMs, steadyMs }, sites, new Set('a'), 3_600_000);
    return work[0]!.soakMs / 60_000;
  };
  const yearMs = 365 * 86_400_000;
  t.strictSame([0, 500, yearMs, -yearMs].map(findMinutesLeft), [30, 30, 40, 60]);
});

t.test('a repeated rollout keeps its number, and a changed file gets the next', async (t) => {
  for (const [title, newest, sites, number] of [
    ['the first', 0, [site(undefined, true)], 1],
    ['a changed file', 7, [site(7, true), site(7, true)], 8],
    ['a change at one site', 7, [site(7, false), site(7, true)], 8],
    ['after Ctrl-C', 7, [site(7, false), site(6, true)], 7],
    [
      'after Ctrl-C within a site',
      7,
      [site(7, false), site(7, true, { outcome: 'interrupted' })],
      7,
    ],
    ['a new site', 7, [site(7, false), site(undefined, true)], 7],
    ['only an offline site has it', 7, [site(6, false, { nextRelease: 7 }), site(6, true)], 7],
    ['undoing a manual change', 7, [site(7, false), site(7, true, { isModified: true })], 7],
    ['a new site after a failed canary', 7, [site(6, false), site(undefined, true)], 6],
    ['an older file', 7, [site(6, false), site(7, true)], 8],
    ['after a withdrawal', 7, [site(6, true), site(6, false)], 8],
  ] as const)
    t.equal(plan(newest, sites).release, number, title);
});

t.test('a site returns to what it ran, never to a failed or withdrawn release', async (t) => {
  const history = (
    [
      [4, 'succeeded'],
      [undefined, 'deployed'], // a manual fix
      [6, 'succeeded'],
      [4, 'succeeded'], // withdraws 6
      [7, 'rolled-back'],
      [8, 'interrupted'],
    ] as const
  ).map(([fleetRelease, outcome], at) => ({
    number: at + 1,
    outcome,
    origin: { kind: 'deploy' as const, ...(fleetRelease && { fleetRelease }) },
  }));
  const target = (goal: Parameters<typeof findReturnTarget>[1], count = history.length) =>
    findReturnTarget(history.slice(0, count), goal)?.number;
  t.equal(target({ before: 6 }, 3), 2, 'the manual fix is kept');
  t.equal(target({ before: 4, keeps: 2 }, 2), 2, 'undoing the manual fix has failed');
  t.equal(target({ before: 7 }), 4);
  t.equal(target({ before: 9 }), 4);
  t.equal(target({ before: 4 }), undefined);
  t.equal(target({ to: 6 }), 3, 'a withdrawn release can be named');
  t.equal(target({ to: 7 }), 4);
  t.equal(target({ to: 5 }, 3), 2, 'the site never had it');
});
