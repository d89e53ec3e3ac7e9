/** One replica with a host name is updated under load, with no setting but a short monitor period. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { appArgv, curl } from './support/https.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'busybox', 'caddy', 'curl');
const CLIENT = `let failed = 0, ok = 0;
process.on('SIGTERM', () => { console.log(JSON.stringify({ failed, ok })); process.exit(); });
const options = { host: process.argv[1], method: 'POST', headers: { host: 'shop.test' }, agent: false };
setInterval(() => require('http')
  .request(options, (answer) => answer.resume().statusCode === 200 ? ok++ || console.log('started') : failed++)
  .on('error', () => failed++).end('x'), 50)`;

t.test(
  'an update replaces a task only by one that serves',
  { skip, timeout: 480_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const { address } = lab.lab.node('node1');
    const client = await lab.addHost(t, `${address.replace(/\d+$/, '200')}/24`);
    const shoal = (line: string) =>
      run(lab.lab.commandIn('node1', [...shoalArgv, ...line.split(' ')]), {
        env: lab.lab.envOf('node1'),
        timeoutMs: 120_000,
      });
    const deploy = (name: string, ports: readonly number[], labels = '', isEmpty = false) => {
      const script = isEmpty
        ? `exec busybox httpd -f -p ${ports[0]} -h /proc/sys`
        : ports.map((port) => appArgv(name, port).join(' ')).join(' & exec ');
      writeFileSync(
        join(lab.dir, 'shop.yml'),
        `services:
  web:
    image: host
    user: root
    command: [sh, -c, "${script}"]
    stop_signal: SIGKILL
    expose: [${ports[0]}]
    deploy:
      update_config: {monitor: 2s}
      placement: {constraints: [node.hostname==node2]}
      labels: {shoal.http.host: shop.test, shoal.http.certificate: none, ${labels}}`,
      );
      return shoal(`stack deploy -c ${join(lab.dir, 'shop.yml')} --wait shop`);
    };
    const served = async () => (await curl(client, address, 'http://shop.test')).app?.name;

    t.has(await deploy('first', [3000, 9090], 'shoal.check: http'), { code: 0 });
    t.equal(await served(), 'first', 'the exposed port is taken, also by the check');
    t.match((await shoal('https routes')).stdout, 'shop_web:3000');

    t.has(await deploy('second', [4000, 9090]), { code: 0 });
    t.equal(await served(), 'second', 'the port has moved');

    const load = client.start(t, [process.execPath, '-e', CLIENT, address]);
    await until('the load has begun', 30_000, () => load.output().includes('started'));

    t.has(await deploy('third', [4000], 'shoal.ready-timeout: 16s', true), { code: 1 });
    t.match(
      (await shoal('service ps --no-trunc shop_web')).stdout,
      /port 4000 answers 404 for shop.test, but the previous task answers 200; .*--continue-anyway/,
    );
    t.equal(await served(), 'second');

    const dropped = await deploy('fourth', [4000]);
    t.has(dropped, { code: 0 }, 'a port without clients blocks nothing');
    t.match(dropped.stdout + dropped.stderr, 'but port 9090/tcp of the previous task is closed');
    t.equal(await served(), 'fourth');

    const { stdout } = await load.stop();
    t.has(JSON.parse(stdout.trim().split('\n').at(-1) ?? ''), { failed: 0 }, stdout);

    // Two of three replicas are standbys, more than the balancers would exclude as failing.
    const web = {
      image: 'host',
      user: 'root',
      command: [
        'sh',
        '-c',
        'mkdir /www/1 /www/2 /www/3; echo active >/www/1/index.html; exec busybox httpd -f -h /www/$$SLOT',
      ],
      environment: { SLOT: '{{.Task.Slot}}' },
      tmpfs: ['/www'],
      stop_signal: 'SIGKILL',
      deploy: {
        replicas: 3,
        labels: {
          'shoal.http.host': 'vault.test',
          'shoal.http.certificate': 'none',
          'shoal.check': 'http',
        },
      },
    };
    writeFileSync(join(lab.dir, 'vault.yml'), JSON.stringify({ services: { web } }));
    t.has(await shoal(`stack deploy -c ${join(lab.dir, 'vault.yml')} --wait vault`), { code: 0 });
    for (let count = 0; count < 6; count++)
      t.equal(
        (await curl(client, address, 'http://vault.test')).status,
        200,
        'no standby gets a visitor',
      );
  },
);
