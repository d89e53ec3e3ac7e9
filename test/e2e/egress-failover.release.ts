/** A service without a network gets the label during an outage, as a container and as a process. */
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { openTcpListenerInNetns } from '../../src/dataplane/io/index.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { DualUplinkSite, UPLINK_FLAGS } from './support/dual-uplink.ts';
import { driver, scratch, shoalArgv } from './support/lab.ts';
import { serveNames } from './support/name-server.ts';
import { WAIT_MS } from './support/route-lab.ts';

const skip = skipUnless('lab', 'nft', 'engine');
const [PARTNER, ROUTER, MODEM] = ['203.0.113.254', '192.168.1.254', '100.64.0.254'];
const [BY_FIBRE, BY_LTE] = ['203.0.113.101', '203.0.113.102'];
/** Only receives, and connects again after an error. */
const subscriber = (busybox: string, port: number) =>
  `while :; do ${busybox} wget -qO /dev/null http://pay.example.com:${port}/; sleep 1; done`;

t.test(
  'running tasks follow a label that is added later',
  { skip, timeout: 600_000 },
  async (t) => {
    const [site, engine] = await Promise.all([DualUplinkSite.build(t), TestEngine.up(t)]);
    const { lab } = site;
    const shoal = (...args: string[]) => lab.on('cloud', ...shoalArgv, ...args);
    const conf = join(scratch(t), 'resolv.conf');
    writeFileSync(conf, `nameserver ${ROUTER}\noptions timeout:1\n`);
    let isFibreUp = true;
    serveNames(t, lab.netnsPathOf('fibre'), ROUTER, () => (isFibreUp ? PARTNER : undefined));
    serveNames(t, lab.netnsPathOf('lte'), MODEM, () => PARTNER);
    const services = [
      { name: 'container', image: TEST_IMAGE, busybox: '', port: 8001 },
      { name: 'process', image: 'host', busybox: 'busybox', port: 8002 },
    ];
    const lastClients = new Map<string, string | undefined>();
    for (const { name, port } of services) {
      const server = createServer((socket) => {
        socket.unref().on('error', () => {});
        socket.once('data', () => {
          socket.write('HTTP/1.0 200 OK\r\n\r\n', () =>
            lastClients.set(name, socket.remoteAddress),
          );
        });
      }).listen({ fd: openTcpListenerInNetns(lab.netnsPathOf('backbone'), PARTNER, port) });
      t.teardown(() => void server.close());
    }
    const untilFrom = (address: string) =>
      until(`both connect from ${address}`, WAIT_MS, () =>
        services.every(({ name }) => lastClients.get(name) === address),
      );

    const mount = [
      'unshare',
      '--mount',
      '--propagation',
      'slave',
      'sh',
      '-ec',
      'mount --bind "$0" /etc/resolv.conf; exec "$@"',
      conf,
    ];
    const extraFlags = [...UPLINK_FLAGS, '--engine-socket', engine.socket];
    await Promise.all([
      site.startAgent('cloud'),
      lab.lab.startAgent('shop', { driver, command: [...mount, ...shoalArgv], extraFlags }),
    ]);
    await lab.init();
    await lab.join('shop');
    await lab.untilReady();
    await site.untilOn('eth0');
    for (const { name, image, busybox, port } of services) {
      const flags = [
        '-d',
        '--no-resolve-image',
        '--name',
        name,
        '--constraint',
        'node.hostname==shop',
      ];
      await shoal('service', 'create', ...flags, image, 'sh', '-c', subscriber(busybox, port));
    }
    await untilFrom(BY_FIBRE);
    const listTasks = () => shoal('service', 'ps', '-q', 'container', 'process');
    const tasks = await listTasks();

    const repair = await site.cut('eth0', 'silent drop');
    isFibreUp = false;
    await site.untilOn('wwan0');
    for (const { name } of services)
      await shoal('service', 'update', '-d', '--label-add', 'shoal.egress=failover', name);
    await untilFrom(BY_LTE);
    t.pass('the hanging downloads are reset, and the names resolve through the modem');
    await repair();
    isFibreUp = true;
    await site.untilOn('eth0');
    await untilFrom(BY_FIBRE);
    t.pass('the return resets them too');
    t.equal(await listTasks(), tasks, 'no task was replaced');
  },
);
