import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { RouterNamespaces } from '../../../src/features/routes/node/router-namespaces.ts';

t.test('a failed pass is logged, and does not prevent the next', async (t) => {
  const warnings: string[] = [];
  const log = { warn: (_: unknown, message: string) => warnings.push(message) };
  const swarm = { assignments: { attachments: [] } };
  const routers = new RouterNamespaces(
    { config: { dataDir: t.testdir() }, log } as never,
    swarm as never,
  );
  t.teardown(() => routers.close());
  routers.errors.set('removed-network', 'no address');
  const deletion = t.capture(routers.errors, 'delete', () => {
    throw new Error('failed');
  });
  routers.update();
  await setImmediate();
  t.same(warnings, ['route gateways not updated']);
  deletion.restore();
  routers.update();
  await setImmediate();
  t.equal(routers.errors.size, 0);
});
