import t from 'tap';
import { parseAccessEntry, REFUSALS } from '../../../src/features/https/core/access-log.ts';
import { RequestCounter } from '../../../src/features/https/core/request-counter.ts';
import { withoutStrayAttempts } from '../../../src/health/problems/node/outcomes.ts';
import { EXPECTED_MS, StrayFilter } from '../../../src/model/outcomes.ts';

function requestOf(client_ip: string, [status, text]: readonly [number, string], duration = 0) {
  const request = { client_ip, method: 'GET', host: 'a.test', uri: '/' };
  return parseAccessEntry(
    JSON.stringify({ ts: 1, duration, status, size: text.length + 1, request }),
  )!;
}

t.test('a failure counts if its peer has worked, or if several fail', async (t) => {
  const filter = new StrayFilter(3);
  const counted = [...'aaabca'].map((peer) => filter.addFailure(peer, 0));
  t.strictSame(counted, [false, false, false, false, true, true]);
  filter.addServed('d', 0);
  t.notOk(filter.addFailure('a', 61_000));
  t.ok(filter.addFailure('d', 61_000));
  t.notOk(filter.addFailure('d', EXPECTED_MS));
});

t.test('one absent destination is no failure of the way out', async (t) => {
  const to = (address: string, reached: 'never' | 'before') => ({
    address,
    port: 1,
    ageMs: 0,
    reached,
  });
  const [absent, lost] = [to('a', 'never'), to('b', 'before')];
  t.strictSame(withoutStrayAttempts([absent, absent, absent, lost]), [lost]);
  t.equal(withoutStrayAttempts([absent, lost, to('c', 'never')]).length, 3);
});

t.test('one limited client is a stray, and a client that is shut out is none', async (t) => {
  const counter = new RequestCounter();
  counter.isStray(requestOf('a', [200, '']), 0);
  t.ok(counter.isStray(requestOf('a', [429, '']), 0));
  t.notOk(counter.isStray(requestOf('b', [429, '']), 0));
  t.notOk(counter.isStray(requestOf('a', REFUSALS.denied), 100_000));
});

t.test("the proxy's own 503 is no error of a new version", async (t) => {
  const counter = new RequestCounter();
  counter.add(requestOf('a', REFUSALS.network), 5000);
  counter.add(requestOf('b', REFUSALS.network, 0.01), 5000);
  counter.add(requestOf('c', [503, 'Busy.']), 5000);
  const update = { service: 'web', update: '1', ageMs: 2000, runningMs: 2000 };
  t.strictSame(counter.countErrors(update, 5000).after[0], { requests: 3, errors: 2 });
});
