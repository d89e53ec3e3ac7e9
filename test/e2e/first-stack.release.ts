import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { BUILD_INFO } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import type { Pace } from '../chaos/releases/shop.ts';
import { writeOwnPackage } from '../support/portable-node.ts';
import { scratch } from './support/lab.ts';
import {
  cannotRunNewcomer,
  createHome,
  openShop,
  raiseBuilder,
  readInstallLine,
} from './support/newcomer.ts';
import { SshHosts } from './support/ssh-hosts.ts';

const options = { skip: cannotRunNewcomer, timeout: 900_000 };

/** This is the short form of `npm run chaos -- releases`. Its times leave room for a starved machine. */
const PACE: Pace = {
  perSecond: 40,
  exposedPort: 8080,
  slowStartSeconds: 2,
  readyTimeout: '4s',
  monitor: { good: '1s', bad: '30s' },
};

/** Writes the file of a release that the hosts need. `npm run test:release` has a whole release, and other laptops. */
function writeRelease(folder: string): void {
  const name = `shoal-${BUILD_INFO.version}+node-linux-${process.arch}.tar.gz`;
  writeOwnPackage(join(folder, name));
  const sha256 = createHash('sha256')
    .update(readFileSync(join(folder, name)))
    .digest('hex');
  writeFileSync(join(folder, 'SHA256SUMS'), `${sha256}  ${name}\n`);
}

t.test('three commands lead from a Mac and empty hosts to HTTPS', options, async (t) => {
  const site = await SshHosts.boot(t);
  const hosts = await Promise.all(
    ['a', 'b', 'c'].map((name) => site.add(name, { hasEngine: true })),
  );
  const release = scratch(t);
  writeRelease(release);
  const [{ exports }] = await Promise.all([
    createHome(t, { isMac: true }),
    raiseBuilder(t, site),
    site.laptop.sh(`busybox httpd -p 127.0.0.1:8000 -h ${release}`),
  ]);
  const sh = async (script: string) => {
    const { code, stdout, stderr } = await site.run(`${exports}; ${script}`);
    if (code !== 0) throw new Error(`${script}: exit ${code}: ${stderr}${stdout}`);
    return stdout;
  };

  await sh(`cd ${packageRoot()}; ${readInstallLine('./install.sh')}`);
  t.match(await sh('shoal --version'), ' darwin ');
  const added = await sh(
    'SHOAL_RELEASE_URL=http://127.0.0.1:8000 shoal node add root@a root@b root@c',
  );
  t.notMatch(added, 'native_missing');
  const { shop, pebble } = await openShop(t, site, hosts, exports, PACE);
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
