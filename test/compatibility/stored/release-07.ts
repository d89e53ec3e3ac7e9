import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { parseSnapshotFile } from '../../../src/control/index.ts';
import { inspectSnapshot } from '../../../src/control/store/index.ts';
import { locateFence } from '../../../src/features/backup/restore/node/fences.ts';
import { PullLedger } from '../../../src/features/images/node/pull-ledger.ts';
import { shoalArgv, type TestLab } from '../../e2e/support/lab.ts';
import { until } from '../../support/until.ts';

/**
 * The store of 0.7 also has backups, alerts, routes, public keys, fixed and retained VIPs, and a standby. The log after the
 * last snapshot has the stack `wiki`, the guest, the key of `ci`, and the second route, backup run and alert configuration.
 * The API hides many of these values, so they are read from a new snapshot. The retained VIP has expired by then.
 */
export async function checkStoreOf07(t: Test, lab: TestLab): Promise<void> {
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
export async function checkNodeOf07(t: Test, lab: TestLab): Promise<void> {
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
