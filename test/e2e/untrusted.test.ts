import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Backup } from '../../src/features/backup/core/catalog.ts';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { MINIO, startRepository } from '../features/backup/support/servers.ts';
import { issue } from '../support/certificates.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { findLines } from '../support/remedies.ts';
import { until } from '../support/until.ts';
import { appArgv, curl } from './support/https.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import type { Netns } from './support/netns.ts';
import { run, start } from './support/process.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'nft', 'caddy', 'curl', 'openssl', 'restic', MINIO);
const timeout = 1_500_000;
const WAIT_MS = 180_000;

t.setTimeout(timeout);
t.test('an untrusted node gets only what is placed on it', { skip, timeout }, async (t) => {
  const lab = await Topology.build(t, {
    nodes: ['hq'],
    sites: { street: { nodes: ['shop', 'kiosk'], nat: 'port-restricted' } },
  });
  await lab.startAgents();
  await lab.init();
  const dir = scratch(t);
  const shoal = async (line: string, ...more: string[]) => {
    const argv = [
      ...shoalArgv,
      '-H',
      `unix://${lab.lab.node('hq').socket}`,
      ...line.split(' '),
      ...more,
    ];
    const { code, stdout, stderr } = await run(lab.argvOn('hq', argv), { timeoutMs: 600_000 });
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}: ${stdout}${stderr}`);
    return stdout + stderr;
  };
  const on = (host: string) =>
    ({
      run: (argv) => run(lab.argvOn(host, argv)),
      start: (owner, argv) => start(owner, lab.argvOn(host, argv)),
    }) as Netns;
  const readSaved = (node: string) =>
    JSON.parse(readFileSync(join(lab.lab.node(node).dataDir, 'assignments.json'), 'utf8'));
  const listServices = (node: string) =>
    (readSaved(node).tasks.put as { serviceName: string; desiredState: string }[])
      .flatMap((task) => (task.desiredState === 'running' ? task.serviceName : []))
      .sort()
      .join();
  const visit = async (node: string, name: string) =>
    (await curl(on(node), lab.address(node), `https://${name}.example.test/`, '-k')).status;
  const untilServed = (node: string, name: string) =>
    until(`${node} serves ${name}`, WAIT_MS, async () => (await visit(node, name)) === 200);
  const createSite = async (name: string, node: string) => {
    const { certificate, key } = issue(dir, name, { names: [`${name}.example.test`] });
    writeFileSync(join(dir, name), certificate + key);
    await shoal(`secret create ${name} ${join(dir, name)}`);
    await shoal(`network create -d overlay ${name}`);
    return shoal(
      `service create -d --name ${name} --network ${name} --constraint node.hostname==${node} --label shoal.http.host=${name}.example.test --label shoal.http.certificate=${name} --user root host`,
      ...appArgv(80),
    );
  };
  const findNote = async () => {
    const { problems } = (await lab.call('hq', 'GET', '/shoal/v1/problems')) as ProblemList;
    return problems.find(({ code }) => code === 'key_behind_nat');
  };

  await createSite('payroll', 'hq');
  await shoal('service create -d --name monitor --mode global host sleep 9999');
  await lab.join('shop', { JoinToken: (await shoal('swarm join-token -q untrusted')).trim() });
  await lab.join('kiosk');
  await lab.untilReady();

  await t.test('TLS keys', { timeout }, async (t) => {
    await untilServed('shop', 'payroll');
    t.strictSame(
      [readSaved('shop').tasks.put, readSaved('shop').encryptedCertificates],
      [[], undefined],
      'the routing mesh needs no key',
    );
    const { remedy } = await until('the ordinary node is mentioned', WAIT_MS, findNote);
    const [mark = ''] = findLines(remedy);
    t.equal(listServices('kiosk'), 'monitor,shoal-http');
    t.match(await createSite('menu', 'shop'), /TLS key of menu .* on kiosk \(behind NAT\),/);
    t.match(await shoal(mark.replace('shoal ', '').replace('NODE', 'kiosk')), /replace those/);
    await until(
      'the marked node has nothing',
      WAIT_MS,
      () => listServices('kiosk') === '' && !readSaved('kiosk').encryptedCertificates,
    );
    await until('the note is gone', WAIT_MS, async () => !(await findNote()));
    await until(
      'the shop has a proxy without the other key',
      WAIT_MS,
      async () => (await visit('shop', 'payroll')) === 0,
    );
    await untilServed('shop', 'menu');
    t.equal(listServices('shop'), 'menu,shoal-http');
    await until(
      'both names count as served',
      WAIT_MS,
      async () => (await shoal('https routes')).match(/ served$/gm)?.length === 2,
    );
    await untilServed('kiosk', 'payroll');
    for (let n = 0; n < 8; n++)
      t.equal(await visit('kiosk', 'payroll'), 200, "no client is sent to the shop's proxy");
    await shoal('service rm menu');
    await until('the proxy has left with the site', WAIT_MS, () => listServices('shop') === '');
    await shoal('service rm payroll shoal-http monitor');
  });

  await t.test('backups in a repository that only the manager reaches', { timeout }, async (t) => {
    const { setup } = await startRepository(t, 's3', on('hq'), '127.0.0.1', dir);
    await shoal(
      'service create --name till --constraint node.hostname==shop --mount src=sales,dst=/mnt --label shoal.volumes=pinned --label shoal.backup.files=/mnt/photo,/mnt/video',
      ...[
        '--label',
        'shoal.backup.dump=cat /mnt/rows',
        '--label',
        'shoal.backup.restore=cat >/mnt/rows',
        'host',
        'sleep',
        '9999',
      ],
    );
    const write = (day: string) =>
      shoal('service exec till -- sh -c', `echo ${day} | tee /mnt/rows /mnt/photo`);
    // Several full packs pass through the tunnel concurrently.
    const sum = await shoal(
      'service exec till -- sh -c',
      'head -c 40M /dev/urandom >/mnt/video; cksum /mnt/video',
    );
    await shoal(`${setup} --image host --schedule never --keep last=1`);
    for (const day of ['monday', 'tuesday']) {
      await write(day);
      t.match(await shoal('backup run'), /till\.1 +(restore rehearsed|all data read back)/);
    }
    const backups: Backup[] = JSON.parse(await shoal('backup ls --all --json'));
    t.strictSame(backups.map(({ item }) => item).sort(), ['swarm', 'till.1'], 'retention applies');
    await write('lost');
    await t.rejects(shoal('backup restore --scratch --node kiosk till'), /kiosk is untrusted/);
    await shoal('backup restore till');
    t.equal(await shoal('service exec till cksum /mnt/video'), sum);
    t.equal(await shoal('service exec till cat /mnt/rows /mnt/photo'), 'tuesday\ntuesday\n');
  });
});
