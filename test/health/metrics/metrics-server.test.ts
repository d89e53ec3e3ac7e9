import { request } from 'node:http';
import t from 'tap';
import { Metrics } from '../../../src/base/io/metrics.ts';
import { serveMetrics } from '../../../src/health/metrics/node/metrics-server.ts';
import { freePort } from '../../support/free-port.ts';

function get(port: number, path: string): Promise<{ status: number; body: string }> {
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path }, (response) => {
      let body = '';
      response.on('data', (chunk) => {
        body += chunk;
      });
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body }));
    })
      .on('error', reject)
      .end();
  });
}

t.test('reads metrics when they are scraped', async (t) => {
  const metrics = new Metrics();
  let drops = 3;
  metrics.add({
    name: 'shoal_drops_total',
    help: 'drops',
    kind: 'counter',
    labelNames: ['reason'],
    read: () => [{ labels: { reason: 'looped' }, value: drops }],
  });
  metrics.add({
    name: 'shoal_members',
    help: 'members',
    kind: 'gauge',
    read: () => [{ value: 2 }],
  });
  t.match(await metrics.text(), 'shoal_drops_total{reason="looped"} 3');
  drops = 5;
  const text = await metrics.text();
  t.match(text, 'shoal_drops_total{reason="looped"} 5', 'not accumulated over scrapes');
  t.match(text, 'shoal_members 2');
  t.match(text, /^nodejs_eventloop_lag_seconds /m);
  t.notMatch(
    text,
    'nodejs_eventloop_lag_p99',
    'omits statistics that include the sampling interval',
  );
});

t.test('serves metrics and health', async (t) => {
  const port = await freePort();
  let ok = true;
  const server = await serveMetrics(
    { host: '127.0.0.1', port },
    {
      contentType: 'text/plain',
      metrics: async () => 'm 1\n',
      health: () => ({ ok, detail: { ok } }),
    },
  );
  t.teardown(() => server.close());
  t.strictSame(await get(port, '/metrics'), { status: 200, body: 'm 1\n' });
  t.equal((await get(port, '/healthz')).status, 200);
  ok = false;
  t.equal((await get(port, '/healthz')).status, 503);
  t.equal((await get(port, '/x')).status, 404);
  await t.rejects(
    serveMetrics(
      { host: '127.0.0.1', port },
      { contentType: '', metrics: async () => '', health: () => ({ ok, detail: {} }) },
    ),
    { code: 'SWARM_PORT_TAKEN', message: `process ${process.pid}` },
    'names the process that uses the port',
  );
});
