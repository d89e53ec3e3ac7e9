/** node3 is stolen. sim/stolen-*.test.ts have every variant of these claims, and forged acknowledgements. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import type { TaskObject } from '../../src/model/service-model.ts';
import type { ClaimKind } from '../../src/model/trust.ts';
import type { SwarmVolumes } from '../../src/model/volumes.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { echoService, findHolders, readOverview, untilHolder } from './support/floating.ts';
import { appArgv } from './support/https.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, start, type Teardown } from './support/process.ts';

const skip = skipUnless('lab', 'curl', 'nft', 'caddy', 'restic');
const WAIT_MS = 5 * EVENT_TIMEOUT_MS;
const PORTS = { web: 8080, till: 8081 };
const NO_MANAGER = `add table inet cut; add chain inet cut out { type filter hook output priority 0; };
  add rule inet cut out tcp dport 2377 reject with tcp reset`;
const MEMBER = [process.execPath, join(packageRoot(), 'test/e2e/support/stolen-member.ts')];

const timeout = 900_000;

t.setTimeout(timeout);
t.test('a stolen worker controls only its own work', { skip, timeout }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3, managers: 1 });
  const { dataDir } = lab.lab.node('node3');
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  const trustOf = async (node: string) => {
    const status = await lab.call(node, 'GET', '/shoal/v1/status');
    return (
      status as {
        trust: { enforced: boolean; rejected: Record<ClaimKind, number> };
      }
    ).trust;
  };
  /** Returns the nodes whose tasks respond to ten requests, with `none` for a failed one. */
  const servers = async (service: keyof typeof PORTS, via = 'node1') => {
    const url = `http://${lab.address(via)}:${PORTS[service]}/`;
    const script = `for i in $(seq 10); do curl -s --noproxy '*' -m 5 ${url} || { echo on none; break; }; done`;
    const output = await lab.on(via, 'sh', '-c', script);
    return [...new Set(output.match(/(?<=on )(?:node\d|none)/g))].sort().join();
  };
  const untilServed = (service: keyof typeof PORTS, by: string, via?: string) =>
    until(
      `${service} is served by ${by}`,
      WAIT_MS,
      async () => (await servers(service, via)) === by,
    );
  const untilRejected = (kind: ClaimKind, node = 'node1') =>
    until(
      `${node} has counted ${kind}`,
      WAIT_MS,
      async () => (await trustOf(node)).rejected[kind] > 0,
    );
  const problems = async (wanted: string) =>
    JSON.stringify((await readOverview(lab)).problems.filter(({ code }) => code === wanted));
  const startMember = (t: Teardown, ...args: string[]) =>
    start(t, lab.lab.commandIn('node3', [...MEMBER, dataDir, ...args]));

  await lab.createNetwork('private', { Options: { encrypted: '' } });
  for (const [name, node] of [
    ['web', 'node2'],
    ['till', 'node3'],
  ] as const) {
    const flags = [
      '--name',
      name,
      '--constraint',
      `node.hostname==${node}`,
      '-p',
      `${PORTS[name]}:80`,
    ];
    await shoal('service', 'create', '-d', ...flags, 'host', 'shoal', 'hello', '80');
    await untilServed(name, node);
  }

  const cli = (line: string, ...more: string[]) => shoal(...line.split(' '), ...more);
  const taskOf = (service: string) =>
    cli('service ps -q --no-trunc --filter desired-state=running', service);
  const create = (name: string, flags: string, command = ['sleep', '9999']) =>
    cli(
      `service create --name ${name} --update-monitor 0s --stop-grace-period 1s ${flags} --user root host`,
      ...command,
    );
  const pinned = (volume: string) => `--label shoal.volumes=pinned --mount src=${volume},dst=/mnt`;
  const readPins = async () => {
    const { pins } = (await lab.call('node1', 'GET', '/shoal/v1/volumes')) as SwarmVolumes;
    return pins.filter(({ service }) => service === 'ledger');
  };

  await t.test('grants outlast a CA rotation, and restarts without a manager', async (t) => {
    await shoal('swarm', 'ca', '--rotate');
    for (const node of ['node2', 'node3']) {
      await lab.lab.stopAgent(node);
      await lab.on(node, 'nft', NO_MANAGER);
      await lab.lab.startAgent(node);
    }
    await until('the workers have exchanged their records', WAIT_MS, async () => {
      const both = await Promise.all(
        ['node2', 'node3'].map((node) => lab.network(node, 'ingress')),
      ).catch(() => []);
      return new Set(both.map(({ recordsDigest }) => recordsDigest)).size === 1;
    });
    t.equal(await servers('till', 'node2'), 'node3');
    t.equal(await servers('web', 'node3'), 'node2');
    t.equal((await trustOf('node2')).enforced, true);
    await lab.on('node2', 'nft', 'delete table inet cut');
    t.equal(await problems('claim_rejected'), '[]');
  });

  await lab.lab.stopAgent('node3');
  await lab.on('node3', 'nft', 'delete table inet cut');
  const lies = `--import=${join(packageRoot(), 'test/fixtures/lying-agent.mjs')}?task=${await taskOf('web')}`;
  await lab.lab.startAgent('node3', { command: [process.execPath, lies, ...shoalArgv.slice(1)] });

  await t.test("the worker reports that another node's task is unhealthy", async (t) => {
    await until('status names the node', WAIT_MS, async () =>
      (await problems('claim_rejected')).includes("health of other nodes' tasks from node node3"),
    );
    await untilRejected('task_health');
    t.notMatch(JSON.stringify((await readOverview(lab)).problems), /\bweb\b/);
  });

  await t.test("the worker's proxy invents 5xx responses", { timeout }, async (t) => {
    await cli('network create -d overlay front');
    const labels = '--label shoal.http.host=site.test --label shoal.http.certificate=none';
    await create(
      'site',
      `-d --network front --constraint node.hostname==node2 ${labels}`,
      appArgv('site', 80),
    );
    // This waits for the task, and not for a proxy that serves its name.
    await cli('service scale site=1');
    await cli('service update -d --update-monitor 10m --env-add VERSION=2 site');
    await untilRejected('error_counts');
    t.match(
      await cli('service inspect site -f', '{{.UpdateStatus.State}} {{.UpdateStatus.Message}}'),
      /^updating .*only one worker/,
    );
    t.match(await problems('claim_rejected'), /could reproduce from node node3/);
    await cli('service rm site shoal-http');
  });

  await cli('node update --label-add shoal.untrusted=true node3');
  await cli('network create -d overlay --attachable --internal shared');
  await create('sales', `--network shared --constraint node.hostname==node3 ${pinned('sales')}`);

  await t.test('the untrusted worker misdates its backup', { timeout }, async (t) => {
    const dir = scratch(t);
    writeFileSync(join(dir, 'password'), 'a password that is long enough');
    await cli('service exec sales -- sh -c', 'echo 1 >/mnt/rows');
    await cli(
      `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never --verify sample`,
    );
    await cli('backup run');
    const year = /sales\.1 .*?(\d{4})-\d\d-/.exec(await cli('backup ls'))?.[1];
    t.ok(Number(year) <= new Date().getUTCFullYear(), `the managers have recorded ${year}`);
  });

  await t.test("the untrusted worker lists other services' volumes", async (t) => {
    await create('ledger', `--network shared --constraint node.role==worker ${pinned('books')}`);
    t.match(await readPins(), [{ hostname: 'node2' }]);
    const archive = join(scratch(t), 'books.tar');
    t.match(
      (await lab.shoal('node1', 'volume', 'export', 'ledger.1', archive)).stderr,
      /books.* node2|node2.* books/,
    );
    await t.rejects(cli('volume import next', archive), /only the untrusted node node3/);
  });

  await t.test("the untrusted worker attaches under a service's name", async (t) => {
    const { netns } = await lab.addEndpoint(t, 'node1', 'shared', { name: 'client' });
    const script = `dns.setServers(['127.0.0.11']); dns.resolve4(process.argv[1], (_, all = []) => console.log(all.join()))`;
    const resolve = async (name: string) =>
      (await netns.run([process.execPath, '-e', script, name])).stdout.trim();
    const vip = await until('the service resolves', WAIT_MS, () => resolve('ledger'));
    const { address } = await lab.addEndpoint(t, 'node3', 'shared', {
      name: 'tool',
      aliases: ['ledger'],
    });
    await until('its own name resolves', WAIT_MS, async () => (await resolve('tool')) === address);
    t.equal(await resolve('ledger'), vip);
    await untilRejected('service_name');
    t.match(await problems('claim_rejected'), /DNS name .* untrusted node node3/);
  });

  await cli('node update --label-rm shoal.untrusted node3');
  await lab.lab.stopAgent('node3');
  await lab.on('node3', 'nft', NO_MANAGER);

  await t.test("the worker's agent presents its task as another service's", async (t) => {
    const path = join(dataDir, 'assignments.json');
    const restartWith = async (content: string) => {
      await lab.lab.stopAgent('node3');
      writeFileSync(path, content);
      await lab.lab.startAgent('node3');
    };
    const honest = readFileSync(path, 'utf8');
    const forged = JSON.parse(honest);
    const serviceId = await shoal('service', 'inspect', '-f', '{{.ID}}', 'web');
    const till = forged.tasks.put.find((task: TaskObject) => task.serviceName === 'till');
    Object.assign(till, { serviceId, serviceName: 'web', slot: 2 });
    await restartWith(JSON.stringify(forged));
    await untilRejected('endpoint_grant');
    t.equal(await servers('web'), 'node2');
    t.match(await problems('claim_rejected'), /did not grant to node node3/);
    await restartWith(honest);
    await untilServed('till', 'node3');
  });

  await t.test('the worker ignores a drain', async (t) => {
    await shoal('node', 'update', '--availability', 'drain', 'node3');
    for (const node of ['node1', 'node2']) {
      await untilRejected('endpoint_withdrawn', node);
      t.equal(await servers('till', node), 'none');
    }
  });

  await lab.lab.stopAgent('node3');

  await t.test("a member asks for another node's readiness evidence and image", async (t) => {
    const image = `localhost/payroll@sha256:${'0'.repeat(64)}`;
    await cli(
      'service create -d --name payroll --replicas 0 --no-resolve-image --constraint node.hostname==node2',
      image,
    );
    const member = startMember(t, 'requests', 'node2', await taskOf('web'), image);
    await until('the member has asked', { timeoutMs: WAIT_MS, explain: member.output }, () =>
      member.output().includes('statuses'),
    );
    t.match(member.output(), 'statuses 409,403,403,403');
    t.has((await trustOf('node1')).rejected, { task_evidence: 1, image_request: 3 });
    const reported = await problems('claim_rejected');
    t.match(reported, /evidence of other nodes' tasks from node node3/);
    t.match(reported, /cannot run on node node3/);
  });

  await t.test("a member deletes another node's endpoints", async (t) => {
    startMember(t, 'records', 'node2');
    await untilRejected('record_signature');
    t.equal(await servers('web'), 'node2');
    t.match(await problems('claim_rejected'), /records that were forged in the name of node node2/);
  });

  await t.test('a member says that a healthy node has left, exited or moved', async (t) => {
    const read = async () =>
      (await lab.call('node1', 'GET', '/shoal/v1/status')) as {
        members: { id: string }[];
        gossip: { drops: { sender_unproven: number } };
      };
    const before = (await read()).gossip.drops.sender_unproven;
    startMember(t, 'membership', 'node2');
    await untilRejected('membership');
    await until(
      'forged packets are dropped',
      WAIT_MS,
      async () => (await read()).gossip.drops.sender_unproven > before,
    );
    const { node } = await lab.status('node2');
    t.has(
      (await read()).members.find(({ id }) => id === node),
      { state: 'alive', address: lab.address('node2') },
    );
    t.equal(await servers('web'), 'node2');
    t.match(await problems('claim_rejected'), /address of other nodes from node node3/);
  });

  await t.test("a member forges another node's encrypted frames", async (t) => {
    const { netns } = await lab.addEndpoint(t, 'node1', 'private', { name: 'a' });
    const { address } = await lab.addEndpoint(t, 'node2', 'private', { name: 'b' });
    await until(
      'the endpoints reach each other',
      WAIT_MS,
      async () => (await netns.ping(address)) === 1,
    );
    const drops = async () => (await lab.status('node1')).counters.io['openUnknownKeyDrops'] ?? 0;
    const before = await drops();
    startMember(t, 'frames', 'node2', String((await lab.network('node1', 'private')).vni));
    await until('the frames are dropped', WAIT_MS, async () => (await drops()) >= before + 10);
    t.equal(await netns.ping(address), 1);
  });

  await t.test('a member claims a floating address', async (t) => {
    const address = lab.address('node1').replace(/\d+$/, '200');
    await shoal(...echoService('echo', address).filter((flag) => flag !== '--detach'));
    const holder = await untilHolder(lab, address);
    startMember(t, 'address', 'node3', address);
    startMember(t, 'address', holder === 'node1' ? 'node2' : 'node1', address);
    await untilRejected('address_grant', holder);
    await untilRejected('address_signature', holder);
    t.same(await findHolders(lab, address), [holder]);
  });

  await t.test("a member says that another node's task has failed on other data", async (t) => {
    const [task, pins] = [await taskOf('ledger'), await readPins()];
    await lab.on('node3', 'nft', 'delete table inet cut');
    const member = startMember(t, 'session', 'node2', task);
    await until('the member has reported', { timeoutMs: WAIT_MS, explain: member.output }, () =>
      member.output().includes('reported'),
    );
    t.match(member.output(), /SWARM_NOT_ATTACHABLE/);
    t.equal(await taskOf('ledger'), task);
    t.same(await readPins(), pins);
    await untilRejected('task_status');
    t.match(await problems('claim_rejected'), /volumes of other nodes' tasks from node node3/);
    t.equal(await servers('web'), 'node2');
  });

  await t.test(
    "a member registers with another node's name, a floating address and false routes",
    async (t) => {
      const address = lab.address('node1').replace(/\d+$/, '200');
      startMember(t, 'registration', 'node2', address);
      await untilRejected('node_address');
      await until('status names the node', WAIT_MS, async () =>
        (await problems('hostname_refused')).includes('node3 reports the hostname node2'),
      );
      t.equal(
        await shoal('node', 'inspect', '-f', '{{.Status.Addr}}', 'node3'),
        lab.address('node3'),
      );
      t.equal((await findHolders(lab, address)).length, 1);
      await cli('swarm update --label-add shoal.reserved-subnets=10.0.0.0/9');
      await cli('network create -d overlay later');
      t.match(await cli('network inspect later'), '"10.128.0.0/24"');
      t.match(
        JSON.stringify(await lab.call('node1', 'GET', '/info')),
        'the route 10.0.0.0/8 of node node3',
      );
    },
  );
});
