import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';
import { checkedService, resultsOf, ServiceProbe, untilReached } from './support/service-probe.ts';
import { cliMust } from './support/swarm-cli.ts';

const skip = skipUnless('lab', 'curl');

t.test('ports, VIPs and names exclude an unhealthy task until it recovers', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3 });
  await lab.createNetwork('mesh');
  const manage = (...args: readonly string[]) => cliMust(lab, 'node1', ...args);
  await manage(...checkedService('web', '--network', 'mesh', '--publish', '8080:80'));
  await manage(...checkedService('db', '--network', 'mesh', '--endpoint-mode', 'dnsrr'));
  const { netns: client } = await lab.addEndpoint(t, 'node2', 'mesh', { name: 'client' });
  const probe = new ServiceProbe(lab, client);
  /** @param count Connections to each port and VIP. */
  const probes = (count: number) => ({
    'port at node1': probe.byPort('node1', 8080, count),
    'port at node2': probe.byPort('node2', 8080, count),
    'port at node3': probe.byPort('node3', 8080, count),
    VIP: probe.byVip('web', count),
    'tasks.web': probe.byName('tasks.web', 'web'),
    'db without a VIP': probe.byName('db', 'db'),
    'SRV of web': probe.bySrv('_80._tcp.web'),
  });
  const untilAll = (slots: string) => untilReached(slots, () => probes(3));
  const request = async (slot: number, path: string) => {
    for (const task of [`web.${slot}`, `db.${slot}`])
      t.match(await probe.request(task, path), new RegExp(`^${slot} `), `${task} responds`);
  };

  await untilAll('123');
  await request(2, '/fail');
  t.comment(`excluded after ${await untilAll('13')} ms`);
  for (const [name, slots] of Object.entries(await resultsOf(probes(12))))
    t.equal(slots, '13', `${name}: stays excluded`);
  const states = await manage('service', 'ps', '--format', '{{.CurrentState}}', 'web');
  t.equal(states.match(/^Running/gm)?.length, 3, 'the unhealthy task still runs');

  await request(2, '/recover');
  t.comment(`included after ${await untilAll('123')} ms`);

  for (const slot of [1, 2, 3]) await request(slot, '/fail');
  await until('one of three unhealthy tasks is excluded', EVENT_TIMEOUT_MS, async () =>
    Object.values(await resultsOf(probes(3))).every((slots) => slots.length === 2),
  );
});
