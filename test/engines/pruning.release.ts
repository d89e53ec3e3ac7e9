import { join } from 'node:path';
import t from 'tap';
import { TestLab } from '../e2e/support/lab.ts';
import { createVolumeUser } from '../e2e/support/volumes.ts';
import { TestEngine } from '../support/engine.ts';
import { importTestImage, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { until } from '../support/until.ts';

const CURRENT = join(TOOLS_CACHE, 'docker-current/bin');
const options = { skip: skipUnless('engine', 'lab', `${CURRENT}/dockerd`), timeout: 600_000 };

t.setTimeout(1_200_000);
for (const hasSnapshotter of [false, true])
  t.test(`the current Docker, containerd's store: ${hasSnapshotter}`, options, async (t) => {
    const how = {
      env: { PATH: `${CURRENT}:${process.env['PATH']}` },
      flags: [`--feature=containerd-snapshotter=${hasSnapshotter}`],
    };
    const engine = await TestEngine.up(t, how);
    const flags = ['--engine-socket', engine.socket];
    const lab = await TestLab.up(t, { nodes: 1 }, () => flags);
    const { shoal, untilRuns, untilStopped } = createVolumeUser(lab);
    const checkPrunes = (when: string) => {
      engine.docker('volume', 'create', 'unused');
      engine.docker('volume', 'prune', '--all', '--force');
      engine.docker('system', 'prune', '--all', '--volumes', '--force');
      engine.docker('volume', 'prune', '--all', '--force');
      t.equal(engine.docker('volume', 'ls', '--quiet'), 'data', when);
    };

    const mount = '--mount source=data,target=/data --label shoal.volumes=pinned';
    await shoal(`service create --detach --name db --init ${mount} ${TEST_IMAGE}`);
    await untilRuns();
    await shoal('service exec db touch /data/row');
    await shoal('service scale --detach db=0');
    await untilStopped();
    await until('the volume has a keeper', 60_000, () =>
      engine.docker('ps', '--quiet', '--filter', 'name=shoal-keeper.data'),
    );
    checkPrunes('while the replica is stopped');

    await engine.stop();
    await engine.start(how);
    checkPrunes('immediately after a restart of the engine');

    await lab.lab.stopAgent('node1');
    await engine.stop();
    await engine.start(how);
    checkPrunes('after a restart without the agent');

    // The prune has removed the service's image.
    importTestImage([engine.socket]);
    await lab.lab.startAgent('node1', { extraFlags: flags });
    await until('the replica is scaled up', 60_000, () =>
      shoal('service scale --detach db=1').catch(() => undefined),
    );
    await untilRuns();
    t.match(await shoal('service exec db ls /data'), /^row$/m);
  });
