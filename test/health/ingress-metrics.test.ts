import t from 'tap';
import { withoutIdlePorts } from '../../src/health/metrics/node/ingress-metrics.ts';

t.test('the unused ports of a large range have no series', async (t) => {
  const port = (serviceName: string, key: number, more = {}) =>
    ({ serviceName, key, open: true, accepted: 0, refusals: { denied: 0 }, ...more }) as never;
  const special = [{ accepted: 1 }, { open: false }, { refusals: { denied: 1 } }];
  const range = Array.from({ length: 1000 }, (_, at) => port('rtp', at, special[at - 500]));
  t.strictSame(
    withoutIdlePorts([...range, port('web', 8080)]).map(({ key }) => key),
    [...Array(32).keys(), 500, 501, 502, 8080],
  );
});
