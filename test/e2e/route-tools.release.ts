/** Deploys a stack with routes, and checks what the CLI's tools say about them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { FaultList } from '../../src/faults/index.ts';
import type { Overview } from '../../src/health/problems/index.ts';
import { runIp } from '../../src/lab/tools.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { driver, scratch } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { ask, LANS, startRouteLab, untilReply, WAIT_MS } from './support/route-lab.ts';

const skip = skipUnless('lab', 'nft');
const DEVICE = '192.168.1.50';
const REPLY = 'a 192.168.1.2';

t.test('the tools understand routes', { skip, timeout: 900_000 }, async (t) => {
  const { lab, siteA, addTask, addNetwork, changeRoutes } = await startRouteLab(t, [
    driver,
    driver,
  ]);
  const shoal = async (line: string, ...more: string[]) => {
    const { stdout, stderr } = await lab.shoal('node1', ...line.split(' '), ...more);
    return stdout + stderr;
  };
  const file = join(scratch(t), 'compose.json');
  const deploy = (via: string) => {
    const labels = { 'shoal.routes': LANS.map((lan) => `${lan} via ${via}`).join('\n') };
    const services = { idle: { image: 'host', command: ['true'], deploy: { replicas: 0 } } };
    const networks = { default: { enable_ipv6: true, attachable: true, labels } };
    writeFileSync(file, JSON.stringify({ services, networks }));
    return shoal('stack deploy --detach site -c', file);
  };
  const untilProblem = (code: string) =>
    until(code, WAIT_MS, async () => {
      const { problems } = (await lab.call('node1', 'GET', '/shoal/v1/overview')) as Overview;
      return problems.find((problem) => problem.code === code);
    });

  t.match(await deploy('typo'), /WARNING: network site_default: no node matches typo/);
  const Labels = {
    'shoal.reach': LANS.map((lan) => (lan.includes(':') ? lan : `${lan}:80`)).join(),
  };
  const reader = await addTask('reader', 'site_default', 'node1', { Labels });

  await t.test('a route gets its gateway from a deployment and a node label', async (t) => {
    t.match((await untilProblem('gateway_missing')).summary, /matches typo/);
    t.match(await shoal(`trace ${DEVICE}:80 --as reader`), /FAILED +gateway .*no node matches/);
    t.match(await deploy('site=a'), /Updating routes of network site_default .*add 192/);
    const filters = JSON.stringify({ type: ['network'], event: ['update'] });
    const query = new URLSearchParams({
      since: '1',
      until: `${Math.ceil(Date.now() / 1000)}`,
      filters,
    });
    t.match(await lab.call('node1', 'GET', `/events?${query}`), {
      Actor: { Attributes: { name: 'site_default' } },
    });
    await shoal('node update --label-add site=a node2');
    await untilReply(reader, DEVICE, REPLY);
    t.match(
      await shoal('status --brief'),
      /192.168.1.0\/24 +site_default +available +node2 active/,
    );
    t.match(await shoal('history --all'), /shoal\.routes[\s\S]*gateway_attach/);
    t.match(await shoal('status --all'), /networkRoutes:[\s\S]*192.168.1.0\/24/);
  });

  await t.test('trace, policy and flows', async (t) => {
    for (const target of [`${DEVICE}:80`, '[fd00:a:1::50]:80'])
      t.match(await shoal(`trace ${target} --as reader`), /node2 is ready[\s\S]*ok +reply/);
    t.match(await shoal(`trace ${DEVICE}:81 --as reader`), /FAILED +policy +denied/);
    t.match(await shoal('trace 192.168.2.50:80 --as reader'), /reader has no route to/);
    t.match(await shoal(`policy check reader ${DEVICE}:80`), /^allowed.*\n.* via node2/);
    t.equal(await ask(reader, DEVICE, { port: 81 }), 'rejected');
    // A new endpoint makes the gateway replace the rules that have recorded the denial.
    await addTask('late', 'site_default');
    const flows = await shoal('flows --swarm');
    t.match(flows, /reader +gateway:node2 .*80\/tcp/);
    t.match(flows, /reader +\S*192.168.1.50 .*81\/tcp .*denied/);
    t.match(await shoal('policy suggest --denied'), /shoal.reach=.*192.168.1.50(\/32)?:81/);
  });

  await t.test('faults hit and count routed traffic', async (t) => {
    for (const request of [
      { fault: `partition service:reader-address:${DEVICE}` },
      { fault: `partition address:${DEVICE}-service:reader`, 'one-way': true },
      { fault: 'partition node1-node2', plane: 'data', paths: 'all' },
    ]) {
      await lab.call('node1', 'POST', '/shoal/v1/faults', { faults: [{ ...request, for: '2m' }] });
      t.not(await ask(reader, DEVICE, { timeoutMs: 2000 }), REPLY, request.fault);
      if (request.fault.includes(DEVICE))
        t.equal(await ask(reader, 'fd00:a:1::50'), 'a fd00:a:1::2', 'other addresses pass');
      await until('packets are counted', WAIT_MS, async () => {
        const { faults } = (await lab.call('node1', 'GET', '/shoal/v1/faults')) as FaultList;
        return faults.some(({ state, affected }) => state === 'active' && affected?.count);
      });
      await lab.call('node1', 'DELETE', '/shoal/v1/faults');
      await untilReply(reader, DEVICE, REPLY);
    }
  });

  await t.test('failed gateways and conflicts are problems', async (t) => {
    await runIp(siteA.name, ['link set node2 down']);
    t.match((await untilProblem('gateway_missing')).evidence, [/node2 has no route/]);
    await shoal(
      `network update site_default --route-rm ${LANS[1]} --route-add`,
      `${LANS[0]} via node2 node1`,
    );
    t.match((await untilProblem('gateway_down')).summary, /cannot use node2/);
    await addNetwork('second', []);
    const netns = await Netns.make(t);
    for (const name of ['site_default', 'second'])
      await lab.attach('node1', name, netns, { name: 'both' });
    await changeRoutes('second', [`${LANS[0]} via node1`]);
    t.match((await untilProblem('routes_not_applied')).summary, /^both on node1 cannot reach/);
    t.match(await shoal(`trace ${DEVICE}:80 --as container:both`), /FAILED +route .*conflicts/);
  });

  await addNetwork('unused', [`${LANS[0]} via node1`]);
  // The namespace on `second` has just been deleted, and its node may not have noticed yet.
  t.match(await shoal('network prune -f'), /^Deleted Networks:\n(second\n)?unused\n\n/);
});
