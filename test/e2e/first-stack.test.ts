import t from 'tap';
import { quoteWords } from '../../src/base/shell-words.js';
import { type Pace, SHOP_HOST, Shop } from '../chaos/releases/shop.js';
import { CADDY_IMAGE, importCaddyImage, whyNoCaddy } from '../support/caddy.js';
import { Dockerd, whyNoDockerd } from '../support/dockerd.js';
import { Pebble, whyNoPebble } from '../support/pebble.js';
import { scratch } from './support/lab.js';
import { cannotRunSshHosts, LAPTOP_ADDRESS, SshHosts } from './support/ssh-hosts.js';

const skip = cannotRunSshHosts || whyNoDockerd() || whyNoPebble() || whyNoCaddy() || false;

/** This is the short form of `npm run chaos -- releases`. Its times leave room for a starved machine. */
const PACE: Pace = {
  perSecond: 40,
  exposedPort: 8080,
  slowStartSeconds: 2,
  readyTimeout: '4s',
  monitor: { good: '1s', bad: '30s' },
  failingMsMax: 30_000,
};

t.test('three commands lead from empty hosts to HTTPS', { skip, timeout: 900_000 }, async (t) => {
  const site = await SshHosts.boot(t);
  const hosts = await Promise.all(
    ['a', 'b', 'c'].map((name) => site.add(name, { hasEngine: true })),
  );
  const builder = await Dockerd.raise(['--bridge=none', '--iptables=false', '-s', 'vfs']);
  t.teardown(() => builder.remove());
  await site.laptop.sh(`ln -s ${builder.socket} /run/docker.sock`);

  // The hosts have no internet, so these stand in for Docker Hub, Let's Encrypt and the public DNS.
  importCaddyImage(hosts.map(({ system }) => `/proc/${system.pid}/root/run/docker.sock`));
  const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
  const netns = { argv: (command: readonly string[]) => [...enter, ...command] };
  const pebble = await Pebble.start(t, { netns, address: LAPTOP_ADDRESS });
  const addresses = hosts.map(({ address }) => address);
  await pebble.setAddresses(SHOP_HOST, addresses);
  const standIns = [...pebble.flags, '--label-add', `shoal.http.image=${CADDY_IMAGE}`];

  const sh = async (script: string) => {
    const { code, stdout, stderr } = await site.run(script);
    if (code !== 0) throw new Error(`${script}: exit ${code}: ${stderr}${stdout}`);
    return stdout;
  };
  const folder = scratch(t);
  const shoal = (...args: string[]) => site.run(`cd ${folder}; shoal ${quoteWords(args)}`);
  const shop = new Shop(
    t,
    { folder, addresses, rootFile: pebble.rootFile, shoal, atClient: netns.argv },
    PACE,
  );

  await sh('shoal node add root@a root@b root@c');
  await sh(`shoal swarm update ${quoteWords(standIns)}`);
  await shop.deployGood('first');

  t.strictSame(
    await shop.fetchPages(),
    ['first', 'first', 'first'],
    'each node serves the page at once',
  );
  t.match(pebble.count(), { orders: 1, certificates: 1 });
  const listTasks = () =>
    sh(`shoal service ps shop_web -f desired-state=running --format '{{.Node}} {{.ID}}' | sort`);
  const tasks = await listTasks();
  t.match(tasks, /^a \w+\nb \w+\nc \w+\n$/, 'the image has reached each node');

  await shop.deployGood('first');
  t.equal(await listTasks(), tasks, 'an unchanged source replaces no task');
  for (const version of ['crash', 'late-crash', 'deaf', 'errors', 'slow'] as const) {
    const { name, isGood, text } = await shop.tryVersion(version);
    t.ok(isGood, `${name}: ${text}`);
  }
  t.match(pebble.count(), { orders: 1 });
  await sh('shoal status --wait');
});
