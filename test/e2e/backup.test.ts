import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Backup } from '../../src/features/backup/core/catalog.ts';
import type { BackupStatus } from '../../src/features/backup/core/status.ts';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { createCheapRepository } from '../support/restic.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { createVolumeUser } from './support/volumes.ts';

const skip = skipUnless('lab', 'restic');
const PASSWORD = `it's a $ecret`;

t.test(
  'backups are read on the node with the data, and failures never replace them',
  { skip, timeout: 480_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const { attempt, shoal, listTasks } = createVolumeUser(lab);
    const dir = scratch(t);
    const [repository, password] = [join(dir, 'repository'), join(dir, 'password')];
    const { dataDir } = lab.lab.node('node2');
    const rowsOf = (name: string) => join(dataDir, 'host/volumes', name, '_data/rows');
    const restic = (...args: string[]) =>
      lab.on(
        'node1',
        'restic',
        '-q',
        '--no-cache',
        '--no-lock',
        '-r',
        repository,
        '-p',
        password,
        ...args,
      );
    const readStatus = () => lab.call('node1', 'GET', '/shoal/v1/backup') as Promise<BackupStatus>;
    const untilProblems = (expected: string) =>
      until(`the problems are: ${expected}`, 60_000, async () => {
        const { problems } = (await lab.call('node1', 'GET', '/shoal/v1/problems')) as ProblemList;
        const own = problems.filter(({ code }) => code.startsWith('backup'));
        return own.map(({ severity, code }) => `${severity} ${code}`).join() === expected;
      });

    const dump = {
      'shoal.backup.dump': 'env; cat /mnt/rows | tr a-z A-Z',
      'shoal.backup.restore': 'tail -n 1 >/mnt/loaded',
    };
    for (const [Name, labels] of Object.entries({ files: {}, db: dump }))
      await lab.call('node1', 'POST', '/services/create', {
        Name,
        Labels: labels,
        TaskTemplate: {
          ContainerSpec: {
            Image: 'host',
            Command: ['sh', '-c', 'echo rows >/mnt/rows; exec sleep 1000'],
            Mounts: [{ Type: 'volume', Source: Name, Target: '/mnt' }],
          },
          Placement: { Constraints: ['node.hostname==node2'] },
        },
      });
    const untilRunning = (count: number) =>
      until(
        `${count} tasks are running`,
        120_000,
        async () =>
          (await listTasks()).filter(({ Status }) => Status.State === 'running').length === count,
      );
    await untilRunning(2);
    await until('both have written', 60_000, () => ['files', 'db'].map(rowsOf).every(existsSync));
    await shoal('service scale --detach files=0');
    await untilRunning(1);
    await untilProblems('note backup_missing');

    await createCheapRepository(repository, PASSWORD).addNodeKey();
    const setup = `backup setup ${repository} --password-file ${password} --image host --schedule never --keep last=1`;
    writeFileSync(password, 'wrong\n');
    t.match(await attempt(setup), { code: 1, stderr: /different password/ });
    t.equal((await readStatus()).settings, undefined, 'a rejected configuration is not stored');
    writeFileSync(password, `${PASSWORD}\n`);
    t.match(await shoal(setup), /Keep these outside the swarm.*password/s);
    t.match(await shoal('backup run'), /^db\.1: saved as \w+ \(dump, /m);
    await untilProblems('');
    const first = await readStatus();
    t.match(first, { settings: { verify: 'rotate' }, rotation: { partsRead: 1 } });
    t.notMatch(JSON.stringify(first), /\$ecret/);

    for (const name of ['files', 'db']) rmSync(rowsOf(name));
    const { code, stdout } = await attempt('backup run');
    t.equal(code, 1);
    t.match(
      stdout,
      /^db\.1: failed: on node2: the dump failed: the command exited with code 1: cat/m,
    );
    t.match(stdout, /^files\.1: failed: on node2: volume files is empty/m);
    await untilProblems('warning backup_failed,warning backup_failed');
    t.match(await shoal('backup ls'), /^files\.1 +node2 +\d{4}-.* files .* failed: /m);

    const backups: Backup[] = JSON.parse(await shoal('backup ls --all --json'));
    t.strictSame(
      backups.map(({ item, run }) => `${item} ${run === first.run ? 'old' : 'new'}`).sort(),
      ['db.1 old', 'files.1 old', 'swarm new'],
      'retention removed only the backup that has a successor',
    );
    const read = (item: string, path: string) =>
      restic('dump', backups.find((one) => one.item === item)?.dataSnapshot ?? '', path);
    t.equal(await read('files.1', '/files/rows'), 'rows', 'plain restic reads a stopped service');
    const dumped = await read('db.1', '/dump');
    t.match(dumped, /^PATH=.*\nROWS$/ms);
    t.notMatch(dumped, /RESTIC|\$ecret/, 'the dump command gets nothing of the repository');
    await restic('restore', 'latest', '--tag=item=swarm,part=data', `--target=${dir}`);
    const path = join(dir, 'swarm.snapshot');
    await t.rejects(
      lab.call('node1', 'POST', '/shoal/v1/snapshot/inspect', { path }),
      /is encrypted/,
    );
    t.match(await shoal(`snapshot inspect --password-file ${password} ${path}`), /node2 +worker/);
    t.strictSame(readdirSync(join(repository, 'locks')), []);
    t.strictSame(readdirSync(join(dataDir, 'backup-scratch')), []);

    const readVolume = (name = '', file = 'rows') =>
      readFileSync(join(rowsOf(name), '..', file), 'utf8');
    await shoal('backup restore files');
    t.equal(readVolume('files'), 'rows\n', 'an emptied volume is restored');
    writeFileSync(rowsOf('db'), 'newer');
    const restored = await shoal('backup restore db');
    t.match(restored, /^db\.1: running$/m);
    t.equal(readVolume('db', 'loaded'), 'ROWS\n', 'the dump is loaded');
    t.equal(readVolume(/kept as (\S+)/.exec(restored)?.[1]), 'newer', 'the replaced data is kept');

    await shoal('backup setup --verify full');
    t.match(await shoal(setup), /^Verify: +full/m, 'a repeated setup keeps the mode');

    await shoal('backup disable');
    await untilProblems('note backup_missing');
  },
);
