import dns from 'node:dns';
import { isIP } from 'node:net';
import t from 'tap';
import { ROUND_TRIP_MS_MAX } from '../../../src/base/io/dial-host.ts';
import { until } from '../../support/until.ts';
import { World } from '../manager/managers.ts';

t.test('a worker reaches one of several managers, although each connect is slow', async (t) => {
  await World.run({ managers: 1 }, async (world) => {
    const { identity, session } = await world.worker();
    await session.close();
    const { lookup } = dns;
    t.capture(dns, 'lookup', (name, options, done) => {
      if (isIP(name)) return lookup(name, options, done);
      setTimeout(done, 1.1 * ROUND_TRIP_MS_MAX, null, [{ address: '127.0.0.1', family: 4 }]);
    });
    const port = world.remotes()[0]?.port ?? 0;
    const named = ['a.test', 'b.test'].map((address) => ({ address, port }));
    const slow = await world.session(identity, world.folder('slow'), named);
    t.ok(await until('it has a session', 60_000, () => slow.connected));
  });
});
