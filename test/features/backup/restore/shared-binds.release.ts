import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch, TestLab } from '../../../e2e/support/lab.ts';
import { createVolumeUser } from '../../../e2e/support/volumes.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { createCheapRepository } from '../../../support/restic.ts';
import { until } from '../../../support/until.ts';

const options = { skip: skipUnless('lab', 'restic'), timeout: 600_000 };

t.test('an emptied bind mount is restored for every task that sees it', options, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  const { shoal, listTasks } = createVolumeUser(lab);
  const dir = scratch(t);
  for (const path of ['app/db', 'app2']) mkdirSync(join(dir, path), { recursive: true });
  symlinkSync('app/db', join(dir, 'link'));
  writeFileSync(join(dir, 'app/db/rows'), 'saved');
  writeFileSync(join(dir, 'password'), 'secret');
  const sources = { app: 'app', writer: 'app/db', reader: 'link', other: 'app2' };
  for (const [Name, path] of Object.entries(sources)) {
    const Mounts = [
      { Type: 'bind', Source: join(dir, path), Target: '/mnt', ReadOnly: Name === 'reader' },
    ];
    await lab.call('node1', 'POST', '/services/create', {
      Name,
      // The writer's own backup would fail without its directory.
      Labels: Name === 'writer' ? { 'shoal.volumes': 'free' } : {},
      TaskTemplate: {
        ContainerSpec: { Image: 'host', User: 'root', Command: ['sleep', '2000'], Mounts },
      },
    });
  }
  const listRunning = async () =>
    (await listTasks()).flatMap(({ ID, Status }) => (Status.State === 'running' ? ID : []));
  await until('all tasks run', 120_000, async () => (await listRunning()).length === 4);
  const before = await listRunning();
  await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --schedule never --keep last=1`,
  );
  const id = /app\.1: saved as (\w+)/.exec(await shoal('backup run'))?.[1];

  rmSync(join(dir, 'app/db'), { recursive: true });
  t.match(await shoal('backup run'), new RegExp(`app has become empty.*--backup ${id}`));
  mkdirSync(join(dir, 'app/db'));
  const said = await shoal(`backup restore --backup ${id} app`);
  t.strictSame(said.match(/\w+(?= mounts some of this data)/g), ['writer', 'reader']);
  await until('three tasks are replaced', 120_000, async () => {
    const running = await listRunning();
    return running.length === 4 && running.filter((one) => before.includes(one)).length === 1;
  });
  for (const name of ['writer', 'reader'])
    t.match(await shoal(`service exec ${name} cat /mnt/rows`), /^saved$/);
});
