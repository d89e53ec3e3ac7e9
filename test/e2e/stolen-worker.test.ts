// @covers src/agent/trust src/control/dispatch src/control/manager src/gossip/core src/features/floating src/model/trust.ts src/model/endpoint-grants.ts
/** node3 is stolen. sim/stolen-member.test.ts has every variant of these claims. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.js';
import type { ClaimKind } from '../../src/model/trust.js';
import { skipUnless } from '../support/prerequisites.js';
import { until } from '../support/until.js';
import { echoService, findHolders, readOverview, untilHolder } from './support/floating.js';
import { shoalArgv, TestLab } from './support/lab.js';
import { EVENT_TIMEOUT_MS, start, type Teardown } from './support/process.js';

const skip = skipUnless('lab', 'curl', 'nft');
const WAIT_MS = 5 * EVENT_TIMEOUT_MS;
const PORTS = { web: 8080, till: 8081 };
const NO_MANAGER = `add table inet cut; add chain inet cut out { type filter hook output priority 0; };
  add rule inet cut out tcp dport 2377 reject with tcp reset`;
const MEMBER = [
  ...[process.execPath, '--import', join(packageRoot(), 'scripts/test-loader/typescript.mjs')],
  join(packageRoot(), 'test/e2e/support/stolen-member.ts'),
];

t.test('a stolen worker controls only its own work', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3, managers: 1 });
  const { dataDir } = lab.lab.node('node3');
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  const trustOf = async (node: string) => {
    const status = await lab.call(node, 'GET', '/shoal/v1/status');
    return (
      status as {
        trust: { enforced: boolean; heldBackBy?: string[]; rejected: Record<ClaimKind, number> };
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
    Object.assign(forged.tasks.put[0], { serviceId, serviceName: 'web', slot: 2 });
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

  await t.test(
    "a member says that it is old, and that another node's task has failed",
    async (t) => {
      const tasks = () =>
        shoal('service', 'ps', '-q', '--no-trunc', '--filter', 'desired-state=running', 'web');
      const task = await tasks();
      await lab.on('node3', 'nft', 'delete table inet cut');
      const member = startMember(t, 'session', 'node2', task);
      await until('the member has reported', { timeoutMs: WAIT_MS, explain: member.output }, () =>
        member.output().includes('reported'),
      );
      t.match(member.output(), /SWARM_NOT_ATTACHABLE/);
      t.equal(await tasks(), task);
      t.has(await trustOf('node1'), { enforced: true, heldBackBy: ['node3'] });
      await until('status names the node', WAIT_MS, async () =>
        (await problems('trust_incomplete')).includes('node3'),
      );
      t.equal(await servers('web'), 'node2');
    },
  );

  await t.test("a member registers with another node's name and a floating address", async (t) => {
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
  });
});
