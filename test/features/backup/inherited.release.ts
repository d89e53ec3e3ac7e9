import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { BackupStatus } from '../../../src/features/backup/core/status.ts';
import { scratch, TestLab } from '../../e2e/support/lab.ts';
import { createVolumeUser } from '../../e2e/support/volumes.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';

t.test(
  'a rebuilt swarm lists the backup from which it was restored, and holds its own',
  { skip: skipUnless('lab', 'restic'), timeout: 480_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 1 });
    const { attempt, shoal } = createVolumeUser(lab);
    const dir = scratch(t);
    const [repository, file] = [join(dir, 'repository'), join(dir, 'password')];
    const readSuccess = async () =>
      ((await lab.call('node1', 'GET', '/shoal/v1/backup')) as BackupStatus).items[0]?.success;
    await createCheapRepository(repository, 'password').addNodeKey();
    writeFileSync(file, 'password');
    await shoal(`backup setup ${repository} --password-file ${file} --image host --schedule never`);
    await shoal('backup run');
    const saved = await readSuccess();

    await shoal('swarm leave --force');
    const outcome = await lab.call('node1', 'POST', '/shoal/v1/backup/rebuild', {
      step: 'state',
      access: { repository, password: 'password', image: 'host' },
      advertiseAddress: lab.address('node1'),
    });
    t.strictSame(outcome, { result: {} });
    t.strictSame(await until('the state has a backup', 120_000, readSuccess), saved);

    t.match(await attempt('backup run'), { code: 1, stderr: /this swarm was rebuilt/ });
    await shoal('swarm update --label-rm shoal.rebuilt');
    t.match(await shoal('backup run'), /^swarm: saved/m);
  },
);
