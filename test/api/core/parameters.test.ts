import t from 'tap';
import {
  flagOf,
  GRACE_MS_MAX,
  parseStop,
  requestedVersion,
} from '../../../src/api/core/parameters.ts';

t.test('reads query parameters like Docker', async (t) => {
  const query = new URLSearchParams('a=1&b=0&c=False&d=yes&e=&version=12&bad=-1');
  const flags = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => flagOf(query, name));
  t.same(flags, [true, false, false, true, false, false]);
  t.equal(requestedVersion(query, 'node'), 12);
  t.throws(() => requestedVersion(new URLSearchParams('version=x'), 'node'), {
    message: "invalid node version 'x'",
  });
});

t.test('the grace period of a stop always fits a timer', async (t) => {
  const parse = (query: string) => parseStop(new URLSearchParams(query));
  t.strictSame(parse('t=&signal='), {});
  t.strictSame(parse('t=0'), { graceMs: 0 });
  t.strictSame(parse('t=7&signal=SIGHUP'), { signal: 'SIGHUP', graceMs: 7000 });
  for (const seconds of ['-1', '9'.repeat(15)])
    t.strictSame(parse(`t=${seconds}`), { graceMs: GRACE_MS_MAX });
  t.ok(GRACE_MS_MAX < 2 ** 31, 'a longer timer would fire immediately');
  for (const seconds of ['1.5', '1e3', '-', '5s', '9'.repeat(16)])
    t.throws(() => parse(`t=${seconds}`), {
      message: `invalid value for t: '${seconds}': use a whole number of seconds`,
    });
});
