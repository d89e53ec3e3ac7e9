import type { Test } from 'tap';
import { curl } from '../../e2e/support/https.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { until } from '../../support/until.ts';

/** The data of 0.5 also has a pin, a scheduled job, and a service with a host name, its own certificate and a floating address. */
export async function checkAdditionsOf05(t: Test, lab: TestLab): Promise<void> {
  const volumes = await lab.shoal('node1', 'volume', 'ls', '--json');
  t.match(JSON.parse(volumes.stdout), [{ name: /^data$/, node: 'node1', pinnedBy: ['web.1'] }]);
  const changed = await lab.shoal('node1', 'service', 'update', '-d', '--env-add', 'A=1', 'hourly');
  t.match(changed, { code: 0 }, 'a schedule that is now refused may stay');
  t.match((await lab.shoal('node1', 'status', '--json')).stdout, 'is ambiguous', 'and is reported');
  t.match(await lab.call('node1', 'GET', '/services/hourly'), {
    Spec: { Labels: { 'shoal.schedule': '0 3 * * ? *' } },
    JobStatus: { Schedule: { NextRun: /:03:00Z$/ } },
  });
  const client = await lab.addHost(t, '10.213.0.200/24');
  for (const [address, url] of [
    ['10.213.0.11', 'https://shop.example.test'],
    ['10.213.0.100', 'http://10.213.0.100:8081'],
  ] as const) {
    const ask = async () => (await curl(client, address, url, '--insecure')).body;
    await until(`${url} answers`, 60_000, async () => (await ask()) === 'shop');
  }
}
