import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { type Endpoint, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, start } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'python3', 'nmap', 'nft');
const UPDATE_MS_MAX = 90_000;
/** A task reaches its own node at this address of the egress bridge. */
const GATEWAY = '172.31.0.1';

/** The published port opens last, so a task is ready only when it has all. */
const SERVER = `
import select, socket
servers = [socket.create_server(('', port)) for port in (6379, 9000, 5432)]
while True:
    for server in select.select(servers, [], [])[0]: server.accept()[0].close()`;

/** Scans from its first moment on, and appends a line with its own host name and the open ports after each scan. */
const SCANNER = `
while :; do
  found=$(nmap -n -Pn -sT --max-retries 0 --initial-rtt-timeout 5s --min-rtt-timeout 5s -p $3 -oG - $2) &&
    echo $(hostname) $(echo "$found" | grep -o '[0-9]*/\\(open\\|filtered\\)\\|0 IP addresses') >>$1
  sleep 0.5
done`;

const stackOf = (dir: string, outside: string, version: number, accept: string) => `
version: '3.8'
x-task: &task {image: host, user: root, stop_signal: SIGKILL, environment: {VERSION: '${version}'}}
x-update: &update {order: start-first, parallelism: 1, monitor: 100ms}
services:
  db:
    <<: *task
    command: [python3, ${dir}/server.py]
    ports: ['15432:5432']
    deploy: {replicas: 2, update_config: *update, labels: {shoal.accept: '${accept}'}}
  api:
    <<: *task
    hostname: '{{.Task.ID}}'
    command: [sh, ${dir}/scan.sh, ${dir}/api, db, '5432,6379,9000']
    deploy: {replicas: 2, update_config: *update}
  web:
    <<: *task
    command: [sh, ${dir}/scan.sh, ${dir}/web, db ${outside} ${GATEWAY}, '5432,6379,9000,15432']
    deploy:
      update_config: *update
      placement: {constraints: [node.hostname==node1]}
      labels: {shoal.reach: '${outside}:9000'}
networks:
  default: {attachable: true}
`;

const flagsOf = (index: number) => [
  ...['--outside-subnet', '172.31.0.0/21'],
  ...(index === 1 ? ['--data-path-driver', 'native'] : []),
];

t.test('nmap finds exactly the allowed ports', { skip, timeout: 240_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 }, flagsOf);
  const file = (name: string) => join(lab.dir, name);
  writeFileSync(file('server.py'), SERVER);
  writeFileSync(file('scan.sh'), SCANNER);
  const outside = lab.lab.node('node1').address.replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${outside}/24`);
  start(t, ['ip', 'netns', 'exec', host.name, 'python3', file('server.py')]);
  const rules = 'api:5432,container:debug:6000-9000';
  const deploy = (version: number, accept = rules) => {
    writeFileSync(file('stack.yml'), stackOf(lab.dir, outside, version, accept));
    return lab.docker('node1', 'stack', 'deploy', '-c', file('stack.yml'), 'shop');
  };
  const shoal = (line: string, node = 'node1') => lab.shoal(node, ...line.split(' '));
  const linesOf = (name: string) => {
    appendFileSync(file(name), '');
    return readFileSync(file(name), 'utf8').split('\n').slice(0, -1);
  };
  const resultsOf = (name: string) => linesOf(name).map((line) => line.replace(/^\S+ ?/, ''));
  const expected = { api: '5432/open', web: '9000/open' };
  const forget = () => {
    for (const name of Object.keys(expected)) writeFileSync(file(name), '');
  };
  const checkScans = async (what: string) => {
    for (const [name, open] of Object.entries(expected)) {
      const count = linesOf(name).length + 3;
      await until(`${name} scans`, EVENT_TIMEOUT_MS, () => linesOf(name).length >= count);
      t.strictSame(new Set(resultsOf(name)), new Set([open]), `${name}: ${what}`);
    }
    forget();
  };
  const runningTasks = async () => {
    const tasks = (await lab.call('node1', 'GET', '/tasks')) as {
      Status: { State: string };
      Spec: { ContainerSpec: { Env: string[] } };
    }[];
    return tasks
      .flatMap(({ Status, Spec }) => (Status.State === 'running' ? Spec.ContainerSpec.Env : []))
      .join(' ');
  };
  const converged = (version: number) =>
    until(`version ${version} runs`, UPDATE_MS_MAX, async () => {
      return (await runningTasks()) === Array(5).fill(`VERSION=${version}`).join(' ');
    });

  t.match(await deploy(1), { code: 0 });
  await converged(1);
  await until('all are reached', EVENT_TIMEOUT_MS, () =>
    Object.entries(expected).every(([name, open]) => resultsOf(name).at(-1) === open),
  );
  t.notMatch(resultsOf('api').join(), /(6379|9000)\/open/, 'a task is protected from its start');
  forget();
  const debug = await lab.addEndpoint(t, 'node2', 'shop_default', { name: 'debug' });
  const stranger = await lab.addEndpoint(t, 'node1', 'shop_default', { name: 'api' });
  const addresses = (
    await lab.dockerMust('node1', 'service', 'ps', '-q', 'shop_db').then((ids) => {
      const format = '{{range .NetworksAttachments}}{{.Network.Spec.Name}} {{.Addresses}}{{end}}';
      return lab.dockerMust('node1', 'inspect', '--type=task', '-f', format, ...ids.split('\n'));
    })
  ).match(/(?<=shop_default \[)[\d.]+/g);
  t.equal(addresses?.length, 2);
  const scanTasks = async ({ netns }: Endpoint) => {
    const nmap = 'nmap -n -Pn -sS -p 5430-5434,6379,9000 -oG -'.split(' ');
    return (await netns.must([...nmap, ...(addresses ?? [])])).match(/\d+(?=\/(open|filt))/g) ?? [];
  };
  const checkAll = async (what: string) => {
    t.strictSame(await scanTasks(debug), ['6379', '9000', '6379', '9000'], `debug: ${what}`);
    t.strictSame(await scanTasks(stranger), [], `a container with a service's name: ${what}`);
    await checkScans(what);
  };
  await checkAll('with agents');
  const published = ['nmap', '-n', '-Pn', '-sT', '-p15432', lab.lab.node('node1').address];
  t.match(await host.must(published), /15432\/tcp open/, 'the published port stays open');

  t.match(await deploy(1, 'api:54x'), { code: 1, stderr: /in 'api:54x', ports are written/ });
  t.match(await shoal('policy check api db:5432', 'node2'), {
    code: 0,
    stdout: /^allowed.*the rule api:5432\/tcp of service shop_db/s,
  });
  t.match(await shoal('policy check web db:5432'), { code: 1, stdout: /^denied/ });
  const format = '{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}';
  const vips = await lab.dockerMust('node1', 'service', 'inspect', '-f', format, 'shop_db');
  // The first one is on the ingress network.
  const vip = vips.trim().split(' ').at(-1)?.split('/')[0];
  t.match(await shoal(`policy check web ${vip}:5432`), { stdout: /^denied: shop_web to shop_db/ });
  t.match(await shoal('policy check shop_webb db:5432'), { code: 2, stderr: /mean shop_web/ });
  t.match(await shoal('trace shop_db:5432'), {
    code: 0,
    stdout: /ok +policy +allowed: the rule api/,
  });
  t.match(await shoal('trace db:5432 --as container:api'), {
    code: 1,
    stdout: /FAILED +policy +denied.*\n +remedy: add attachment:api:5432\/tcp/,
  });

  for (const node of ['node1', 'node2']) await lab.lab.stopAgent(node, 'SIGKILL');
  await checkAll('without agents');
  await lab.lab.startAgent('node1', { extraFlags: flagsOf(0) });
  await lab.lab.startAgent('node2', { extraFlags: flagsOf(1) });
  await until('the nodes are back', UPDATE_MS_MAX, async () =>
    [...(await lab.nodeStates()).values()].every((state) => state === 'ready'),
  );
  await checkScans('while new agents start');

  const scanners = () => new Set(linesOf('api').map((line) => line.split(' ')[0])).size;
  // The update can replace a task before its next scan.
  await until('the old tasks have scanned', EVENT_TIMEOUT_MS, () => scanners() >= 2);
  t.match(await deploy(2), { code: 0 });
  await converged(2);
  await until('old and new tasks have scanned', EVENT_TIMEOUT_MS, () => scanners() >= 4);
  await checkScans('during an update of both sides');

  await lab.dockerMust(
    'node1',
    ...'service update -d --label-add shoal.reach=host:15432 shop_web'.split(' '),
  );
  await until(
    'the new rule holds',
    EVENT_TIMEOUT_MS,
    () => resultsOf('web').at(-1) === '15432/open',
  );
});
