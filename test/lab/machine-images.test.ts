import t from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { MachineImages } from '../../src/lab/node/machine-images.ts';
import { EngineImages } from '../../src/runtime/index.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE } from '../support/tools.ts';

const CURRENT = `${TOOLS_CACHE}/docker-current/bin`;
const skip = skipUnless('engine', 'podman', `${CURRENT}/dockerd`);

t.test('copies images between image stores', { skip }, async (t) => {
  const engines = {
    classic: new TestEngine(),
    containerd: new TestEngine(),
    podman: new TestEngine({ kind: 'podman' }),
  };
  t.teardown(() => Promise.all(Object.values(engines).map((engine) => engine.remove())));
  await Promise.all([
    engines.classic.start(),
    engines.podman.start(),
    engines.containerd.start({
      env: { PATH: `${CURRENT}:${process.env['PATH']}` },
      flags: ['--feature', 'containerd-snapshotter=true'],
    }),
  ]);

  for (const [from, machine] of Object.entries(engines))
    for (const [to, node] of Object.entries(engines).filter(([name]) => name !== from))
      await t.test(`${from} to ${to}`, async (t) => {
        const images = new EngineImages(node.socket);
        t.teardown(() => images.close());
        const source = new MachineImages(images, () => `unix://${machine.socket}`, silentLogger);
        const name = `${from}-${to}`;
        const build = ({ socket }: TestEngine, version: string) =>
          importImage([socket], name, {
            hasBusybox: false,
            files: { version },
            changes: [`USER ${version}`],
          });
        const readVersion = () => node.docker('image', 'inspect', '-f', '{{.Config.User}}', name);

        t.equal(await source.copy(name), undefined);
        for (const version of ['one', 'two']) {
          build(machine, version);
          t.equal(await source.copy(name), name);
          t.equal(readVersion(), version);
        }
        build(node, 'local');
        await t.rejects(source.copy(name), { message: /^this node has a newer .* \| docker -H / });
        t.equal(readVersion(), 'local');
        build(machine, 'three');
        await source.copy(name);
        t.equal(readVersion(), 'three', 'a later build on the machine replaces it');

        // Only containerd's store gives a digest to an image that no registry has.
        if (from !== 'containerd') return;
        build(machine, 'pinned');
        const digest = machine.docker('image', 'inspect', '-f', '{{.Id}}', name);
        const copy = `${await source.copy(`${name}:latest@${digest}`)}`;
        t.equal(node.docker('image', 'inspect', '-f', '{{.Config.User}}', copy), 'pinned');
      });
});
