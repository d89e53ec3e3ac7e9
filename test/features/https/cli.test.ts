import t from 'tap';
import { describeOpenRoutes } from '../../../src/features/https/cli/routes.ts';
import type { RouteStatus } from '../../../src/features/https/wire/route-status.ts';

const route = (host: string, state: RouteStatus['state'], reason?: string): RouteStatus => ({
  host,
  state,
  reason,
  path: '/',
  service: 'web',
  port: 80,
  certificate: 'auto',
  scheme: 'http',
});

t.test('a wait for many names shows its progress, and the name with a fault', async (t) => {
  const [served, changing] = [route('a.test', 'served'), route('b.test', 'changing', 'node1')];
  t.equal(describeOpenRoutes([served]), undefined);
  t.equal(describeOpenRoutes([changing]), 'http://b.test: changing: node1');
  const waiting = [route('c.test', 'uncertified'), route('d.test', 'uncertified', 'no record')];
  t.equal(
    describeOpenRoutes([served, changing, ...waiting]),
    'http://d.test: waiting for a certificate: no record (1/4 ready)',
  );
});
