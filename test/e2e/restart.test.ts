import { existsSync } from 'node:fs';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { type Status, shared } from './support/lab.ts';
import { meshUp } from './support/mesh.ts';
import { lostOf, type Netns, sentOf } from './support/netns.ts';
import { must } from './support/process.ts';
import { EchoStream } from './support/tcp.ts';

const skip = skipUnless('lab', 'ping', 'dig', 'docker');

const sharedMesh = shared(() => meshUp(t));

/** State that must survive a restart. */
function identityOf(status: Status) {
  return {
    node: status.node,
    networks: status.networks.map(({ id, name, vni }) => ({ id, name, vni })),
    attachments: status.attachments,
  };
}

/** Index of the interface: a recreated one has another. */
const linkIndexOf = async (netns: Netns) =>
  (await must(['ip', '-n', netns.name, '-o', 'link', 'show', 'eth0'])).split(':', 1)[0];

for (const [crashed, other, third] of [
  ['node2', 'node3', 'node1'],
  ['node1', 'node2', 'node3'],
] as const) {
  const role = crashed === 'node1' ? 'manager' : 'worker';
  t.test(`a ${role} recovers after its agent was killed`, { skip }, async (t) => {
    const { lab, endpoints } = await sharedMesh();
    const { netns: a, address: addressA } = endpoints[crashed];
    const { netns: b, address: addressB } = endpoints[other];
    const before = identityOf(await lab.status(crashed));
    const incarnation = (await lab.member(other, crashed))?.incarnation ?? -1;
    const link = await linkIndexOf(a);
    const stream = await EchoStream.open(t, a, b, addressB);
    const pings = b.start(t, b.pingArgv(endpoints[third].address, { count: 2000, intervalMs: 20 }));

    const killedMs = performance.now();
    await lab.lab.stopAgent(crashed, 'SIGKILL');
    const state = await until('the other nodes detect the failure', 15_000, async () => {
      const member = await lab.member(other, crashed);
      return member?.state === 'restarting' ? member.state : undefined;
    });
    t.comment(`${state} after ${Math.round(performance.now() - killedMs)} ms`);
    if (role === 'worker') {
      await until(
        'the manager lists the node as disconnected',
        20_000,
        async () => (await lab.nodeStates()).get(crashed) === 'disconnected',
      );
      t.comment(`disconnected after ${Math.round(performance.now() - killedMs)} ms`);
    }
    const query = ['dig', '@127.0.0.11', '+short', `on-${third}`];
    t.equal((await b.must(query)).trim(), endpoints[third].address, 'names resolve');

    const startedMs = performance.now();
    await lab.lab.startAgents();
    await t.rejects(
      lab.call(crashed, 'POST', '/swarm/init', { AdvertiseAddr: 'eth0' }),
      /already part of a swarm/,
      'the agent is in its swarm immediately',
    );
    await until('the node reaches its manager', 15_000, async () => {
      const status = await lab.status(crashed);
      return status.state === 'active' && status.managerReachable;
    });
    const managerMs = performance.now() - startedMs;
    await until('pings get replies', 10_000, async () => (await a.ping(addressB)) === 1);
    const pingMs = performance.now() - startedMs;
    await stream.untilReplies(5, 20_000);
    const streamMs = performance.now() - startedMs;
    const times = [managerMs, pingMs, streamMs].map((ms) => Math.round(ms)).join(', ');
    t.comment(`ms from the start to the manager, a ping and a TCP reply: ${times}`);
    t.ok(stream.isOpen, 'the TCP connection is still open');
    const { stdout } = await pings.stop('SIGINT');
    t.same(lostOf(stdout), [], `none of ${sentOf(stdout)} pings between the other nodes is lost`);

    t.strictSame(identityOf(await lab.status(crashed)), before, 'identity, networks, attachments');
    t.equal(await linkIndexOf(a), link, 'the same interface');
    const many = { count: 5, intervalMs: 20 };
    t.equal(await a.ping(endpoints[third].address, many), 5);
    t.equal(await b.ping(addressA, many), 5);
    const back = await until('the member is alive again', 10_000, async () => {
      const member = await lab.member(other, crashed);
      return member?.state === 'alive' ? member : undefined;
    });
    t.ok(back.incarnation > incarnation, 'the incarnation has increased');
    const resolved = await b.must(['dig', '@127.0.0.11', '+short', `on-${crashed}`]);
    t.equal(resolved.trim(), addressA, 'its names resolve');
    await until('the manager lists all nodes as ready', 10_000, async () =>
      [...(await lab.nodeStates()).values()].every((state) => state === 'ready'),
    );
    const { netns, attached } = await lab.addEndpoint(t, crashed, 'mesh', { name: 'late' });
    await until('a new endpoint works', 5_000, async () => (await netns.ping(addressB)) === 1);
    await lab.call(crashed, 'POST', '/shoal/v1/detach', { id: attached.id });
  });
}

t.test(
  'on the userspace path interfaces carry packets without the agent, and the next one adopts them',
  { skip },
  async (t) => {
    const { lab, endpoints } = await sharedMesh();
    const { netns: a, address: addressA } = endpoints.node1;
    const { netns: b, address: addressB } = endpoints.node2;
    const before = identityOf(await lab.status('node2'));
    const userspace = { driver: 'native' } as const;
    await lab.lab.stopAgent('node2');
    await lab.lab.startAgents(userspace);
    await until(
      'the host is attached',
      15_000,
      async () => (await lab.shoal('node2', 'network', 'attach', 'mesh', '--host')).code === 0,
    );
    const linksOfNode = async () =>
      (await must(lab.lab.commandIn('node2', ['ip', '-br', 'link']))).match(/^[\w-]+/gm);
    // The interfaces of the ingress network and of the attached host.
    const made = ['shoal-ingress', 'shoal0'];
    t.strictSame((await linksOfNode())?.sort(), ['eth0', 'lo', ...made]);
    const { socket } = lab.lab.node('node2');

    const startMs = performance.now();
    await lab.lab.stopAgent('node2', 'SIGTERM');
    t.comment(`stopped in ${Math.round(performance.now() - startMs)} ms`);
    t.notOk(existsSync(socket), 'no socket');
    t.equal(await a.ping(addressB, { count: 5, intervalMs: 20 }), 5);

    await lab.lab.startAgents(userspace);
    await until('the attachments are restored', 15_000, async () => {
      const { attachments, state } = await lab.status('node2');
      return state === 'active' && attachments.length === 2;
    });
    const { attachments, ...rest } = identityOf(await lab.status('node2'));
    t.match(attachments, before.attachments);
    t.match(rest, { node: before.node, networks: before.networks });
    t.strictSame((await linksOfNode())?.sort(), ['eth0', 'lo', ...made]);
    await until('node1 reaches node2', 10_000, async () => (await a.ping(addressB)) === 1);
    t.equal(await b.ping(addressA, { count: 5, intervalMs: 20 }), 5);
  },
);

t.test('tasks stay on a node while only its agent is away', { skip }, async (t) => {
  const { lab } = await sharedMesh();
  const docker = (line: string) => lab.dockerMust('node1', ...line.split(' '));
  const running = async () => {
    const tasks = (await lab.call('node1', 'GET', '/tasks')) as {
      ID: string;
      DesiredState: string;
      Status: { State: string };
    }[];
    return tasks
      .filter((task) => task.DesiredState === 'running' && task.Status.State === 'running')
      .map(({ ID }) => ID);
  };
  const untilState = (node: string, state: string) =>
    until(`${node} is ${state}`, 20_000, async () => (await lab.nodeStates()).get(node) === state);
  const untilBack = async (node: string) => {
    await lab.lab.startAgent(node);
    await untilState(node, 'ready');
    await until(`${node} has the same tables as node1`, 20_000, async () => {
      const own = (await lab.status(node)).networks?.find(({ name }) => name === 'mesh');
      return own?.tablesDigest === (await lab.network('node1', 'mesh')).tablesDigest;
    });
  };
  await untilState('node2', 'ready');
  await docker(
    'service create -d --name idle --replicas 3 --label shoal.replace-after=0 --network mesh --stop-grace-period 0s host sleep 600',
  );
  await until('the tasks run', 30_000, async () => (await running()).length === 3);
  const before = await running();

  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const counts = new Set([(await lab.network('node3', 'mesh')).endpoints]);
    let isBack = false;
    const watch = async () => {
      while (!isBack) counts.add((await lab.network('node3', 'mesh')).endpoints);
    };
    const restart = async () => {
      await lab.lab.stopAgent('node2', signal);
      await untilState('node2', 'disconnected');
      await untilBack('node2');
    };
    await Promise.all([
      watch(),
      restart().finally(() => {
        isBack = true;
      }),
    ]);
    t.equal(counts.size, 1, `${signal}: other nodes keep all endpoints: ${[...counts]}`);
    t.strictSame(await running(), before, `${signal}: the same tasks`);
  }

  await t.rejects(
    docker('node update --label-add shoal.restart-grace=soon node2'),
    /must be a duration/,
  );
  await docker('node update --label-add shoal.restart-grace=500ms node2');
  await lab.lab.stopAgent('node2', 'SIGTERM');
  await untilState('node2', 'down');
  const moved = await until('a task is replaced after the grace period', 20_000, async () => {
    const now = await running();
    return now.length === 3 && now.join() !== before.join() ? now : undefined;
  });
  await untilBack('node2');
  t.strictSame(await running(), moved, 'the return moves no task');

  await lab.lab.stopAgent('node3', 'SIGTERM');
  await untilState('node3', 'disconnected');
  const lostMs = performance.now();
  await lab.lab.partition(['node3']);
  await untilState('node3', 'down');
  t.pass(`down ${Math.round(performance.now() - lostMs)} ms after the loss of its host`);
});
