/** The hosts begin with the real release 0.9, or with the tarball that `SHOAL_TEST_OLD_PACKAGE` names. */
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource, packReleased } from '../chaos/released.ts';
import { writeOwnPackage } from '../support/portable-node.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { start } from './support/process.ts';
import { cannotRunSshHosts, SshHosts } from './support/ssh-hosts.ts';

const skip =
  cannotRunSshHosts ||
  skipUnless('lab', 'nft', 'tc') ||
  (!hasReleasedSource('0.9') && 'needs the git history');
const SELECT = 'export SHOAL_HOST=ssh://root@a';

t.test('a swarm grows and is upgraded', { skip, timeout: 880_000 }, async (t) => {
  const oldPackage =
    process.env['SHOAL_TEST_OLD_PACKAGE'] ?? packReleased(buildReleased('0.9'), scratch(t));
  const add = `shoal node add --package ${oldPackage}`;
  const site = await SshHosts.boot(t);
  const [a, b, c, d] = await Promise.all([
    site.add('a'),
    site.add('b'),
    site.add('c'),
    site.add('d'),
  ]);
  const listNodes = async (field: string) =>
    (await b.sh(`shoal node ls --format '{{.${field}}}'`)).split('\n');

  const blockControlPort = (verdict: string) =>
    c.sh(`nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }
      add rule inet test in tcp dport 2377 ${verdict}'`);

  await t.test('more hosts than are checked at once give one sentence each', async (t) => {
    const { stderr } = await site.run(`${add} ${'root@a root@b root@c '.repeat(4)}`);
    t.match(stderr, /^Checking 12 hosts\n(error: .* name it once\n){9}shoal: 9 problems/);
  });

  await t.test('a firewall is found before any change', async (t) => {
    await blockControlPort('drop');
    const { code, stderr } = await site.run(`${add} root@a root@b root@c`);
    t.equal(code, 1);
    t.match(stderr, /^error: root@a cannot reach the control port of 192.0.2.3: open 2377\/tcp/m);
    t.match(stderr, /no host was changed\n$/);
    await c.sh('nft delete table inet test');
  });

  await t.test('an interrupted upload leaves nothing, and the repetition completes', async (t) => {
    await site.laptop.sh('tc qdisc add dev wire2 root tbf rate 8mbit burst 64k latency 1s');
    const first = start(t, site.laptop.argv(`echo $$ >/run/pid; exec ${add} root@a root@b root@c`));
    const findUpload = () => b.sh('find /opt -path "*/shoal-releases/*" -size +100k');
    await until('the upload to b', 60_000, async () => (await findUpload()) !== '');
    await site.laptop.sh('kill -INT $(cat /run/pid); tc qdisc del dev wire2 root');
    await until('b deletes it', 60_000, async () => !(await b.sh('ls -A /opt/shoal-releases')));
    t.match(await first.finished, { code: 130, stderr: /interrupted: repeat the command/ });
    t.notMatch(first.output(), /installed/);
    const { code, stderr } = await site.run(`${add} --managers 1 root@a root@b root@c`);
    t.equal(code, 0, stderr);
  });

  await t.test('a failed promotion leaves an odd number of managers', async (t) => {
    await blockControlPort('reject with tcp reset');
    const failed = await site.run(`${add} --timeout 10s root@a root@b root@c`);
    t.match(failed, { code: 1, stderr: /stays a worker, because the manager . is not reachable/ });
    t.equal(await a.sh("shoal node inspect -f '{{.Spec.Role}}' b c"), 'worker\nworker');
    await c.sh('nft delete table inet test');
    const { code, stderr } = await site.run(`${add} root@a root@b root@c`);
    t.equal(code, 0, stderr);
    t.strictSame(await listNodes('ManagerStatus'), ['Leader', 'Reachable', 'Reachable']);
  });

  await t.test('a member of another swarm is refused, and added when it has left', async (t) => {
    const plan = await site.run(`${add} --dry-run admin@d`);
    t.match(plan, { code: 0, stderr: /Using the remembered swarm.*The swarm is that of root@/s });
    const alone = await site.run(
      `SHOAL_HOST=ssh://admin@d ${add} --advertise-addr 2001:db8::/64 admin@d`,
    );
    t.equal(alone.code, 0, alone.stderr);
    t.match(await site.run('shoal node ls -q'), {
      stdout: /^(\w+\n){3}$/,
      stderr: /using ssh:.*root@/,
    });
    t.equal(await d.sh("shoal node inspect -f '{{.Status.Addr}}' self"), d.address6);
    const refused = await site.run(`${SELECT}; ${add} admin@d`);
    t.equal(refused.code, 1);
    t.match(
      refused.stderr,
      /^error: admin@d is a member of another swarm: run 'shoal swarm leave'/m,
    );
    await d.sh('shoal swarm leave --force');
    // The check of the control port passes, and the join outlasts the API's time limit, as on a slow host.
    await d.sh(`nft 'add table inet test; add chain inet test out { type filter hook output priority 0; }
      add rule inet test out tcp dport 2377 meta length > 200 drop'`);
    const adding = start(t, site.laptop.argv(`${SELECT}; ${add} admin@d`));
    await until('the join is late', 180_000, () => adding.output().includes('has not joined yet'));
    await d.sh('nft delete table inet test');
    const added = await adding.finished;
    t.match(added, { code: 0, stdout: /The swarm has 4 nodes and 3 managers/ });
    const byWorker = await site.run(`${add} --dry-run admin@d`);
    t.match(byWorker, { code: 0, stderr: /The swarm is that of admin@192\.0\.2\.[123]:/ });
  });

  // The newer release is an installed tarball, which then packs itself.
  const newer = scratch(t);
  writeOwnPackage(join(newer, 'own.tar.gz'));
  await site.laptop.sh(`cd ${newer}; tar -xf own.tar.gz
    sed -i 's/"version": ".*"/"version": "99.0.0"/' shoal/package.json`);
  const upgrade = (rest = '') =>
    site.run(`${SELECT}; ${newer}/shoal/bin/shoal node upgrade ${rest}`);
  const listUpgraded = async () =>
    (await listNodes('Hostname}} {{.EngineVersion')).flatMap(
      (line) => /^\w(?= 99)/.exec(line) ?? [],
    );
  const listTasks = () => b.sh("shoal service ps --format '{{.ID}} {{.DesiredState}}' idle");
  await a.sh(`shoal swarm update --autolock
    shoal service create --name idle --mode global --update-monitor 0s --restart-delay 5s host sleep 1000`);
  const tasks = await listTasks();

  await t.test('a worker is not upgraded before the managers', async (t) => {
    const { code, stderr } = await upgrade('admin@d');
    t.equal(code, 1);
    t.match(stderr, /^error: d must be upgraded after [abc], [abc], [abc]: name those hosts too$/m);
  });

  await t.test('an upgrade stops at a node that does not return', async (t) => {
    await c.sh(`mkdir /etc/systemd/system/shoal.service.d
      printf '[Service]\\nExecStartPre=/bin/false\\n' >/etc/systemd/system/shoal.service.d/test.conf`);
    const { code, stderr } = await upgrade();
    t.equal(code, 1);
    t.match(stderr, /^ {2}if you read the piped output/im, 'the upgrade steps');
    t.match(stderr, /^shoal: stopped at c, with 2 more nodes to upgrade: .*shoal\.service failed/m);
    t.strictSame(await listUpgraded(), ['b']);
    const again = await upgrade('--timeout 1s');
    t.match(again, { code: 1, stderr: /no host was changed\n$/ });
    t.match(again.stderr, /^error: c: root@c has Shoal, but its agent does not answer: /m);
    const dry = await upgrade('--timeout 1s --dry-run');
    t.match(dry, { code: 1, stderr: /^ {2}if you read the piped output/im });
    t.strictSame(await listUpgraded(), ['b']);
  });

  await t.test('the repetition upgrades the others in order, and no task ends', async (t) => {
    const key = await b.sh('shoal swarm unlock-key -q');
    await c.sh(`rm -r /etc/systemd/system/shoal.service.d
      systemctl daemon-reload; systemctl restart shoal; shoal swarm unlock ${key}`);
    await until('c is back', 60_000, async () => (await listUpgraded()).includes('c'));
    const { code, stdout, stderr } = await upgrade();
    t.equal(code, 0, stderr);
    t.strictSame(stderr.match(/^\w(?=: upgrading)/gm), ['a', 'd']);
    t.equal(stdout, 'Upgraded 2 nodes. All nodes run 99.0.0.\n');
    t.equal(await listTasks(), tasks);
    t.match(await upgrade(), { code: 0, stdout: 'Upgraded 0 nodes. All nodes run 99.0.0.\n' });
  });

  await t.test("a .deb of the same version does not hide a tarball's other commit", async (t) => {
    const folder = scratch(t);
    await site.laptop.sh(`cd ${folder}; mkdir -p shoal/bin shoal/dist; cp -r ${newer}/shoal/package.json ${newer}/shoal/build shoal
      head -c 20 ${newer}/shoal/bin/node >shoal/bin/node; echo '{"commit": "0000000"}' >shoal/dist/build-info.json
      tar --format=ustar -czf other.tar.gz shoal/*.json shoal/*/*; echo '!<arch>' >shoal_99.0.0_amd64.deb`);
    const { code, stderr } = await upgrade(
      `--dry-run --package ${folder}/shoal_99.0.0_amd64.deb --package ${folder}/other.tar.gz`,
    );
    t.equal(code, 0, stderr);
    t.equal(stderr.match(/ to 99\.0\.0\+0000000$/gm)?.length, 4);
  });

  await t.test('a package that differs only in its Node replaces both processes', async (t) => {
    // The copy of Node claims a later minor version, of the same length. V8's snapshot has a checksum, and stays.
    const old = await site.laptop
      .sh(`${newer}/shoal/bin/node -p process.versions.node`)
      .then((text) => text.trim());
    const later = old.replace(/(?<=\.)\d+/, (minor) => '9'.repeat(minor.length));
    // Node compares it with the version of its startup snapshot, which the compiler stores in two moves of four bytes.
    const edits = `s#node.js/v${old}#node.js/v${later}#;
      s#\\Q${old.slice(0, 4)}\\E(.{1,12})\\Q${old.slice(-4)}\\E#${later.slice(0, 4)}\${1}${later.slice(-4)}#s`;
    await site.laptop.sh(`perl -0777 -pi -e '${edits}' ${newer}/shoal/bin/node`);
    const { code, stdout, stderr } = await upgrade('admin@d');
    t.equal(code, 0, stderr);
    t.match(stderr, `Node ${old} to ${later}`);
    t.match(stdout, /^Upgraded 1 node\./);
    await until('the data process has the new Node', 60_000, async () =>
      (
        await d.sh(
          'for pid in $(pgrep -x shoal-proxy); do /proc/$pid/exe -p process.versions.node || true; done',
        )
      ).includes(later),
    );
    t.equal(await listTasks(), tasks);
    t.match((await upgrade('admin@d')).stdout, /^Upgraded 0 nodes/);
  });

  await t.test('a downgrade is refused', async (t) => {
    const { code, stderr } = await site.run(
      `${SELECT}; shoal node upgrade --package ${newer}/own.tar.gz`,
    );
    t.equal(code, 1);
    t.match(stderr, /^error: a runs 99\.0\.0\S*, and \S+ would be a downgrade/m);
  });
});
