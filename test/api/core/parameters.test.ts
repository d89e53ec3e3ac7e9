import t from 'tap';
import { flagOf, requestedVersion } from '../../../src/api/core/parameters.js';

t.test('reads query parameters like Docker', async (t) => {
  const query = new URLSearchParams('a=1&b=0&c=False&d=yes&e=&version=12&bad=-1');
  const flags = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => flagOf(query, name));
  t.same(flags, [true, false, false, true, false, false]);
  t.equal(requestedVersion(query, 'node'), 12);
  t.throws(() => requestedVersion(new URLSearchParams('version=x'), 'node'), {
    message: "invalid node version 'x'",
  });
});
