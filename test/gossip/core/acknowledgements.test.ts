import t from 'tap';
import {
  ACKNOWLEDGEMENT_WAITS_MAX,
  type AcknowledgementInput,
  Acknowledgements,
  REQUEST_FACTS_MAX,
} from '../../../src/gossip/core/acknowledgements.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

/** Drives a core and formats its output as short strings. */
class Driven {
  readonly core = new Acknowledgements();
  atMs = 0;

  constructor(...members: readonly string[]) {
    this.step({ kind: 'members', ids: members });
  }

  step(input: AcknowledgementInput): string[] {
    this.core.step(input, this.atMs);
    const { requests, settled } = this.core.takeReady();
    return [
      ...requests.map(({ request, member, facts }) => `${request}: ${member}? ${facts.join()}`),
      ...settled.map(({ id, missing, skipped, lacking }) =>
        [
          `${id} done`,
          ...missing.map((member) => `-${member}`),
          ...skipped.map((member) => `without ${member}`),
          ...lacking.map((member) => `lacking ${member}`),
        ].join(' '),
      ),
    ];
  }

  wait(id: number, ...facts: readonly string[]): string[] {
    return this.step({ kind: 'wait', id, facts, forMs: 5000 });
  }

  answer(request: number, ...facts: readonly string[]): string[] {
    return this.step({ kind: 'answers', answers: [{ request, facts }] });
  }

  /** Advances the time to the next deadline. */
  pass(): string[] {
    this.atMs = this.core.nextDeadlineMs() ?? this.atMs;
    return this.step({ kind: 'timeout' });
  }
}

t.test('a wait completes when all members have acknowledged all facts', async (t) => {
  const driven = new Driven('a', 'b');
  t.strictSame(driven.wait(1, 'x', 'y'), ['1: a? x,y', '2: b? x,y']);
  t.strictSame(driven.answer(1, 'x', 'y'), []);
  t.strictSame(driven.answer(2, 'x'), ['3: b? y'], 'requests the missing facts again');
  t.strictSame(driven.answer(3, 'y'), ['1 done']);
  t.equal(driven.core.nextDeadlineMs(), undefined);
  t.strictSame(driven.wait(2, 'x'), ['4: a? x', '5: b? x'], 'forgets facts without waits');
});

t.test('a wait without members completes immediately', async (t) => {
  t.strictSame(new Driven().wait(1, 'x'), ['1 done']);
});

t.test('two waits for one fact share a request', async (t) => {
  const driven = new Driven('a');
  driven.wait(1, 'x');
  t.strictSame(driven.wait(2, 'x'), []);
  t.strictSame(driven.answer(1, 'x'), ['1 done', '2 done']);
});

t.test('ignores members that die and includes members that join', async (t) => {
  const driven = new Driven('a', 'b');
  driven.wait(1, 'x');
  t.strictSame(driven.step({ kind: 'members', ids: ['a', 'c'] }), ['3: c? x']);
  driven.answer(1, 'x');
  t.strictSame(driven.answer(2, 'x'), [], 'ignores answers of removed members');
  t.strictSame(driven.step({ kind: 'members', ids: ['a'] }), ['1 done']);
});

t.test('retries failed requests with exponential backoff', async (t) => {
  const driven = new Driven('a');
  driven.wait(1, 'x');
  const pauses: number[] = [];
  for (let request = 1; request <= 6; request++) {
    const failedMs = driven.atMs;
    t.strictSame(driven.answer(request), []);
    t.strictSame(driven.pass(), [`${request + 1}: a? x`]);
    pauses.push(driven.atMs - failedMs);
  }
  t.strictSame(pauses, [50, 100, 200, 400, 800, 1000]);
  t.strictSame(driven.answer(7, 'x'), ['1 done']);
});

t.test('a timeout reports the missing members', async (t) => {
  const driven = new Driven('a', 'b');
  driven.wait(1, 'x');
  driven.answer(1, 'x');
  t.strictSame(driven.pass(), [], 'the request times out after four seconds');
  t.strictSame(driven.pass(), ['3: b? x']);
  t.strictSame(driven.pass(), ['1 done -b']);
  t.equal(driven.atMs, 5000);
});

t.test('sends up to four concurrent requests per member', async (t) => {
  const driven = new Driven('a');
  for (let id = 1; id <= 4; id++) t.strictSame(driven.wait(id, `x${id}`), [`${id}: a? x${id}`]);
  t.strictSame([driven.wait(5, 'x5'), driven.wait(6, 'x6')], [[], []]);
  t.strictSame(
    driven.answer(2, 'x2'),
    ['5: a? x5,x6', '2 done'],
    'the next request contains all missing facts',
  );
});

t.test('a canceled wait is not reported', async (t) => {
  const driven = new Driven('a');
  driven.wait(1, 'x');
  driven.step({ kind: 'cancel', id: 1 });
  t.strictSame(driven.answer(1, 'x'), []);
  t.equal(driven.core.waitCount, 0);
});

t.test('limits facts per request and concurrent waits', async (t) => {
  const driven = new Driven('a');
  const many = Array.from({ length: REQUEST_FACTS_MAX + 1 }, (_, i) => `f${i}`);
  const requests = driven.wait(0, ...many).map((request) => request.split(',').length);
  t.strictSame(requests, [REQUEST_FACTS_MAX, 1]);
  for (let id = 1; id < ACKNOWLEDGEMENT_WAITS_MAX; id++)
    driven.step({ kind: 'wait', id, facts: ['f0'], forMs: 5000, isDeferred: true });
  t.strictSame(driven.wait(-1, 'f0'), ['-1 done -a lacking a']);
});

t.test('every wait completes in time for arbitrary inputs', async () => {
  const name = fc.constantFrom('a', 'b', 'c');
  const input: fc.Arbitrary<AcknowledgementInput> = fc.oneof(
    fc.record({ kind: fc.constant('members' as const), ids: fc.array(name) }),
    fc.record({
      kind: fc.constant('answers' as const),
      answers: fc.array(
        fc.record({ request: fc.nat(20), facts: fc.array(fc.constantFrom('x', 'y', 'z')) }),
      ),
    }),
    fc.record({ kind: fc.constant('silent' as const), ids: fc.array(name) }),
    fc.record({ kind: fc.constant('cancel' as const), id: fc.nat(20) }),
    fc.constant({ kind: 'timeout' as const }),
    fc.record({
      kind: fc.constant('wait' as const),
      id: fc.constant(0),
      facts: fc.array(fc.constantFrom('x', 'y', 'z')),
      optional: fc.array(fc.constantFrom('z', 'o')),
      forMs: fc.nat(3000),
    }),
  );
  await fc.assert(
    fc.property(fc.array(fc.tuple(input, fc.nat(800)), { maxLength: 60 }), (inputs) => {
      const core = new Acknowledgements();
      const open = new Map<number, number>();
      let nowMs = 0;
      let ids = 0;
      const step = (wish: AcknowledgementInput) => {
        core.step(wish, nowMs);
        for (const { id } of core.takeReady().settled)
          if (!open.delete(id)) throw new Error(`${id} completed twice`);
        for (const [id, untilMs] of open) if (untilMs < nowMs) throw new Error(`${id} is late`);
        if (core.waitCount !== open.size) throw new Error('waits are lost');
        const nextMs = core.nextDeadlineMs();
        if (nextMs !== undefined && nextMs <= nowMs)
          throw new Error('the deadline is not in the future');
      };
      const passTo = (endMs: number) => {
        for (;;) {
          const nextMs = core.nextDeadlineMs();
          if (nextMs === undefined || nextMs > endMs) break;
          nowMs = nextMs;
          step({ kind: 'timeout' });
        }
        nowMs = endMs;
      };
      for (const [wish, pauseMs] of inputs) {
        passTo(nowMs + pauseMs);
        if (wish.kind === 'cancel') open.delete(wish.id);
        if (wish.kind === 'wait') {
          ids += 1;
          open.set(ids, nowMs + wish.forMs);
          step({ ...wish, id: ids });
        } else step(wish);
      }
      passTo(nowMs + 3000);
      if (open.size > 0) throw new Error('a wait never completes');
    }),
    { numRuns: fuzzRuns(300) },
  );
});

t.test('asks only the members that a wait concerns', async (t) => {
  const driven = new Driven('a', 'b');
  const among = new Set(['b', 'dead']);
  t.strictSame(driven.step({ kind: 'wait', id: 1, facts: ['x'], forMs: 5000, among }), ['1: b? x']);
  t.strictSame(driven.wait(2, 'x'), ['2: a? x']);
  t.strictSame(driven.answer(1, 'x'), ['1 done']);
  t.strictSame(driven.answer(2, 'x'), ['2 done']);
});

t.test('asks once for optional facts, and reports who lacks them', async (t) => {
  const driven = new Driven('a', 'b', 'c');
  const wait = { kind: 'wait', id: 1, facts: ['x'], optional: ['o'], forMs: 5000 } as const;
  t.strictSame(driven.step(wait), ['1: a? x,o', '2: b? x,o', '3: c? x,o']);
  t.strictSame([driven.answer(1, 'x', 'o'), driven.answer(2, 'x'), driven.answer(3)], [[], [], []]);
  t.strictSame(driven.pass(), ['4: c? x']);
  t.strictSame(driven.answer(4, 'x'), ['1 done lacking b lacking c']);
});

t.test('only a patient wait depends on a silent member', async (t) => {
  const driven = new Driven('a', 'b');
  driven.wait(1, 'x');
  driven.answer(1, 'x');
  t.strictSame(driven.step({ kind: 'silent', ids: ['b'] }), ['1 done without b']);
  const wait = { kind: 'wait', id: 2, facts: ['y'], forMs: 5000, waitsForSilent: true } as const;
  t.strictSame(driven.step(wait), ['3: a? y'], 'does not ask it');
  t.strictSame(driven.answer(3, 'y'), []);
  t.strictSame(driven.step({ kind: 'silent', ids: [] }), ['4: b? y']);
  t.strictSame(driven.answer(4, 'y'), ['2 done']);
});

t.test('confirms a stream of changes with few requests', async (t) => {
  const core = new Acknowledgements();
  const counts = { requests: 0, acknowledged: 0 };
  const step = (input: AcknowledgementInput, nowMs: number) => {
    core.step(input, nowMs);
    const { requests, settled } = core.takeReady();
    counts.requests += requests.length;
    counts.acknowledged += settled.filter(({ missing }) => missing.length === 0).length;
    if (requests.length > 0) step({ kind: 'answers', answers: requests }, nowMs);
  };
  step({ kind: 'members', ids: Array.from({ length: 30 }, (_, i) => `m${i}`) }, 0);
  for (let id = 0; id < 300; id++)
    step({ kind: 'wait', id, facts: [`f${id}`], forMs: 1000 }, id * 10);
  step({ kind: 'timeout' }, core.nextDeadlineMs() ?? 0);
  t.strictSame(
    counts,
    { requests: 30 * (6 + 20), acknowledged: 300 },
    'a burst, then one per 150 ms',
  );
});

t.test('deferred waits share a request', async (t) => {
  const driven = new Driven('a');
  t.strictSame(
    driven.step({ kind: 'wait', id: 1, facts: ['x'], forMs: 5000, isDeferred: true }),
    [],
  );
  t.strictSame(driven.wait(2, 'y'), ['1: a? x,y']);
});

t.test('canceling a wait leaves the members and the other waits alone', async (t) => {
  const driven = new Driven('a');
  driven.wait(1, 'x');
  driven.wait(2, 'x');
  for (const id of [1, 99]) t.strictSame(driven.step({ kind: 'cancel', id }), []);
  t.strictSame(driven.answer(1, 'x'), ['2 done']);
});

t.test('a confirmation counts only if it was requested, and is still awaited', async (t) => {
  const driven = new Driven('a');
  driven.wait(1, 'x');
  driven.wait(2, 'y');
  t.strictSame(driven.answer(1, 'x', 'y'), ['1 done']);
  driven.step({ kind: 'cancel', id: 2 });
  driven.answer(2, 'y');
  t.strictSame(driven.wait(3, 'y'), ['3: a? y'], 'the member may have restarted since');
});

t.test('a member is not asked again for facts that it has confirmed', async (t) => {
  const driven = new Driven('a', 'b');
  driven.wait(1, 'x');
  driven.answer(1, 'x');
  t.strictSame(driven.wait(2, 'x'), []);
  t.strictSame(driven.wait(3, 'x', 'y'), ['3: a? y', '4: b? y']);
  t.strictSame(driven.answer(2, 'x'), ['1 done', '2 done']);
  t.strictSame([driven.answer(4, 'y'), driven.answer(3, 'y')], [[], ['3 done']]);
});

t.test('full requests are exempt from the rate limit', async (t) => {
  const driven = new Driven('a');
  for (let id = 1; id <= 10; id++) {
    const facts = Array.from({ length: REQUEST_FACTS_MAX }, (_, i) => `${id}.${i}`);
    driven.wait(id, ...facts);
    t.strictSame(driven.answer(id, ...facts), [`${id} done`]);
  }
});

t.test('a silent member does not excuse a responsive one', async (t) => {
  const driven = new Driven('a', 'b');
  driven.step({ kind: 'silent', ids: ['b'] });
  const among = new Set(['a']);
  t.strictSame(driven.step({ kind: 'wait', id: 1, facts: ['x'], forMs: 5000, among }), ['1: a? x']);
});

t.test('a concerned member that lacks any optional fact is reported', async (t) => {
  const driven = new Driven('a', 'b');
  const among = new Set(['a']);
  driven.step({ kind: 'wait', id: 1, facts: ['x'], optional: ['o', 'p'], forMs: 5000, among });
  t.strictSame(driven.answer(1, 'x', 'o'), ['1 done lacking a']);
});
