import { chmodSync, chownSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { openEngineStore } from '../../../../src/features/volumes/storage/stores.ts';
import { TestEngine } from '../../../support/engine.ts';
import { importTestImage, TEST_IMAGE } from '../../../support/image.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';

const options = { skip: skipUnless('engine'), timeout: 180_000 };

const openStore = (engine: TestEngine) =>
  openEngineStore({
    name: 'the engine',
    prefix: '',
    headers: {},
    apiVersion: '1.41',
    connect: async () => connect(engine.socket),
  });

t.test('a container whose exit the engine could not save uses no volume', options, async (t) => {
  const engine = await TestEngine.up(t);
  const store = openStore(engine);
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

const withPodman = { ...options, skip: skipUnless('engine', 'podman') };

t.test('data keeps its owner and mode when Podman first mounts it', withPodman, async (t) => {
  const engine = new TestEngine({ kind: 'podman' });
  t.teardown(() => engine.remove());
  await engine.start();
  importTestImage([engine.socket]);
  const store = openStore(engine);
  engine.docker('volume', 'create', '--label', 'from=user', 'unused');
  engine.docker(
    'volume',
    'create',
    '-o',
    'type=tmpfs',
    '-o',
    'device=tmpfs',
    '-o',
    'o=uid=0',
    'memory',
  );
  engine.docker('volume', 'create', 'filled');
  const filled = engine.docker('volume', 'inspect', '-f', '{{.Mountpoint}}', 'filled');
  writeFileSync(join(filled, 'rows'), '');
  t.strictSame(
    readdirSync(await store.create('filled', {})),
    ['rows'],
    'a volume with data is not recreated',
  );

  // The new volume's name is a prefix of the other's.
  for (const name of ['un', 'unused']) {
    const folder = await store.create(name, { from: 'store' });
    writeFileSync(join(folder, 'rows'), '');
    chownSync(folder, 999, 998);
    chmodSync(folder, 0o710);
  }
  const mounts = ['-v', 'un:/root', '-v', 'unused:/data'];
  const stat = ['stat', '-c', '%u:%g %a', '/root', '/data'];
  t.equal(
    engine.docker('run', '--network', 'none', ...mounts, TEST_IMAGE, ...stat),
    '999:998 710\n999:998 710',
  );
  t.strictSame(
    (await store.list()).map(({ name, labels, isForeign }) => [name, labels, isForeign]).sort(),
    [
      ['filled', {}, false],
      ['memory', {}, true],
      ['un', { from: 'store' }, false],
      ['unused', { from: 'user' }, false],
    ],
  );
});
