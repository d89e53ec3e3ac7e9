import { renameSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { openEngineStore } from '../../../../src/features/volumes/storage/stores.js';
import { TestEngine } from '../../../support/engine.js';
import { TEST_IMAGE } from '../../../support/image.js';
import { skipUnless } from '../../../support/prerequisites.js';
import { until } from '../../../support/until.js';

const options = { skip: skipUnless('engine'), timeout: 180_000 };

t.test('a container whose exit the engine could not save uses no volume', options, async (t) => {
  const engine = await TestEngine.up(t);
  const store = openEngineStore({
    name: 'the engine',
    prefix: '',
    headers: {},
    apiVersion: '1.41',
    connect: async () => connect(engine.socket),
  });
  const listUsers = async () =>
    (await store.list()).flatMap(({ containers }) => containers.map(({ name }) => name)).sort();
  const run = (name: string) =>
    engine.docker('run', '-d', '--network', 'none', '--name', name, '-v', 'data:/data', TEST_IMAGE);
  const inspect = (field: string) => engine.docker('inspect', '-f', `{{.State.${field}}}`, 'ends');
  const folder = join(engine.dir, 'data/containers', run('ends'));
  run('stays');
  t.strictSame(await listUsers(), ['ends', 'stays']);

  // Without its folder the container's state cannot be written, as on a full disk.
  renameSync(folder, `${folder}.away`);
  process.kill(Number(inspect('Pid')), 'SIGKILL');
  await until('it has exited', 60_000, () => inspect('Status') === 'exited');
  renameSync(`${folder}.away`, folder);
  t.match(engine.docker('ps', '--format', '{{.Names}}'), 'ends', 'the list of the engine is wrong');
  t.strictSame(await listUsers(), ['stays']);
});
