// @covers src/agent/swarm src/control/raft src/control/store src/control/identity src/model
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { silentLogger } from '../../src/base/logger.js';
import { parseSnapshotFile } from '../../src/control/index.js';
import { inspectSnapshot } from '../../src/control/store/index.js';
import { locateFence } from '../../src/features/backup/restore/node/fences.js';
import { PullLedger } from '../../src/features/images/node/pull-ledger.js';
import { curl } from '../e2e/support/https.js';
import { labFolder, shoalArgv, TestLab } from '../e2e/support/lab.js';
import { run } from '../e2e/support/process.js';
import { skipUnless } from '../support/prerequisites.js';
import { until } from '../support/until.js';

/**
 * The data folder of a single manager, written by each release: two networks, a secret, a config, a node label, a
 * service after one update, a completed job. Its certificates are valid until 2036.
 */
const folder = dirname(fileURLToPath(import.meta.url));
const TLS_ADDRESS = '127.0.0.1:2376';

/** That folder also has a pin, a scheduled job, and a service with a host name, its own certificate and a floating address. */
async function checkAdditionsOf05(t: Test, lab: TestLab): Promise<void> {
  const volumes = await lab.shoal('node1', 'volume', 'ls', '--json');
  t.match(JSON.parse(volumes.stdout), [{ name: 'data', node: 'node1', pinnedBy: ['web.1'] }]);
  const changed = await lab.shoal('node1', 'service', 'update', '-d', '--env-add', 'A=1', 'hourly');
  t.match(changed, { code: 0, stderr: 'is ambiguous' }, 'a schedule that is now refused may stay');
  t.match(await lab.call('node1', 'GET', '/services/hourly'), {
    Spec: { Labels: { 'shoal.schedule': '0 3 * * ? *' } },
    JobStatus: { Schedule: { NextRun: /:03:00Z$/ } },
  });
  const client = await lab.addHost(t, '10.213.0.200/24');
  for (const [address, url] of [
    ['10.213.0.11', 'https://shop.example.test'],
    ['10.213.0.100', 'http://10.213.0.100:8081'],
  ] as const) {
    const ask = async () => (await curl(client, address, url, '--insecure')).body;
    await until(`${url} answers`, 60_000, async () => (await ask()) === 'shop');
  }
}

/**
 * The data of 0.6 also has a marked volume, credentials of each role, and two releases of a stack with a redirect. The
 * second release and the revocation are in the log after the last snapshot. `clients/` holds the client certificates.
 */
async function checkAdditionsOf06(t: Test, lab: TestLab): Promise<void> {
  const { dataDir } = lab.lab.node('node1');
  const get = (path: string) => lab.call('node1', 'GET', `/shoal/v1/${path}`);
  type Rows = Record<string, unknown>[];
  const pick = (rows: unknown, ...keys: string[]) =>
    (rows as Rows).map((row) => keys.map((key) => row[key]));

  const mark = JSON.parse(readFileSync(join(dataDir, 'host/volumes/data/shoal-data.json'), 'utf8'));
  t.equal(mark.id, '3vapdiqfmtx2n9ano9amuzbvt', 'the volume keeps its identity');
  t.strictSame(pick(await get('credentials'), 'name', 'kind', 'role', 'stacks', 'grants'), [
    ['deployer', 'certificate', 'deployer', ['blog'], ['host', 'port=25']],
    ['viewer', 'certificate', 'viewer', [], []],
    ['ci', 'ssh', 'viewer', [], []],
  ]);
  const history = (await get('history?limit=1000')) as Rows;
  const revocations = history.filter(({ kind }) => kind === 'credential_revoke');
  t.strictSame(pick(revocations, 'name', 'by', 'role', 'via'), [
    ['revoked', 'local', 'admin', 'socket'],
  ]);
  const { releases } = (await get('stacks/blog/releases')) as { releases: Rows };
  t.strictSame(pick(releases, 'number', 'outcome'), [
    [1, 'succeeded'],
    [2, 'succeeded'],
  ]);

  const client = await lab.addHost(t, '10.213.0.200/24');
  const visit = (host: string) => curl(client, '10.213.0.11', `http://${host}.example.test/`);
  const untilServed = (word: string) =>
    until(`the blog serves '${word}'`, 60_000, async () => (await visit('blog')).body === word);
  await untilServed('second');
  t.equal((await visit('www')).location, 'http://blog.example.test/');

  const rollBackAs = (name: string) =>
    run(lab.lab.commandIn('node1', [...shoalArgv, 'stack', 'rollback', '--to', '1', 'blog']), {
      env: {
        DOCKER_HOST: `tcp://${TLS_ADDRESS}`,
        DOCKER_TLS_VERIFY: '1',
        DOCKER_CERT_PATH: join(dataDir, 'clients', name),
        HOME: lab.dir,
      },
    });
  t.match(await rollBackAs('revoked'), { code: 1, stderr: /is revoked/ });
  t.match(await rollBackAs('viewer'), { code: 1, stderr: /viewer.*deployer/ });
  t.match(await rollBackAs('deployer'), { code: 0 });
  await untilServed('first');
}

/**
 * The store of 0.7 also has backups, alerts, routes, public keys, fixed and retained VIPs, and a standby. The log after the
 * last snapshot has the stack `wiki`, the guest, the key of `ci`, and the second route, backup run and alert configuration.
 * The API hides many of these values, so they are read from a new snapshot. The retained VIP has expired by then.
 */
async function checkStoreOf07(t: Test, lab: TestLab): Promise<void> {
  const path = join(lab.dir, 'snapshot');
  await lab.on('node1', ...shoalArgv, 'snapshot', 'save', path);
  const { state } = inspectSnapshot(parseSnapshotFile(readFileSync(path)).data);
  const findService = (name: string) =>
    [...state.rows('service')].find(({ spec }) => spec.name === name);

  const [backup] = state.rows('backup');
  t.hasStrict(backup, {
    settings: {
      access: {
        repository: 'sftp://root@10.213.0.200:2222//srv/backups/data',
        password: 'correct horse',
        image: 'host',
      },
      schedule: 'never',
      timezone: 'Europe/Berlin',
      keep: { last: 1, daily: 2 },
      verify: 'sample',
    },
    checkedAtMs: 1798765343251,
    items: [
      { item: 'swarm', success: { id: '8e5bd3ad52e2', method: 'state' } },
      { item: 'shop_db.1', success: { id: '32e7f09b476c', method: 'dump', bytes: 11 } },
      { item: 'wiki_app.1', success: { method: 'files', pauseMs: 816, sources: ['wiki_pages'] } },
    ],
  });
  t.match(backup?.settings.access.ssh, { privateKey: /kZTEBAgM=/, hostKeys: [/Gy0N\/F8s$/] });
  t.hasStrict([...state.rows('alert')][0], {
    settings: {
      webhook: 'http://10.213.0.200:9000/hook',
      heartbeat: 'http://10.213.0.200:9000/beat',
      format: 'ntfy',
      afterMs: 3_600_000,
      severity: 'warning',
      name: 'shop',
    },
    open: [{ key: 'tasks/service/unplaced', code: 'tasks_missing', sinceMs: 1798765312238 }],
  });
  t.match(
    [...state.rows('credential')],
    [
      { name: 'alice', hasShell: true, publicKey: /YzgxXjJes$/ },
      { name: 'ci', publicKey: /5Ox2M9kig$/ },
    ],
  );

  const gateways = ['30wotczd7q1z2udpa8okq0ak7'];
  t.hasStrict(
    [...state.rows('network')].find(({ spec }) => spec.name === 'plant'),
    {
      spec: { driverOptions: { 'shoal.copy-dscp': 'false' } },
      routes: [
        { prefix: '10.213.1.0/24', via: ['zone=a'], gateways },
        { prefix: '10.213.2.0/24', via: ['node1'], address: '10.213.0.101', gateways },
      ],
    },
  );
  t.equal(findService('shop_db')?.endpoint.virtualIps[0]?.address, '10.60.0.200/24');
  t.equal(findService('wiki_app')?.endpoint.virtualIps[0]?.address, '10.60.0.201/24');
  t.strictSame(findService('wiki_app')?.sharedWith, ['wiki_indexer']);
  t.strictSame(
    [...state.rows('stack')].flatMap(({ dependsOn = [] }) => dependsOn),
    [['wiki_indexer', 'wiki_app']],
  );
  t.hasStrict(
    [...state.rows('task')].find(({ id }) => id === '4h8cdnnn6myw6nnw0i3k94ltn')?.status.serving,
    { startupMs: 0, standbyPorts: [80], warning: 'only another replica serves port 80' },
  );
}

/** The node of 0.7 also has a guest, a pulled image, the disks of its volumes, and the fence of an interrupted restore. */
async function checkNodeOf07(t: Test, lab: TestLab): Promise<void> {
  const { dataDir } = lab.lab.node('node1');
  const read = (path: string) => readFileSync(join(dataDir, path), 'utf8');
  const role = 'host/volumes/wiki_pages/_data/role';
  await until('the stored template is expanded', 20_000, () => read(role) === 'wiki_app-primary\n');

  await until('the moved volume is recorded', 20_000, () =>
    read('volume-disks.json').includes(dataDir),
  );
  t.hasStrict(
    JSON.parse(read('volume-disks.json')).volumes[0],
    { name: 'shop_cache', inode: 163, rootInode: 11 },
    'the record of a stopped service survives that write',
  );
  t.hasStrict(
    (await lab.status('node1')).attachments.find(({ name }) => name === 'erp'),
    { mac: '52:54:00:12:34:56', addresses: ['10.60.0.9/24'] },
  );
  await t.resolves(lab.on('node1', 'ip', 'link', 'show', 'vm0'), 'the TAP is recreated');
  const ledger = new PullLedger(join(dataDir, 'pulled-images.json'), silentLogger);
  t.hasStrict(await ledger.retain(() => true), [
    { image: 'registry.example.test/app:1', id: `sha256:${'a'.repeat(64)}`, ownsName: true },
  ]);
  t.ok(existsSync(locateFence(dataDir, 'host', 'shop_uploads')), 'the fence is found');
}

for (const release of ['0.1', '0.2', '0.5', '0.6', '0.7'])
  t.test(
    `a data folder of ${release} opens whole`,
    { skip: skipUnless('lab', 'tar', 'caddy', 'curl') },
    async (t) => {
      const lab = new TestLab(labFolder(t));
      await lab.lab.raise({ nodes: 1 });
      const dataDir = join(lab.dir, 'node1');
      mkdirSync(dataDir, { recursive: true });
      execFileSync('tar', ['-xzf', join(folder, `data-${release}.tar.gz`), '-C', dataDir]);
      await lab.lab.startAgent('node1', { extraFlags: ['--tls-address', TLS_ADDRESS] });
      const get = (path: string) => lab.call('node1', 'GET', path);
      await until('the manager leads', 20_000, async () => {
        const [node] = (await get('/nodes').catch(() => [])) as { Status: { State: string } }[];
        return node?.Status.State === 'ready';
      });

      t.match(await get('/nodes'), [{ Spec: { Role: 'manager', Labels: { zone: 'a' } } }]);
      t.match(await get('/networks/mesh'), {
        Attachable: true,
        Labels: { purpose: 'tests' },
        IPAM: { Config: [{ Subnet: '10.60.0.0/24' }] },
      });
      t.match(await get('/networks/private'), { Options: { encrypted: '' } });
      t.match(await get('/configs'), [
        { Spec: { Name: 'settings', Data: Buffer.from('first config\n').toString('base64') } },
      ]);
      t.match(await get('/secrets/password'), { Spec: { Labels: { s: '1' } } });

      const env = ['GREETING=hello world'];
      t.match(await get('/services/web'), {
        Spec: {
          Labels: { 'shoal.balance': 'p2c' },
          TaskTemplate: { ContainerSpec: { Env: [...env, 'ADDED=1'] } },
        },
        PreviousSpec: { TaskTemplate: { ContainerSpec: { Env: env } } },
        Endpoint: { Ports: [{ PublishedPort: 8080, TargetPort: 80 }] },
        UpdateStatus: { State: /^completed$/ },
      });
      t.match(await get('/services?status=true&filters={"name":["once"]}'), [
        { ServiceStatus: { CompletedTasks: 1 } },
      ]);

      const secretFile = join(dataDir, 'host/volumes/data/_data/secret');
      await until('its task runs again', 20_000, async () => {
        const tasks = (await get(
          '/tasks?filters={"service":["web"],"desired-state":["running"]}',
        )) as {
          Status: { State: string };
        }[];
        return tasks.length === 1 && tasks[0]?.Status.State === 'running';
      });
      await until(
        'it writes',
        20_000,
        () => existsSync(secretFile) && statSync(secretFile).size > 0,
      );
      t.equal(readFileSync(secretFile, 'utf8'), 'hunter2', 'with the stored secret');

      if (release === '0.5') await checkAdditionsOf05(t, lab);
      if (release === '0.6') await checkAdditionsOf06(t, lab);
      if (release === '0.7') {
        await checkStoreOf07(t, lab);
        await checkNodeOf07(t, lab);
      }

      const created = await lab.call('node1', 'POST', '/configs/create', {
        Name: 'new',
        Data: 'YQ==',
      });
      t.match(created, { ID: /^[a-z0-9]{25}$/ }, 'and accepts changes');
    },
  );
