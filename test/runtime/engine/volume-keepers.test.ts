import { connect } from 'node:net';
import t from 'tap';
import { requestJson } from '../../../src/api/index.ts';
import { openEngineStore } from '../../../src/features/volumes/storage/stores.ts';
import { EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { Images } from '../../../src/runtime/engine/io/images.ts';
import { VolumeKeepers } from '../../../src/runtime/engine/io/volume-keepers.ts';
import { TestEngine } from '../../support/engine.ts';
import { importTestImage, TEST_IMAGE } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

for (const kind of ['docker', 'podman'] as const) {
  const skip = kind === 'podman' ? skipUnless('engine', 'podman') : skipUnless('engine');
  t.test(
    `${kind} prunes only the volumes that are not kept`,
    { skip, timeout: 300_000 },
    async (t) => {
      const engine = new TestEngine({ kind });
      t.teardown(() => engine.remove());
      await engine.start();
      importTestImage([engine.socket]);
      const client = new EngineClient(engine.socket);
      t.teardown(() => client.close());
      const keepers = new VolumeKeepers(client, new Images(client, {}), 'me');
      const upstream = {
        name: 'the engine',
        prefix: '',
        headers: {},
        apiVersion: '1.41',
        connect: async () => connect(engine.socket),
      };
      const store = openEngineStore(upstream);
      const list = async () => (await store.list()).map(({ name }) => name).sort();
      // Before API 1.42, this prunes named volumes without --all.
      const prune = async () => {
        engine.docker('container', 'prune', '--force');
        await requestJson(upstream, { method: 'POST', path: '/v1.41/volumes/prune' });
        return list();
      };
      const mounts = ['data', 'logs', 'other'].flatMap((name) => ['-v', `${name}:/${name}`]);
      engine.docker('run', '--network', 'none', ...mounts, TEST_IMAGE, 'true');

      // `da` does not exist, and is a prefix of another name.
      await keepers.keep(['da', 'data', 'logs']);
      const running = engine.docker('ps', '-q');
      t.strictSame(await prune(), ['data', 'logs']);
      t.strictSame(
        (await store.list()).flatMap(({ containers }) => containers),
        [],
        'a keeper is no user',
      );
      await keepers.keep(['data', 'logs']);
      t.equal(engine.docker('ps', '-q'), running, 'running keepers stay');

      await keepers.stop();
      await until('they have stopped', 60_000, () => engine.docker('ps', '-q') === '');
      await keepers.keep(['data', 'logs']);
      t.strictSame(await prune(), ['data', 'logs'], 'stopped keepers are replaced');
      await store.remove('logs');
      t.strictSame(await list(), ['data'], 'an explicit removal succeeds');
      await keepers.keep([]);
      t.strictSame(await prune(), []);
    },
  );
}
