import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { findHolders, findProxies, isRunning } from '../../src/data-process/processes.ts';
import { runIp } from '../../src/lab/tools.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { describeAddress, untilHolder } from './support/floating.ts';
import { connectIn, datagramsIn, GREETER, GREETER_PORTS } from './support/flow-clients.ts';
import { must } from './support/process.ts';
import {
  ask,
  DEVICE,
  FAMILIES,
  LANS,
  lanAddress,
  startRouteLab,
  untilReply,
  WAIT_MS,
} from './support/route-lab.ts';
import { checkTruthTable } from './support/route-table.ts';

const options = { skip: skipUnless('lab', 'nft'), timeout: 600_000 };
const device = lanAddress(4, DEVICE);
const through = (number: number) => `a ${lanAddress(4, number)}`;

for (const [driver, isEncrypted] of [
  ['kernel', false],
  ['kernel', true],
  ['native', true],
  ['portable', false],
] as const)
  t.test(`truth table: ${driver}${isEncrypted ? ', encrypted' : ''}`, { ...options }, async (t) =>
    checkTruthTable(t, await startRouteLab(t, [driver, driver], isEncrypted)),
  );

/** Opens a connection every 50 ms until one has the wanted result. @returns All results, and the time that it took. */
async function watchUntil(netns: string, host: string, wanted: string) {
  const [results, startMs] = [new Set<string>(), performance.now()];
  while (!results.has(wanted) && performance.now() - startMs < WAIT_MS) {
    void ask(netns, host, { timeoutMs: 900 }).then((result) => results.add(result));
    await delay(50);
  }
  const seen = [...results].filter((one) => one !== 'silent');
  return { seen, tookMs: Math.round(performance.now() - startMs) };
}

t.test('changes, restarts and failover', { ...options }, async (t) => {
  const routes = await startRouteLab(t, ['auto', 'auto', 'auto']);
  const { lab, siteA, addNetwork, addTask, changeRoutes } = routes;
  const setLink = (node: string, state: string) =>
    runIp(lab.lab.node(node).netns, [`link set eth0 ${state}`]);
  const holdersOf = (node: string) => findHolders(lab.lab.node(node).dataDir).filter(isRunning);
  await addNetwork('a', []);
  const task = await addTask('client', 'a');
  const target = { kind: 'host' };
  await lab.call('node1', 'POST', '/shoal/v1/attachments', { network: 'a', target, aliases: [] });
  const local = `b ${lanAddress(4, 1)}`;
  t.equal(await ask(task, device), local, 'without a route');

  await changeRoutes(
    'a',
    LANS.map((lan) => `${lan} via node2`),
  );
  await untilReply(task, device, through(2));
  t.notMatch(await lab.on('node1', 'ip', 'route'), '9474', 'an attached host gets no route');
  const stream = await connectIn(t, task, device, 80);
  for (const node of ['node2', 'node1']) {
    await lab.lab.stopAgent(node, 'SIGKILL');
    t.equal(await ask(task, device), through(2), `without the agent of ${node}`);
    const { dataDir } = lab.lab.node(node);
    const { pid } = findProxies(dataDir).find(isRunning)!;
    process.kill(pid, 'SIGKILL');
    await until('the standby serves', WAIT_MS, () =>
      findProxies(dataDir).some((one) => one.pid !== pid && isRunning(one)),
    );
    await untilReply(task, device, through(2));
    let isStarted = false;
    const started = lab.lab
      .startAgent(node)
      .then(() =>
        until(
          'the agent is active',
          WAIT_MS,
          async () => (await lab.status(node)).managerReachable,
        ),
      )
      .then(() => delay(3000))
      .then(() => {
        isStarted = true;
      });
    const results = new Set<string>();
    for (; !isStarted; await delay(20)) results.add(await ask(task, device));
    await started;
    t.strictSame([...results], [through(2)], 'while the agent starts');
    t.ok(await stream.echoes(), 'the connection has survived both processes');
  }

  await must(['nsenter', `--net=${task}`, 'ip', 'route', 'del', LANS[0]!, 'metric', '9474']);
  t.notMatch(
    (await watchUntil(task, device, through(2))).seen.join(),
    local,
    'no leak before the repair',
  );
  const [holder] = holdersOf('node2');
  process.kill(holder!.pid, 'SIGKILL');
  await until('a new router', WAIT_MS, () =>
    holdersOf('node2').some(({ pid }) => pid !== holder!.pid),
  );
  await untilReply(task, device, through(2));

  await changeRoutes(
    'a',
    LANS.map((lan) => `${lan} via node2 node3`),
  );
  await runIp(siteA.name, ['link set node2 down']);
  await untilReply(task, device, through(3));
  t.pass('a gateway without its LAN is left');
  await runIp(siteA.name, ['link set node2 up']);
  await delay(3000);
  const broken = await connectIn(t, task, device, 80);
  t.equal(broken.address, lanAddress(4, 3), 'no immediate failback');

  for (const node of ['node1', 'node2', 'node3']) await lab.lab.stopAgent(node);
  await setLink('node3', 'down');
  const failover = await watchUntil(task, device, through(2));
  t.strictSame(failover.seen, [through(2)], `failover without agents: ${failover.tookMs} ms`);
  broken.socket.write('x');
  t.match(
    await once(broken.socket, 'error'),
    [{ code: 'ECONNRESET' }],
    'old connections are reset',
  );
  await setLink('node2', 'down');
  const outage = await watchUntil(task, device, 'rejected');
  t.strictSame(outage.seen, ['rejected'], `rejected without a gateway: ${outage.tookMs} ms`);
  for (const node of ['node2', 'node3']) await setLink(node, 'up');
  await until('the route is back', WAIT_MS, async () => (await ask(task, device)).startsWith('a '));

  for (const node of ['node1', 'node2', 'node3']) await lab.lab.startAgent(node);
  await until('the routes are removed', WAIT_MS, () =>
    changeRoutes('a', [], LANS).catch(() => false),
  );
  for (const family of FAMILIES)
    await untilReply(task, lanAddress(family, DEVICE), `b ${lanAddress(family, 1)}`);
  await until(
    'the routers have ended',
    WAIT_MS,
    () => ['node2', 'node3'].flatMap(holdersOf).length === 0,
  );
});

t.test('a default route follows its floating address', { ...options }, async (t) => {
  const routes = await startRouteLab(t, ['auto', 'auto', 'auto']);
  const { lab, partner, own, underlay, addNetwork, addTask } = routes;
  const [floating, api] = [underlay(4, 100), underlay(4, 200)];
  const wanted = `partner ${floating}`;
  // A client leaves a suspect gateway only for one that has a route. Otherwise the move ends before the failover.
  for (const node of ['node2', 'node3'])
    await runIp(lab.lab.node(node).netns, [`route replace default via ${api}`]);
  await addNetwork('exit', [`0.0.0.0/0 via node2 node3 from ${floating}`, '::/0 via node2']);
  const ContainerSpec = {
    Image: 'host',
    User: 'root',
    Command: [process.execPath, '-e', GREETER],
    Env: ['HOST=web'],
  };
  const Placement = { Constraints: ['node.hostname==node1'] };
  const task = await addTask('web', 'exit', 'node1', {
    TaskTemplate: { ContainerSpec, Placement, Networks: [{ Target: 'exit' }] },
    EndpointSpec: { Ports: GREETER_PORTS },
  });
  await untilReply(task, api, wanted);
  for (const family of FAMILIES)
    for (const protocol of ['tcp', 'udp'])
      t.match(
        await ask(partner.path, own(family, 'node3'), { port: 8080, protocol }),
        /^web /,
        `published ports work beside a default route: IPv${family} ${protocol}`,
      );

  const flow = await datagramsIn(t, task, api);
  const steps = [
    [`node2 node3 from ${floating}`, floating],
    ['node2', own(4, 'node2')],
    [`node2 node3 from ${floating}`, floating],
    [`node2 from ${underlay(4, 101)}`, underlay(4, 101)],
    ['node2', own(4, 'node2')],
    [`node2 node3 from ${floating}`, floating],
  ];
  for (const [via, source] of steps) {
    await routes.changeRoutes('exit', [`0.0.0.0/0 via ${via}`]);
    await until(`an open UDP flow leaves from ${source}`, WAIT_MS, () =>
      flow.ask(api, 80, 'x', 500).then(
        ({ address }) => address === source,
        () => false,
      ),
    );
  }
  await until(
    'both gateways are candidates',
    WAIT_MS,
    async () => (await describeAddress(lab, floating)).standbys.length === 1,
  );

  const first = await untilHolder(lab, floating);
  t.match(await lab.shoal('node1', 'node', 'update', '--availability', 'drain', first), {
    code: 0,
  });
  const second = await untilHolder(lab, floating, first);
  await untilReply(task, api, wanted);
  await runIp(lab.lab.node(second).netns, ['link set eth0 down']);
  const { seen, tookMs } = await watchUntil(task, api, wanted);
  t.match(await lab.on(first, 'nft', 'list', 'tables'), 'shoal_move', 'served during the move');
  t.strictSame(
    seen.filter((one) => one !== 'rejected'),
    [wanted],
    `failover: ${tookMs} ms`,
  );

  await runIp(lab.lab.node(second).netns, ['link set eth0 up']);
  t.match(await lab.shoal(first, 'swarm', 'leave'), { code: 0 });
  t.strictSame(findHolders(lab.lab.node(first).dataDir), [], 'no router is left');
  t.notMatch(await lab.on(first, 'nft', 'list', 'tables'), 'shoal_routes');
});
