import t from 'tap';
import { Subscribers } from '../../../src/features/routes/core/subscribers.js';
import { decodeGatewayMessage, KEEPALIVE } from '../../../src/features/routes/wire/messages.js';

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
