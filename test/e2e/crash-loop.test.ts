import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';

interface Task {
  readonly ID: string;
  readonly Status: { readonly State: string };
}

t.setTimeout(300_000);

t.test(
  'the attempts of a crash loop stay off the disk',
  { skip: skipUnless('lab', 'docker') },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 1 });
    const { dataDir } = lab.lab.node('node1');
    const command = ['sh', '-c', 'echo cannot start; exit 1'];
    await lab.dockerMust(
      'node1',
      'service',
      'create',
      '-d',
      '--name',
      'loop',
      '--user=root',
      'host',
      ...command,
    );
    // The first restart has the default delay, so this is the third task.
    const { ID } = await until('an attempt without a folder has failed', 120_000, async () =>
      ((await lab.call('node1', 'GET', '/tasks')) as Task[]).find(
        ({ ID, Status }) =>
          Status.State === 'failed' && !existsSync(join(dataDir, 'host/tasks', ID)),
      ),
    );
    await lab.lab.signalAgent('node1', 'SIGKILL');
    await lab.lab.startAgent('node1');
    await until('the next agent has its log', 60_000, async () =>
      (await lab.docker('node1', 'service', 'logs', ID)).stdout.includes('cannot start'),
    );
    t.notOk(existsSync(join(dataDir, 'host/tasks', ID)));
  },
);
