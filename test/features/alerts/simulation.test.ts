/** Three managers' notifiers, one store and one receiver, on virtual time. Times are minutes unless named otherwise. */
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { type Delivery, Notifier } from '../../../src/features/alerts/core/notifier.ts';
import type { Message } from '../../../src/features/alerts/wire/message.ts';
import type { Problem } from '../../../src/health/problems/index.ts';
import { applyRecord, configure, OPEN_ALERTS_MAX } from '../../../src/model/alerts/state.ts';
import { ALERT_SETTINGS, makeAlert } from './samples.ts';

const STEP = 0.25;
const OK = { error: '' };

const problem = (name: string, more: Partial<Problem> = {}): Problem => ({
  ...makeAlert(name),
  code: 'tasks_crashing',
  isFirstSeen: false,
  evidence: [],
  effects: [],
  remedy: 'fix it',
  ...more,
});

class World {
  row = configure(undefined, { settings: ALERT_SETTINGS, era: 0 }, 1);
  managers = [0, 1, 2].map(() => new Notifier(0));
  leader = 0;
  hasQuorum = true;
  isWritable = true;
  response: Delivery = OK;
  latency = 0;
  now = 0;
  attempts = 0;
  heartbeats = 0;
  writes = 0;
  readonly received: (Message & { at: number })[] = [];
  #inFlight: { at: number; manager: Notifier; message: Message; response: Delivery }[] = [];

  get events(): string[] {
    return this.received.flatMap(({ firing, resolved, notice }) => [
      ...(notice ? [notice] : []),
      ...firing.map(({ object }) => `+${object.name}`),
      ...resolved.map(({ object }) => `-${object.name}`),
    ]);
  }

  /** Restarts a manager, unless it is between sending and recording, where a duplicate is allowed. */
  restart(index: number): void {
    if (this.#inFlight.length === 0) this.managers[index] = new Notifier(0);
  }

  run(minutes: number, problems: readonly Problem[] = []): this {
    for (const end = this.now + minutes; this.now < end; this.now += STEP) this.#step(problems);
    return this;
  }

  #step(problems: readonly Problem[]): void {
    const { hasQuorum, response, now } = this;
    for (const [index, manager] of this.managers.entries()) {
      if (index !== this.leader) {
        manager.standBy(this.row);
        continue;
      }
      const seen = { hasQuorum, problems, isHidden: () => !hasQuorum };
      const { message, isHeartbeatDue } = manager.observe(this.row, seen, now * 60_000);
      if (isHeartbeatDue) {
        this.heartbeats++;
        manager.finishHeartbeat(OK);
      }
      if (message === undefined) continue;
      this.attempts++;
      this.#inFlight.push({ at: now + this.latency, manager, message, response });
      if (!response.error) this.received.push({ ...message, at: now });
    }
    for (const one of this.#inFlight.filter(({ at }) => at <= now))
      one.manager.finishMessage(this.row, one.message, one.response, now * 60_000);
    this.#inFlight = this.#inFlight.filter(({ at }) => at > now);
    for (const manager of this.managers) {
      const record = hasQuorum && this.isWritable && manager.nextRecord(this.row);
      if (!record) continue;
      this.row = applyRecord(this.row, record);
      manager.finishRecord(record);
      this.writes++;
    }
  }
}

const web = [problem('web')];

t.test('a lasting problem costs two messages and two writes, and a glitch none', async (t) => {
  t.has(new World().run(2, web).run(58), { attempts: 0, writes: 0, heartbeats: 60 });
  const world = new World().run(60, web).run(60);
  t.strictSame(world.events, ['+web', '-web']);
  t.strictSame(
    world.received.map(({ at }) => at),
    [2, 61.75],
  );
  t.equal(world.writes, 2);
});

t.test('a flapping crash loop is one alert', async (t) => {
  for (const [on, off] of [
    [0.25, 0.25],
    [0.25, 1.5],
    [1, 5],
  ] as const) {
    const world = new World();
    while (world.now < 120)
      world
        .run(on, web)
        .run(off)
        .run(on, [problem('web', { code: 'tasks_missing' })])
        .run(off);
    t.strictSame(world.events, ['+web']);
    t.strictSame(world.run(31).events, ['+web', '-web']);
  }
  const slow = new World();
  while (slow.now < 240) slow.run(4, web).run(6);
  t.strictSame(slow.events, ['+web', '-web', '+web'], 'slow flapping is damped after one relapse');
});

t.test('a warning that becomes a lasting failure is sent again', async (t) => {
  const warning = [problem('web', { severity: 'warning' })];
  const world = new World().run(5, warning).run(0.5, web).run(10, warning);
  t.strictSame(world.events, ['+web']);
  t.strictSame(world.run(5, web).run(5, warning).run(5, web).events, ['+web', '+web']);
});

t.test(
  'a second partition is sent, but a crash loop that moves between nodes is not',
  async (t) => {
    const object = { kind: 'swarm', name: 'swarm' } as const;
    const lost = (nodes: string) =>
      problem(nodes, { code: 'partition', object, nodes: [...nodes] });
    const world = new World().run(5, [lost('ab')]).run(30, [lost('ab'), lost('cd')]);
    t.strictSame(world.events, ['+swarm', '+swarm']);
    t.equal(world.run(30, [lost('abcdefghijk')]).attempts, 3);
    const on = (node: string) => [problem('web', { nodes: [node] })];
    t.strictSame(new World().run(5, on('a')).run(5, on('b')).events, ['+web']);
  },
);

t.test('an election every minute neither silences nor repeats an alert', async (t) => {
  const world = new World();
  for (let term = 0; term < 30; term++) world.run(1, web).leader = term % 3;
  t.strictSame(world.events, ['+web']);
});

t.test('a store that accepts no writes neither silences nor repeats an alert', async (t) => {
  const world = Object.assign(new World(), { isWritable: false }).run(30, web);
  t.strictSame(world.events, ['+web']);
  Object.assign(world, { isWritable: true, leader: 1 });
  t.strictSame(world.run(10, web).run(5).events, ['+web', '-web']);
});

t.test('a lost quorum stops the heartbeat, and the next leader resolves it', async (t) => {
  const world = new World().run(5, web);
  Object.assign(world, { hasQuorum: false, leader: 1, heartbeats: 0 });
  t.equal(world.run(30, [problem('swarm', { code: 'no_leader' })]).heartbeats, 0);
  Object.assign(world, { hasQuorum: true, leader: 2 });
  t.strictSame(world.run(10, web).events, ['+web', '+swarm', '-swarm']);
});

t.test(
  'a failing receiver is recorded, retried with backoff, and told what it missed',
  async (t) => {
    for (const [leader, events] of [
      [0, ['resumed', '-web']],
      [1, ['resumed']],
    ] as const) {
      const world = Object.assign(new World(), { response: { error: 'down' } })
        .run(10, web)
        .run(50);
      t.has(world, {
        row: { errors: { webhook: 'down' } },
        attempts: 14,
        heartbeats: 3,
        writes: 1,
      });
      Object.assign(world, { response: OK, leader }).run(10);
      t.strictSame([world.events, world.row.errors.webhook], [events, '']);
      t.ok(world.heartbeats > 3);
    }
    const response = { error: 'busy', retryAfterMs: Infinity };
    t.equal(
      Object.assign(new World(), { response }).run(90, web).attempts,
      2,
      'Retry-After is capped',
    );
  },
);

t.test('a slow receiver gets one request at a time, and delays no heartbeat', async (t) => {
  t.has(Object.assign(new World(), { latency: 20 }).run(10, web), { attempts: 1, heartbeats: 10 });
});

t.test('a restore is announced once, and current problems are sent again', async (t) => {
  const world = new World().run(5, [...web, problem('db')]);
  world.managers = [new Notifier(1), new Notifier(1)];
  world.run(10, web).leader = 1;
  t.strictSame(world.run(10, web).events, ['+web', '+db', 'restored', '-db', '+web']);
});

t.test('only a new receiver starts afresh', async (t) => {
  const { row } = new World().run(5, web);
  const change = (more: object) =>
    configure(row, { settings: { ...ALERT_SETTINGS, ...more }, era: 0 }, 2);
  t.equal(change({ afterMs: 5000 }).open.length, 1);
  const late = { generation: row.generation, opened: row.open, closed: [] };
  t.strictSame(applyRecord(change({ webhook: 'http://other.test' }), late).open, []);
});

t.test('floods are grouped and bounded', async (t) => {
  const many = Array.from({ length: 1100 }, (_, i) => problem(`s${i}`));
  const burst = new World().run(5, many);
  t.strictSame([burst.attempts, burst.row.open.length], [1, OPEN_ALERTS_MAX]);
  const churn = new World();
  for (let i = 0; i < 120; i++) churn.run(1, many.slice(i, i + 4));
  t.ok(churn.attempts <= 6 + 120 / 6, `${churn.attempts} messages`);
  const { events } = churn.run(20);
  t.strictSame(
    many.slice(3, 120).filter(({ object }) => !events.includes(`-${object.name}`)),
    [],
  );
});

t.test(
  'seeded elections, restarts and receiver faults: each outage is reported exactly once',
  async (t) => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = new Prng(seed);
      const world = new World();
      const outages = ['a', 'b', 'c', 'd'].map((name) => ({
        name,
        from: random.nextBelow(60),
        period: random.chance(0.5) ? STEP : 3 * STEP,
      }));
      while (world.now < 180) {
        const { now } = world;
        if (random.chance(0.04)) world.leader = random.nextBelow(3);
        if (random.chance(0.02)) world.restart(random.nextBelow(3));
        world.response = random.chance(0.3) ? { error: 'down' } : OK;
        world.latency = STEP * random.nextBelow(3);
        const names = outages
          .filter(({ from, period }) => now >= from && now < from + 60 && now % period === 0)
          .map(({ name }) => name);
        if (now % 20 < 1) names.push('glitch');
        world.run(
          STEP,
          names.map((name) => problem(name)),
        );
      }
      t.strictSame(
        world.events.filter((event) => event !== 'resumed').sort(),
        ['+a', '+b', '+c', '+d', '-a', '-b', '-c', '-d'],
        `seed ${seed}`,
      );
    }
  },
);
