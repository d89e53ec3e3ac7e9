import t from 'tap';
import { acmeError } from '../../src/features/https/acme/io/client.ts';
import { seedCount } from '../support/seeds.ts';
import { CertificateWorld, DAY, HOUR, MINUTE, PRODUCTION, STAGING } from './certificates-world.ts';

const NAMES = ['a.test', 'b.test', 'c.test'];
const seeds = (count: number) => Array.from({ length: seedCount(count) }, (_, index) => index + 1);

t.test(
  'leaders that die at any step and have any clock get exactly one certificate for each period',
  async (t) => {
    let deaths = 0;
    for (const seed of seeds(12)) {
      const world = new CertificateWorld(seed);
      world.lifetimeMs = 12 * DAY;
      world.verdict = seed % 4 === 0 ? 'silent' : undefined;
      world.conditions = { death: 0.08, loss: 0, overload: 0, skewMs: 400 * DAY };
      for (let day = 0; day < 18; day++) {
        await world.run(DAY);
        if (!world.isServed('a.test')) t.fail(`seed ${seed}: no certificate on day ${day}`);
        if (world.prng.chance(0.5)) world.changeLeader();
      }
      t.strictSame([world.count('certificate'), world.violations], [3, []], `seed ${seed}`);
      deaths += world.deaths;
    }
    t.ok(deaths > 50);
  },
);

t.test(
  'no mix of deaths, failures, clocks and impatient users breaks a limit, and all names recover',
  async (t) => {
    const limits = new Set<string>();
    for (const seed of seeds(12)) {
      const world = new CertificateWorld(seed);
      const { prng } = world;
      world.lifetimeMs = 12 * DAY;
      world.conditions = {
        death: 0.03,
        loss: 0.03,
        overload: seed % 2 === 0 ? 0.02 : 0,
        skewMs: 30 * DAY,
      };
      for (let step = 0; step < 150; step++) {
        const name = NAMES[prng.nextBelow(NAMES.length)] ?? '';
        if (prng.chance(0.6)) world.request(name);
        if (prng.chance(0.1) && !world.broken.delete(name)) world.broken.add(name);
        if (prng.chance(0.1)) world.names = NAMES.filter(() => prng.chance(0.8));
        if (prng.chance(0.05))
          world.verdict = ([undefined, 'reached', 'silent', 'foreign'] as const)[prng.nextBelow(4)];
        if (prng.chance(0.1)) world.changeLeader();
        if (prng.chance(0.02)) world.loseOrders();
        // A row remembers the delay of only one issuer.
        if (seed % 2 === 1 && prng.chance(0.03))
          world.directory = prng.chance(0.5) ? STAGING : PRODUCTION;
        await world.run(prng.nextBelow(prng.chance(0.9) ? 2 * MINUTE : 6 * HOUR));
        limits.add(world.status(name)?.limit ?? '');
      }
      Object.assign(world, { names: NAMES, verdict: 'silent' });
      world.conditions = { death: 0, loss: 0, overload: 0, skewMs: 30 * DAY };
      world.broken.clear();
      await world.run(7 * DAY + HOUR);
      await world.run(HOUR);
      t.strictSame(
        [NAMES.filter((name) => !world.isServed(name)), world.violations],
        [[], []],
        `seed ${seed}`,
      );
    }
    t.equal(
      limits.size,
      4,
      `the limits of the week, the hour and the issuer were met: ${[...limits]}`,
    );
  },
);

t.test(
  'a stack that is removed and deployed again orders nothing, and its expired row goes',
  async (t) => {
    const world = new CertificateWorld(1);
    for (let round = 0; round < 20; round++) {
      world.names = round % 2 === 0 ? ['a.test'] : [];
      world.changeLeader();
      await world.run(HOUR);
    }
    t.equal(world.count('order'), 1);
    world.names = ['b.test'];
    world.verdict = 'silent';
    await world.run(89 * DAY);
    t.ok(world.isServed('a.test'));
    await world.run(2 * DAY);
    t.equal(world.state.row('certificate', 'a.test'), undefined);
    t.equal(world.count('order', 'a.test'), 1, 'an unused certificate is not renewed');
  },
);

t.test('a swarm at rest writes nothing, and one without names sends nothing', async (t) => {
  const world = new CertificateWorld(1);
  world.names = [];
  await world.run(DAY);
  t.strictSame([world.writes, world.requests], [0, 0]);
  world.names = NAMES;
  await world.run(MINUTE);
  const { writes, requests } = world;
  await world.run(DAY);
  t.equal(world.writes, writes);
  t.ok(world.requests - requests <= 4);
});

t.test('the check delays an order, and prevents it only without a proxy', async (t) => {
  for (const [verdict, patienceMs] of [
    ['reached', 0],
    ['silent', 20_000],
    ['unresolved', 5 * MINUTE],
    ['foreign', 5 * MINUTE],
    ['no-proxy', DAY],
  ] as const) {
    const world = new CertificateWorld(1);
    world.verdict = verdict;
    await world.run(patienceMs);
    t.equal(world.count('order'), 0, verdict);
    await world.run(15_000);
    t.equal(world.isServed('a.test'), verdict !== 'no-proxy', verdict);
    t.equal(world.status()?.unreached?.verdict, verdict === 'no-proxy' ? verdict : undefined);
  }
});

t.test('a record that is corrected at any time gives a certificate within 75 s', async (t) => {
  for (const afterMs of [MINUTE, 6 * MINUTE, 30 * MINUTE, 2 * HOUR, 3 * DAY]) {
    const world = new CertificateWorld(1);
    world.broken.add('a.test');
    await world.run(afterMs);
    t.match(world.status(), { isDue: true, unreached: { verdict: 'unresolved' } });
    world.broken.clear();
    await world.run(75_000);
    t.ok(world.isServed('a.test'), `after ${afterMs} ms`);
    world.broken.add('a.test');
    await world.run(11 * MINUTE);
    t.match(
      world.status(),
      { isDue: false, unreached: { verdict: 'unresolved' } },
      'it breaks later',
    );
  }
});

t.test(
  "a user's request ends the back-off and the check's delay, but not Retry-After",
  async (t) => {
    const world = new CertificateWorld(1);
    world.verdict = 'foreign';
    world.refusal = acmeError('rejectedIdentifier: no', { status: 400 });
    for (const requests of [1, 2]) {
      world.request();
      await world.run(MINUTE);
      t.equal(world.state.row('certificate', 'a.test')?.orders.length, requests);
    }
    world.refusal = acmeError('rateLimited: later', { status: 429, retryAfterMs: 2 * DAY });
    world.request();
    await world.run(MINUTE);
    world.refusal = undefined;
    world.request();
    world.changeLeader();
    await world.run(2 * DAY - 2 * MINUTE);
    t.match(world.status(), { failure: { reason: 'rateLimited: later' }, limit: /issuer/ });
    await world.run(3 * MINUTE);
    t.ok(world.isServed('a.test'));
  },
);

t.test('260 names stay within the limit of the account', async (t) => {
  const world = new CertificateWorld(1);
  world.names = Array.from({ length: 260 }, (_, index) => `host${index}.test`);
  world.verdict = 'silent';
  await world.run(HOUR);
  t.equal(world.count('certificate'), 250);
  world.changeLeader();
  await world.run(2 * HOUR);
  t.equal(world.count('order'), 250);
  await world.run(HOUR);
  t.strictSame([world.count('order'), world.count('certificate')], [260, 260]);
});

t.test('a certificate is renewed at two thirds of its life, and a short one at half', async (t) => {
  for (const [days, renewalDays] of [
    [90, 60],
    [12, 8],
    [9, 4.5],
  ] as const) {
    const world = new CertificateWorld(1);
    world.lifetimeMs = days * DAY;
    await world.run(MINUTE);
    const { notBeforeMs = 0, renewAtMs = 0 } = world.status() ?? {};
    t.equal(renewAtMs - notBeforeMs, renewalDays * DAY);
  }
});

const windowFrom = (startMs: number) => ({ suggestedWindow: { startMs, endMs: startMs + HOUR } });

/** Short runs keep the leader from oversleeping. */
async function runHours(world: CertificateWorld, hours: number): Promise<void> {
  for (let hour = 0; hour < hours; hour++) await world.run(HOUR);
}

t.test('a revoked certificate is replaced within hours, whatever fails', async (t) => {
  for (const seed of seeds(12)) {
    const world = new CertificateWorld(seed);
    let revokedAtMs = 0;
    world.advise = ({ notBeforeMs }) =>
      windowFrom(notBeforeMs < revokedAtMs ? revokedAtMs - DAY : notBeforeMs + 59 * DAY);
    world.conditions = { death: 0.05, loss: 0.05, overload: 0, skewMs: 30 * DAY };
    await world.run(3 * DAY);
    t.equal(world.count('certificate'), 1);
    revokedAtMs = world.nowMs;
    await runHours(world, 12);
    t.ok((world.status()?.notBeforeMs ?? 0) > revokedAtMs, `seed ${seed}`);
    await world.run(3 * DAY);
    t.strictSame([world.count('certificate'), world.violations], [2, []]);
  }
});

t.test('renewal information is polled as the issuer says, within limits', async (t) => {
  for (const [retryAfterMs, perDay] of [
    [undefined, 4],
    [2 * HOUR, 12],
    [7 * DAY, 2],
  ] as const) {
    const world = new CertificateWorld(1);
    world.advise = ({ notBeforeMs }) => ({ ...windowFrom(notBeforeMs + 50 * DAY), retryAfterMs });
    await world.run(MINUTE);
    const { writes } = world;
    await runHours(world, 23);
    t.strictSame([world.queriesMs.length, world.writes], [perDay, writes]);
  }
});

t.test('a failed query changes nothing, and a late window does not delay', async (t) => {
  const world = new CertificateWorld(1);
  const renewalDay = () => {
    const { notBeforeMs = 0, renewAtMs = 0 } = world.status() ?? {};
    return Math.floor((renewAtMs - notBeforeMs) / DAY);
  };
  world.advise = ({ notBeforeMs }) => windowFrom(notBeforeMs + 50 * DAY);
  await world.run(MINUTE);
  for (const status of [404, 500, 503]) {
    world.advise = () => {
      throw acmeError('no', { status, retryAfterMs: 20 * HOUR });
    };
    const before = world.queriesMs.length;
    await runHours(world, 20);
    t.equal(world.queriesMs.length - before, 1, 'Retry-After holds');
    t.strictSame([renewalDay(), world.status()?.isDue], [50, false]);
  }
  world.advise = ({ notBeforeMs }) => windowFrom(notBeforeMs + 89 * DAY);
  await runHours(world, 20);
  t.strictSame([renewalDay(), world.count('order')], [60, 1]);
});

t.test('an issuer that calls every certificate overdue causes no flood', async (t) => {
  const world = new CertificateWorld(1);
  world.advise = () => windowFrom(0);
  await runHours(world, 5);
  t.equal(world.count('order'), 2);
  await world.run(6 * DAY);
  t.strictSame([world.isServed('a.test'), world.violations], [true, []]);
});

t.test('another profile replaces the certificate, unless the issuer lacks it', async (t) => {
  const world = new CertificateWorld(1);
  for (const [profile, orders] of [
    [undefined, 1],
    ['typo', 1],
    ['short', 2],
    [undefined, 3],
  ] as const) {
    world.profile = profile;
    await world.run(MINUTE);
    t.strictSame([world.count('order'), world.status()?.isDue], [orders, profile === 'typo']);
  }
});

t.test("Let's Encrypt is not asked for a name that is not public", async (t) => {
  const world = new CertificateWorld(1);
  const refused = ['wiki', 'wiki.lan', 'a.localhost', 'nas.home.arpa', 'a.b.internal'];
  const accepted = ['lan.example.org', 'test.homes'];
  world.names = [...refused, ...accepted];
  world.directory = 'https://acme-v02.api.letsencrypt.org/directory';
  await world.run(HOUR);
  t.strictSame(
    world.names.filter((name) => world.status(name)?.failure?.isFinal),
    refused,
  );
  t.strictSame(
    world.names.filter((name) => world.count('order', name) > 0),
    accepted,
  );
  world.directory = PRODUCTION;
  await world.run(HOUR);
  t.ok(
    world.names.every((name) => world.isServed(name)),
    'a private issuer may certify them',
  );
});

t.test('certificates of one day are renewed without a gap', async (t) => {
  const world = new CertificateWorld(1);
  world.lifetimeMs = DAY;
  for (let hour = 0; hour < 15 * 24; hour += 4) {
    await world.run(4 * HOUR);
    if (!world.isServed('a.test')) t.fail(`no certificate in hour ${hour}`);
  }
  t.ok(world.count('certificate') <= 31);
});

t.test(
  'an order that stalls is a failure after ten minutes, and is replaced after a day',
  async (t) => {
    const world = new CertificateWorld(1);
    world.isStalled = true;
    await world.run(11 * MINUTE);
    t.match(world.status()?.failure?.reason, /not completed/);
    world.isStalled = false;
    await world.run(2 * DAY);
    t.strictSame([world.count('order'), world.isServed('a.test')], [2, true]);
  },
);

t.test('a change of the issuer replaces the certificate, which is served until then', async (t) => {
  const world = new CertificateWorld(1);
  world.directory = STAGING;
  await world.run(MINUTE);
  world.directory = PRODUCTION;
  world.refusal = acmeError('serverInternal', { status: 500 });
  await world.run(MINUTE);
  t.match(world.status(), { issuer: STAGING, isDue: true, failure: { reason: 'serverInternal' } });
  world.refusal = undefined;
  await world.run(5 * MINUTE);
  t.match(world.status(), { issuer: PRODUCTION, isDue: false, failure: undefined });
});

t.test('a failed check is repeated while many other names are ordered', async (t) => {
  const world = new CertificateWorld(1);
  world.broken.add('a.test');
  await world.run(5_000);
  t.equal(world.status()?.unreached?.verdict, 'unresolved');
  world.names = ['a.test', ...Array.from({ length: 100 }, (_, index) => `n${index}.test`)];
  await world.run(5_000);
  world.broken.clear();
  await world.run(20_000);
  t.equal(world.status()?.unreached, undefined);
  t.ok(world.count('certificate') < 50, 'the other orders have not ended');
});

t.test('rotations leave no account of an old key at any issuer, whatever fails', async (t) => {
  for (const seed of seeds(12)) {
    const world = new CertificateWorld(seed);
    world.conditions = { death: 0.08, loss: 0.1, overload: 0, skewMs: 0 };
    for (let round = 0; round < 4; round++) {
      world.directory = world.prng.chance(0.5) ? STAGING : PRODUCTION;
      await world.run(DAY);
      for (let count = world.prng.nextBelow(3); count > 0; count--) {
        world.rotate();
        await world.run(world.prng.nextBelow(3_000));
      }
    }
    await world.run(8 * DAY);
    t.ok(world.validated.size > 0);
    world.rotate();
    world.names = [];
    world.conditions.loss = 1;
    const before = world.requests;
    await world.run(HOUR);
    t.ok(world.requests - before < 100, 'an absent issuer is asked ever more rarely');
    world.conditions.loss = 0.1;
    await world.run(DAY);
    t.strictSame([[...world.validated], world.view().account?.held], [[], []], `seed ${seed}`);
    // A rotation abandons the open orders of its account.
    t.strictSame(
      world.violations.filter((text) => !text.startsWith('a second order')),
      [],
    );
  }
});
