import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { BackupStatus } from '../../../src/features/backup/core/status.ts';
import type { ProblemList } from '../../../src/health/problems/index.ts';
import { scratch, TestLab } from '../../e2e/support/lab.ts';
import { createVolumeUser } from '../../e2e/support/volumes.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';

const skip = skipUnless('lab', 'restic');

t.test('all data is listed, saved and restored', { skip, timeout: 900_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const { shoal, listTasks } = createVolumeUser(lab);
  const dir = scratch(t);
  const [repository, password] = [join(dir, 'repository'), join(dir, 'password')];
  const locate = (volume: string, path: string, node = 'node2') =>
    join(lab.lab.node(node).dataDir, 'host/volumes', volume, '_data', path);
  const read = (...place: Parameters<typeof locate>) => readFileSync(locate(...place), 'utf8');
  const create = (Name: string, more: object = {}, Constraints = ['node.hostname==node2']) =>
    lab.call('node1', 'POST', '/services/create', {
      Name,
      TaskTemplate: {
        ContainerSpec: {
          Image: 'host',
          Command: ['sleep', '2000'],
          Mounts: [{ Type: 'volume', Source: Name, Target: '/mnt' }],
        },
        Placement: { Constraints },
      },
      ...more,
    });
  const listRunning = async () =>
    (await listTasks())
      .filter(({ Status }) => Status.State === 'running')
      .map(({ ID }) => ID)
      .sort();
  const listProblems = async () => {
    const { problems } = (await lab.call('node1', 'GET', '/shoal/v1/problems')) as ProblemList;
    return problems.filter(({ code }) => code.startsWith('backup'));
  };
  const untilNotes = (count: number) =>
    until(`backups have ${count} notes`, 60_000, async () => {
      const problems = await listProblems();
      return problems.length === count && problems.every(({ severity }) => severity === 'note');
    });

  await create('held');
  await create('app', {
    Labels: {
      'shoal.backup.dump': 'cat /mnt/db',
      'shoal.backup.restore': 'cat >/mnt/db',
    },
  });
  await create('each', { Mode: { Global: {} } }, []);
  await until('all tasks run', 120_000, async () => (await listRunning()).length === 4);
  const nodes = ['node1', 'node2'];
  for (const node of nodes) writeFileSync(locate('each', 'rows', node), `rows of ${node}`);
  const tasks = await listRunning();
  const upload = 'x'.repeat(20 << 20);
  writeFileSync(locate('held', 'rows'), 'precious');
  writeFileSync(locate('app', 'db'), 'rows');
  mkdirSync(locate('app', 'uploads'));
  writeFileSync(locate('app', 'uploads/photo'), upload);
  writeFileSync(locate('app', 'cache'), 'temporary');

  await createCheapRepository(repository, 'secret').addNodeKey();
  writeFileSync(password, 'secret\n');
  t.match(
    await shoal(
      `backup setup ${repository} --password-file ${password} --image host --schedule never`,
    ),
    /^held +\/mnt +held +not saved yet: waits for a backup of held\.1$/m,
  );
  const first = await shoal('backup run');
  const saved = /^held +\/mnt +held +saved in held\.1$/m;
  t.match(first, saved);
  t.match(
    first,
    /^warning: app\.1: the dump has only 4 B, but replaces 20 MiB of files, mostly \/mnt\/uploads,/m,
  );
  t.match(await shoal('backup ls'), saved);
  await untilNotes(1);

  await shoal('service update --detach --label-add shoal.backup.files=/mnt/uploads app');
  const second = await shoal('backup run');
  t.match(
    second,
    /^app +\/mnt +app +replaced by the dump of app\.1: no files are saved except uploads$/m,
  );
  t.match(second, /^each +\/mnt +each +saved in each\.\w+, each\.\w+$/m);
  t.match(second, / app\.1 +restore rehearsed: .* 2[01][.\d]*Mi?B not read back; dump not loaded/);
  t.notMatch(second, /warning/);
  await untilNotes(0);
  t.strictSame(await listRunning(), tasks, 'the label has moved and restarted no task');
  t.equal(read('held', 'rows'), 'precious');

  const { items }: BackupStatus = JSON.parse(await shoal('backup ls --json'));
  const findGlobal = (node: string) =>
    items.find(({ service, hostname }) => service === 'each' && hostname === node);

  writeFileSync(locate('held', 'rows'), 'damaged');
  await shoal('backup restore held');
  t.equal(read('held', 'rows'), 'precious', 'data is restored without a label');

  for (const node of nodes) {
    await shoal(`backup restore --backup ${findGlobal(node)?.success?.id} held`);
    t.equal(read('held', 'rows'), `rows of ${node}`, 'each node of a global service has a backup');
  }

  const readEach = () => nodes.map((node) => read('each', 'rows', node));
  for (const node of nodes) writeFileSync(locate('each', 'rows', node), 'damaged');
  t.match(await shoal('backup restore --node node2 each'), /^each\.\w+: running$/m);
  t.strictSame(
    readEach(),
    ['damaged', 'rows of node2'],
    'one replica of a global service is restored',
  );
  await shoal(
    `backup restore --backup ${findGlobal('node2')?.success?.id} ${findGlobal('node1')?.item}`,
  );
  t.strictSame(readEach(), ['rows of node2', 'rows of node2'], "also from another node's backup");

  rmSync(locate('app', 'uploads'), { recursive: true });
  writeFileSync(locate('app', 'db'), 'damaged');
  await shoal('backup restore app');
  t.equal(read('app', 'db'), 'rows');
  t.ok(read('app', 'uploads/photo') === upload, 'the directory beside the dump is restored');
  t.notOk(existsSync(locate('app', 'cache')), 'other files were not saved');
});
