import t from 'tap';
import { Subscribers } from '../../../src/data-process/routes/core/subscribers.ts';
import {
  decodeGatewayMessage,
  encodeGatewayMessage,
  KEEPALIVE,
} from '../../../src/data-process/routes/wire/messages.ts';

t.test('a node gets keepalives from a missed query until its subscription ends', async (t) => {
  const subscribers = new Subscribers();
  for (const vni of [1, 2]) subscribers.onQuery('gone', vni, 0);
  for (let nowMs = 0; nowMs <= 40_000; nowMs += 5000) {
    const wanted = nowMs >= 10_000 && nowMs <= 30_000 ? ['gone'] : [];
    t.strictSame(subscribers.listSilent(nowMs), wanted, `at ${nowMs} ms`);
    subscribers.onQuery('healthy', 1, nowMs);
  }
  t.strictSame(subscribers.list(40_000), [{ node: 'healthy', vni: 1, atMs: 40_000 }]);
});

t.test('a keepalive does not pass a health check', async (t) => {
  t.equal(decodeGatewayMessage(KEEPALIVE), undefined);
});

t.test('a resting node stays subscribed, and its keepalives end', async (t) => {
  const subscribers = new Subscribers();
  subscribers.onQuery('idle', 1, 0, true);
  const seconds = Array.from({ length: 360 }, (_, i) => 10 * i);
  t.strictSame(
    seconds.filter((at) => subscribers.listSilent(1000 * at).length > 0),
    [10, 20, 30],
  );
  t.strictSame(
    seconds.filter((at) => subscribers.takePings(1000 * at).length > 0),
    [60, 90, 120, 150, 180, 210, 240, 270, 300],
  );
  t.equal(subscribers.list(24 * 3_600_000).length, 1);
  t.equal(subscribers.list(25 * 3_600_000).length, 0);
});

t.test('a query encodes `mayRest` only if it is set', async (t) => {
  const [plain, resting] = [false, true].map((mayRest) => {
    const query = { kind: 'query', vni: 7, mayRest } as const;
    t.strictSame(decodeGatewayMessage(encodeGatewayMessage(query)), query);
    return encodeGatewayMessage(query).toString('hex');
  });
  t.strictSame([plain, resting], ['0000000007', '000000000701']);
});
