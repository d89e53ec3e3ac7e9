import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { labFolder, scratch, TestLab } from '../e2e/support/lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { checkAdditionsOf05 } from './stored/release-05.ts';
import { checkAdditionsOf06, TLS_ADDRESS } from './stored/release-06.ts';
import { checkNodeOf07, checkStoreOf07 } from './stored/release-07.ts';
import { checkAdditionsOf08, checkFilesOf08, unlockManager } from './stored/release-08.ts';
import { checkAdditionsOf09, checkFilesOf09 } from './stored/release-09.ts';

/**
 * The data folder of a single manager, written by each release: two networks, a secret, a config, a node label, a
 * service after one update, a completed job. Its certificates are valid until 2036.
 */
const folder = dirname(fileURLToPath(import.meta.url));

const extract = (release: string, dataDir: string) =>
  execFileSync('tar', ['-xzf', join(folder, `data-${release}.tar.gz`), '-C', dataDir]);

for (const [release, check] of Object.entries({ '0.8': checkFilesOf08, '0.9': checkFilesOf09 }))
  t.test(`the files of ${release} have their values`, { skip: skipUnless('tar') }, async (t) => {
    const dataDir = scratch(t);
    extract(release, dataDir);
    await check(t, dataDir);
  });

for (const release of ['0.1', '0.2', '0.5', '0.6', '0.7', '0.8', '0.9'])
  t.test(
    `a data folder of ${release} opens whole`,
    { skip: skipUnless('lab', 'tar', 'caddy', 'curl') },
    async (t) => {
      const lab = new TestLab(labFolder(t));
      await lab.lab.raise({ nodes: 1 });
      const dataDir = join(lab.dir, 'node1');
      mkdirSync(dataDir, { recursive: true });
      extract(release, dataDir);
      await lab.lab.startAgent('node1', { extraFlags: ['--tls-address', TLS_ADDRESS] });
      if (release === '0.8') await unlockManager(lab);
      const get = (path: string) => lab.call('node1', 'GET', path);
      const listManagers = () => get('/nodes?filters={"role":["manager"]}');
      await until('the manager leads', 20_000, async () => {
        const [node] = (await listManagers().catch(() => [])) as { Status: { State: string } }[];
        return node?.Status.State === 'ready';
      });

      t.match(await listManagers(), [{ Spec: { Role: 'manager', Labels: { zone: 'a' } } }]);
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
      if (release === '0.8') await checkAdditionsOf08(t, lab);
      if (release === '0.9') await checkAdditionsOf09(t, lab);

      const created = await lab.call('node1', 'POST', '/configs/create', {
        Name: 'new',
        Data: 'YQ==',
      });
      t.match(created, { ID: /^[a-z0-9]{25}$/ }, 'and accepts changes');
    },
  );
