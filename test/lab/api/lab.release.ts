import { once } from 'node:events';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import t from 'tap';
import { commandLineOf, listPids } from '../../../src/base/io/processes.ts';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { startLab } from '../../../src/lab/api/index.ts';
import { labDirOf, startTestLab } from '../../e2e/support/api-lab.ts';
import { scratch, shared } from '../../e2e/support/lab.ts';
import { TestEngine } from '../../support/engine.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { CONSUMER_DIR } from './project.ts';

const options = {
  skip: skipUnless('lab', 'docker', 'dockerd', 'busybox', 'curl'),
  timeout: 600_000,
};
t.setTimeout(1_800_000);

const files = scratch(t);
function writeCompose(services: object): string {
  const path = join(files, `${Object.keys(services)}.yml`);
  writeFileSync(path, JSON.stringify({ services }));
  return path;
}

/** Stands in for a real swarm, to which the whole environment points. */
const decoy = { socket: join(files, 'decoy.sock'), connections: 0 };

/** Two labs that start in parallel. */
const sharedLabs = shared(async () => {
  const engine = await TestEngine.up(t);
  const server = createServer((socket) => {
    decoy.connections++;
    socket.destroy();
  });
  await once(server.listen(decoy.socket).unref(), 'listening');
  Object.assign(process.env, {
    SHOAL_BUILDER: `unix://${engine.socket}`,
    SHOAL_SOCKET: decoy.socket,
    SHOAL_HOST: `unix://${decoy.socket}`,
    DOCKER_HOST: `unix://${decoy.socket}`,
    DOCKER_CONTEXT: 'production',
    DOCKER_TLS_VERIFY: '1',
    SHOAL_LAB_DIR: files,
  });
  const [lab, other] = await Promise.all([
    startTestLab(t, { engine: 'docker' }),
    startTestLab(t, { nodes: 1 }),
  ]);
  const box = { image: TEST_IMAGE, stop_grace_period: '0s', deploy: { mode: 'global' } };
  await lab.deploy([join(CONSUMER_DIR, 'compose.yml'), writeCompose({ box })], {
    stack: 'shop',
    env: { REPLICAS: '3' },
  });
  return { lab, other };
});

t.test('exec behaves alike on nodes, in host tasks and in containers', options, async (t) => {
  const { lab } = await sharedLabs();
  const seconds = String(7_000_000 + process.pid);
  for (const target of ['node2', 'task:web.3', 'service:shop_box']) {
    t.strictSame(
      await lab.exec(target, 'cat; echo "$A" >&2; exit 125', { input: 'ü', env: { A: '$ "a' } }),
      { exitCode: 125, stdout: 'ü', stderr: '$ "a\n', timedOut: false },
      target,
    );
    t.has(await lab.exec(target, ['printf', '%s|', '$A;', '', '--help']), {
      stdout: '$A;||--help|',
    });
    t.has(await lab.exec(target, ['cat']), { exitCode: 0, stdout: '' });
    t.match(String((await lab.exec(target, ['no-such-program'])).exitCode), /^12[67]$/);
    t.equal((await lab.exec(target, 'head -c 3000000 /dev/zero')).stdout.length, 3_000_000);
    for (const timeoutMs of [1, 3000])
      t.has(await lab.exec(target, `trap "" TERM; sleep ${seconds}; :`, { timeoutMs }), {
        exitCode: 137,
        timedOut: true,
      });
    await until(`${target} has no sleep left`, 30_000, () =>
      listPids().every((pid) => commandLineOf(pid)[1] !== seconds),
    );
  }
});

t.test('a partition holds from inject to heal, and the next fault hits', options, async (t) => {
  const { lab } = await sharedLabs();
  const address = /inet ([\d.]+)/.exec(
    (await lab.exec('task:box.node2', 'ip -4 addr show eth0')).stdout,
  )?.[1];
  const ping = (count: number) => lab.exec('task:box.node3', `ping -c ${count} -W 3 ${address}`);
  t.has(await ping(1), { exitCode: 0 });
  t.strictSame(await lab.heal(), []);
  for (const [fault, count] of [
    ['partition node2-node3', 7],
    ['partition node3', 1],
  ] as const) {
    const [injected] = await lab.inject(fault);
    t.match((await ping(count)).stdout, ' 0 packets received', fault);
    const [healed, ...others] = await lab.heal();
    t.has(healed, { ...injected, affected: { unit: 'packets', isPartial: false } });
    t.ok(Number(healed?.affected?.count) > 0);
    t.strictSame(others, []);
    t.has(await ping(1), { exitCode: 0 });
  }
  await lab.inject({ fault: 'delay 100ms node2-node3', paths: 'direct' });
  t.ok(Number(/time=([\d.]+)/.exec((await ping(1)).stdout)?.[1]) >= 195);
  await lab.heal();
});

t.test('heal reports idle and expired faults, and waits for killed tasks', options, async (t) => {
  const { lab } = await sharedLabs();
  const [bridge] = await lab.inject({
    fault: 'partition service:web',
    topology: 'bridge',
    seed: 7,
  });
  t.equal(bridge?.seed, 7);
  await lab.inject({ fault: 'kill task:web.2', for: '100ms' });
  t.strictSame(
    (await lab.heal()).map(({ affected }) => affected),
    [
      { count: 0, unit: 'packets', isPartial: false },
      { count: 1, unit: 'tasks', isPartial: false },
    ],
  );
  t.has(await lab.exec('task:web.2', 'true'), { exitCode: 0 });
});

t.test('the only manager can be paused or killed, and healed', options, async (t) => {
  const { lab } = await sharedLabs();
  const ping = (timeoutMs: number) =>
    new AgentClient(lab.nodes[0]?.socket ?? '', timeoutMs).call('GET', '/_ping');
  for (const fault of ['pause node1', 'kill node1']) {
    const injected = await lab.inject(fault);
    await t.rejects(ping(500), { code: 'CLI_UNREACHABLE' }, fault);
    t.has(await lab.exec('node2', 'true'), { exitCode: 0 });
    if (fault === 'kill node1')
      await t.rejects(lab.exec('service:box', 'true'), { message: /more managers/ });
    t.strictSame(await lab.heal(), injected);
    await t.resolves(ping(30_000));
  }
});

t.test('errors have a code and a cause', options, async (t) => {
  const { lab, other } = await sharedLabs();
  const crash = {
    image: 'host',
    command: ['sh', '-c', 'echo no config; exit 1'],
    deploy: { restart_policy: { delay: '100ms' } },
  };
  const stuck = { ...crash, deploy: { placement: { constraints: ['node.hostname==none'] } } };
  for (const [call, code, message] of [
    [
      () => startLab({ nodes: 1, managers: 2 }),
      'LAB_INVALID_ARGUMENT',
      /exceeds the number of nodes/,
    ],
    [() => other.deploy('missing.yml'), 'LAB_DEPLOY_FAILED', /missing\.yml/],
    [() => other.deploy(writeCompose({ crash })), 'LAB_DEPLOY_FAILED', /no config/],
    [
      () => other.deploy(writeCompose({ stuck }), { stack: 'stuck', timeoutMs: 5000 }),
      'LAB_DEPLOY_FAILED',
      /within 5000 ms/,
    ],
    [
      () => other.deploy(writeCompose({ box: { image: TEST_IMAGE } })),
      'LAB_DEPLOY_FAILED',
      /engine: true/,
    ],
    [() => lab.exec('web', 'true'), 'LAB_INVALID_ARGUMENT', /use service:NAME/],
    [() => lab.exec('task:web.9', 'true'), 'LAB_EXEC_FAILED', /such as shop_web\.1/],
    [() => other.exec('service:shop_web', 'true'), 'LAB_EXEC_FAILED', /shop_web/],
    [() => lab.inject('pause node2', 'melt node1'), 'LAB_INJECT_FAILED', /unknown fault 'melt'/],
  ] as const)
    await t.rejects<unknown>(call(), { name: 'LabError', code, message }, `${code} ${message}`);
  t.strictSame(await lab.heal(), []);
  t.equal(readdirSync(dirname(labDirOf(lab))).length, 2, 'the failed start has left nothing');
});

t.test('a heal that times out can be repeated', options, async (t) => {
  const { lab } = await sharedLabs();
  const injected = await lab.inject('kill node3');
  await t.rejects(lab.heal({ timeoutMs: 1 }), { code: 'LAB_HEAL_FAILED', message: /not healed/ });
  t.strictSame(await lab.heal(), injected);
});

t.test('dispose rejects pending calls, and affects no other lab or swarm', options, async (t) => {
  const { lab, other } = await sharedLabs();
  const pending = ['node1', 'service:box'].map((target) =>
    t.rejects(lab.exec(target, 'sleep 600'), { code: 'LAB_DISPOSED' }),
  );
  await lab.exec('node1', 'true');
  await Promise.all([lab.dispose(), lab.dispose(), ...pending]);
  t.notOk(existsSync(labDirOf(lab)));
  for (const program of ['shoal', 'docker'])
    t.has(await other.exec('node1', [program, 'node', 'ls', '--format', '{{.Hostname}}']), {
      stdout: 'node1\n',
    });
  t.equal(decoy.connections, 0);
});
