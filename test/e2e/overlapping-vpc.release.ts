// @covers src/dataplane/host
/** A swarm of 0.6 has taken subnets of its VPC. It is upgraded under load, and then follows the remedies of `status`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { must, run } from './support/process.ts';
import { Topology } from './support/topology.ts';

const skip =
  skipUnless('lab', 'docker', 'curl', 'nft') ||
  (!hasReleasedSource('0.6') && 'needs the git history');
const WAIT = { timeoutMs: 180_000, pollMs: 1000 };
const NODES = ['a', 'b'];
const [RESOLVER, BASTION, DATABASE] = ['10.0.0.2', '10.0.0.50', '10.0.1.20'];

/** Responds with the client's address. */
const SERVER = `http.createServer({ keepAliveTimeout: 0 }, (q, r) => r.end(q.socket.remoteAddress)).listen(80, '0.0.0.0');
  const s = dgram.createSocket('udp4', (_, r) => s.send(r.address, r.port, r.address)).bind(80)`;
const UDP_CLIENT = `const s = dgram.createSocket('udp4', (m) => { process.stdout.write(m); process.exit(); }).bind(0, process.argv[1]);
  setInterval(() => s.send('x', 8080, process.argv[2]), 200); setTimeout(() => process.exit(1), 10000)`;
/** `kept|new ADDRESS…`: sends requests until its input ends. */
const LOAD = `const [, mode, ...hosts] = process.argv;
  const agent = new http.Agent({ keepAlive: mode === 'kept' });
  const counts = { served: 0, connections: 0, errors: [] };
  let isDone = false;
  process.stdin.resume().on('end', () => { isDone = true; });
  Promise.all(hosts.map(async (host) => {
    for (; !isDone; await timers.promises.setTimeout(100)) {
      const request = http.get({ host, port: 8080, agent, signal: AbortSignal.timeout(20000) });
      await events.once(request, 'response').then(([r]) => r.toArray()).then(
        () => { if (++counts.served === 10) console.error('started'); counts.connections += !request.reusedSocket; },
        (error) => counts.errors.push(host + ' ' + error.code));
    }
  })).then(() => { console.log(JSON.stringify(counts)); agent.destroy(); })`;

t.test('a swarm inside 10.0.0.0/16', { skip, timeout: 1_500_000 }, async (t) => {
  const command = [process.execPath, join(buildReleased('0.6'), 'dist/main.js')];
  const lab = await Topology.build(t, { sites: { vpc: { nodes: NODES, lan: '10.0.5' } } });
  const start = (host: string, ...args: string[]) => {
    const [program = '', ...rest] = lab.argvOn(host, [process.execPath, '-e', ...args]);
    const child = spawn(program, rest, { env: { PATH: process.env['PATH'] } });
    t.teardown(() => child.kill('SIGKILL'));
    return child;
  };
  const startLoad = async (host: string, ...args: string[]) => {
    const child = start(host, LOAD, ...args);
    await once(child.stderr, 'data');
    return async () => {
      child.stdin.end();
      return JSON.parse(await text(child.stdout));
    };
  };
  const CURL = ['curl', '-sm3', '--noproxy', '*'];
  const get = async (host: string, ...args: string[]) =>
    (await run(lab.argvOn(host, [...CURL, ...args]))).stdout;
  const shoal = (...args: string[]) => lab.shoal('a', ...args);
  const fromTask = async (url: string) =>
    (await shoal('service', 'exec', 'web', ...CURL, url)).stdout;
  const docker = (line: string, ...more: string[]) =>
    lab.dockerMust('a', ...line.split(' '), ...more);
  const status = async () => (await shoal('status', '--brief')).stdout.replace(/\s+/g, ' ');
  const [a, b] = [lab.address('a'), lab.address('b')];

  await lab.ip('vpc', ...[RESOLVER, BASTION, DATABASE].map((one) => `address add ${one} dev lo`));
  start('vpc', SERVER);
  for (const node of NODES)
    await must(lab.argvOn(node, ['sysctl', '-w', 'net.ipv4.conf.all.rp_filter=1']));
  await lab.startAgents({ command });
  await lab.init();
  await lab.join('b');
  await docker('network create -d overlay app');
  await docker(
    'service create -d --name=web --network=app --constraint=node.role==worker -p8080:80 -p8080:80/udp --no-resolve-image host',
    process.execPath,
    '-e',
    SERVER,
  );
  for (const node of NODES)
    await until('the port is served', WAIT, () => get(node, '127.0.0.1:8080'));
  t.equal(await get('a', BASTION), '', '0.6 has cut the host off');

  await t.test('the upgrade loses no request, and gives the host its network back', async (t) => {
    const checkKept = ({ connections, errors }: Record<string, unknown>) =>
      t.strictSame([connections, errors], [2, []]);
    // Clients on a node use the proxy: from the node's ingress address, or from their own.
    const kept = await startLoad('a', 'kept', '127.0.0.1', a);
    const loads = [
      await startLoad('a', 'new', '127.0.0.1', a),
      await startLoad('vpc', 'new', a, b),
    ];
    for (const node of NODES) {
      await lab.lab.stopAgent(node);
      await lab.lab.startAgent(node);
    }
    await until('b reaches the bastion', WAIT, async () => (await get('b', BASTION)) === b);
    const later = await startLoad('a', 'kept', '127.0.0.1', a);
    checkKept(await kept());
    await until('a reaches the bastion', WAIT, async () => (await get('a', BASTION)) === a);
    t.equal(await get('a', RESOLVER), a);
    t.match(await status(), /10.0.0.0\/16, which contains networks app .* ingress .*move-ingress/);
    checkKept(await later());
    for (const stop of loads) {
      const { errors, served } = await stop();
      t.strictSame(errors, [], `${served} requests`);
    }
  });

  await t.test("clients inside the ingress subnet appear with the node's address", async (t) => {
    for (const client of [BASTION, RESOLVER]) {
      t.equal(await get('vpc', '--interface', client, `${a}:8080`), '10.0.0.2');
      t.equal(
        await must(lab.argvOn('vpc', [process.execPath, '-e', UDP_CLIENT, client, a])),
        '10.0.0.2',
      );
    }
    t.equal(await get('a', `${a}:8080`), a);
  });

  await t.test('the remedies give the tasks their network back', async (t) => {
    t.equal(await fromTask(DATABASE), '');
    await docker('network create -d overlay app2');
    for (const flag of ['--network-add=app2', '--network-rm=app'])
      t.has(await shoal('service', 'update', flag, 'web'), { code: 0 });
    await docker('network rm app');
    t.match(await shoal('network', 'move-ingress'), { code: 0, stdout: '10.72.1.0/24' });
    await until(
      'the bastion keeps its address',
      WAIT,
      async () => (await get('vpc', '--interface', BASTION, `${a}:8080`)) === BASTION,
    );
    t.equal(await get('a', `${a}:8080`), a);
    for (const server of [RESOLVER, DATABASE]) t.equal(await fromTask(server), b);
    t.notMatch(await status(), '10.0.0.0');
  });
});
