import t from 'tap';
import { compareApiVersions, splitVersion } from '../../../src/api/core/version.ts';

t.test('splits the version off the path', async (t) => {
  t.same(splitVersion('/v1.45/nodes'), { version: '1.45', route: '/nodes' });
  t.same(splitVersion('/v1.57/nodes'), { version: '1.57', route: '/nodes' });
  t.same(splitVersion('/v1.24/nodes'), { version: '1.24', route: '/nodes' });
  for (const path of ['/nodes', '/volumes', '/v1.45', '/vx/nodes', '/v1.45x/nodes', '']) {
    t.same(splitVersion(path), { version: '1.45', route: path });
  }
});

t.test("refuses unsupported versions with Docker's message", async (t) => {
  t.throws(() => splitVersion('/v1.99/info'), {
    message: 'client version 1.99 is too new. Maximum supported API version is 1.57',
  });
  t.throws(() => splitVersion('/v1.9/info'), {
    message:
      'client version 1.9 is too old. Minimum supported API version is 1.24, please upgrade your client to a newer version',
  });
});

t.test('compares versions numerically', async (t) => {
  t.ok(compareApiVersions('1.9', '1.24') < 0);
  t.equal(compareApiVersions('1.45', '1.45.0'), 0);
  t.ok(compareApiVersions('2.0', '1.99') > 0);
});
