/** Checks log limits, disk reports and image garbage collection against each supported engine. */
import { readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger as log } from '../../src/base/logger.ts';
import { filterNeeded } from '../../src/features/images/core/garbage.ts';
import { ImageCollector } from '../../src/features/images/node/collector.ts';
import { DiskWatch } from '../../src/health/problems/node/disk-watch.ts';
import type { TaskId } from '../../src/model/swarm-model.ts';
import { EngineClient } from '../../src/runtime/engine/io/engine-client.ts';
import {
  EngineImages,
  EngineRuntime,
  EngineStorage,
  type NewImage,
} from '../../src/runtime/index.ts';
import { call } from '../api/harness.ts';
import { encodeLogin } from '../features/images/node/registries.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { TestEngine } from '../support/engine.ts';
import { buildRootfs } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { Registry } from '../support/registry.ts';
import { run } from '../support/run.ts';
import { toolFolder } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { start } from './support/process.ts';

const { signal } = new AbortController();
const registryAuth = encodeLogin({
  username: Registry.user,
  password: Registry.password,
  serveraddress: Registry.host,
});
const WAIT_MS = 120_000;
const ENGINES = [
  ['docker'],
  ['docker', 'docker-current'],
  ['podman'],
  ['podman', 'podman-5'],
] as const;

for (const [kind, tool] of ENGINES) {
  const skip =
    skipUnless('engine', 'podman') || (tool && !toolFolder(tool) && `needs ${tool}`) || false;
  t.test(tool ?? `Debian's ${kind}`, { skip, timeout: 600_000 }, async (t) => {
    const [disk, dataDir] = [makeTempDir('shoal-disk-'), makeTempDir('shoal-data-', '/dev/shm')];
    run('mount', '-t', 'tmpfs', '-o', 'size=300m', 'none', disk);
    const engine = new TestEngine({ kind, dir: join(disk, 'e') });
    const registries = join(dataDir, 'registries.conf');
    writeFileSync(registries, `[[registry]]\nlocation="${Registry.host}"\ninsecure=true`);
    const PATH = `${tool ? `${toolFolder(tool)}/bin:` : ''}${process.env['PATH']}`;
    const env = { PATH, CONTAINERS_REGISTRIES_CONF: registries };
    await engine.start({ env });
    const registry = Registry.open(`/proc/${engine.pid}/ns/net`, readFileSync(buildRootfs()));
    const [images, storage] = [new EngineImages(engine.socket), new EngineStorage(engine.socket)];
    const client = new EngineClient(engine.socket);
    let needed: string[] = [];
    const collector = new ImageCollector(
      {
        swarm: { log, ownImages: () => [], hasLeft: () => false },
        local: { engine: () => images },
        authority: { filterNeeded: async (names) => filterNeeded(names, needed) },
        isEngineShort: async () => true,
      },
      join(dataDir, 'pulled-images.json'),
    );
    const imagePeers = {
      sharesPulls: false,
      obtain: () => Promise.reject(new Error('no peers')),
      afterPull() {},
      onNewImage: (image: NewImage) => void collector.record(image),
    };
    const folders = { filesDir: join(dataDir, 'files'), namesDir: join(dataDir, 'names') };
    const runtime = new EngineRuntime(
      { socketPath: engine.socket, owner: 'o', imagePeers, ...folders },
      log,
    );
    t.teardown(async () => {
      for (const part of [runtime, images, storage, client, registry]) await part.close();
      await engine.remove();
      run('umount', '-l', disk);
    });
    const id = 'chatty' as TaskId;
    // Podman 5's Docker API refuses this plain HTTP registry, so the test pulls through the native API.
    const preload = async (image: string) => {
      const query = { reference: image, tlsVerify: 'false' };
      const headers = { 'x-registry-auth': registryAuth };
      await client.act({ method: 'POST', path: '/libpod/images/pull', query, headers });
      await collector.record({ image, id: (await images.find(image))?.id ?? '' });
    };
    const prepare = async (image: string, script = 'true') => {
      if (tool === 'podman-5') await preload(image);
      await runtime.prepare(
        {
          id,
          name: id,
          container: { image, command: ['sh', '-c', script] },
          labels: { 'com.docker.swarm.service.name': 'web' },
          secrets: new Map(),
          configs: new Map(),
          network: 'host',
          hosts: [],
          registryAuth,
        },
        signal,
      );
    };

    const pinned = `${Registry.image}@${registry.digest}`;
    let nowMs = Date.now();
    for (const image of [Registry.image, pinned]) {
      await prepare(image);
      const imageId = (await images.find(image))?.id ?? '';
      const survives = async () => {
        nowMs += 3_600_000;
        await collector.tick(nowMs);
        return (await images.find(image)) !== undefined;
      };
      t.ok(await survives(), 'a container has the image');
      await runtime.remove(id);
      needed = [image];
      t.ok(await survives(), 'the swarm needs it');
      needed = [];
      engine.docker('tag', imageId, 'mine:1');
      t.ok(await survives(), 'somebody has tagged it');
      engine.docker('rmi', 'mine:1');
      await prepare(image);
      await runtime.remove(id);
      t.notOk(await survives(), `${image} is collected`);
      t.equal(await images.find(imageId), undefined);
    }

    const freeBytes = () => statfsSync(disk).bavail * statfsSync(disk).bsize;
    await prepare(pinned, 'yes $(printf %08000d 1) | head -c 170000000');
    const freeBefore = freeBytes();
    await runtime.start(id);
    await until(
      'the task ends',
      WAIT_MS,
      async () => (await runtime.list())[0]?.state === 'exited',
    );
    const logMb = (freeBefore - freeBytes()) / 1e6;
    t.ok(logMb > 50 && logMb < 110, `170 MB of output take ${logMb} MB`);
    t.equal(engine.docker('ps', '-a', '--format', '{{.Names}}'), id, 'no probe is left');

    const watch = new DiskWatch({ dataDir, engine: () => storage, tasks: () => [] });
    const find = async () => (await watch.find()).find(({ text }) => text.includes(disk));
    t.equal(await find(), undefined);
    run('fallocate', '-l', String(freeBytes() - 20e6), join(disk, 'fill'));
    await until('the scan ends', WAIT_MS, async () => (await find())?.text.includes('consumer'));
    t.match(await find(), { severity: 'warning', text: /is the log output of service web/ });
    rmSync(join(disk, 'fill'));
    t.equal(await find(), undefined);

    if (kind !== 'docker') return;
    await runtime.remove(id);
    await engine.stop();
    await engine.start({ env, flags: ['--log-opt', 'max-size=7m'] });
    await prepare(pinned);
    const options = engine.docker('inspect', '-f', '{{json .HostConfig.LogConfig.Config}}', id);
    t.equal(options, '{"max-size":"7m"}', "the engine's new setting wins");
  });
}

t.test(
  "an agent reports its engine's disk, and removes only its own image",
  { skip: skipUnless('engine'), timeout: 600_000 },
  async (t) => {
    const disk = makeTempDir('shoal-disk-');
    run('mount', '-t', 'tmpfs', '-o', 'size=100m', 'none', disk);
    const engine = new TestEngine({ dir: join(disk, 'e') });
    await engine.start();
    const registry = Registry.open(`/proc/${engine.pid}/ns/net`, readFileSync(buildRootfs()));
    t.teardown(async () => {
      await registry.close();
      await engine.remove();
      run('umount', '-l', disk);
    });
    const dir = scratch(t);
    const socket = join(dir, 'shoal.sock');
    const node = await Netns.make(t);
    for (const command of [
      'link add wire up type veth peer name far',
      'link set far up',
      'addr add 192.0.2.1/24 dev wire',
      'link set lo up',
    ])
      await node.must(['ip', ...command.split(' ')]);
    const flags = [
      '--data-dir',
      join(dir, 'data'),
      '--socket',
      socket,
      '--engine-socket',
      engine.socket,
    ];
    start(t, node.argv([...shoalArgv, 'agent', ...flags, '--metrics-address', 'none']));
    await until('the agent responds', WAIT_MS, () =>
      call(socket, 'GET', '/version').catch(() => false),
    );
    run('docker', '-H', `unix://${socket}`, 'swarm', 'init', '--advertise-addr', '192.0.2.1');
    const ContainerSpec = { Image: Registry.image, StopGracePeriod: 0 };
    const spec = { Name: 'web', TaskTemplate: { ContainerSpec } };
    await call(socket, 'POST', '/services/create', spec, { 'x-registry-auth': registryAuth });
    const images = new EngineImages(engine.socket);
    t.teardown(() => images.close());
    await until(
      'the task is created',
      WAIT_MS,
      async () => (await images.listUsedIds()).length > 1,
    );
    t.ok(await images.find(Registry.image));
    await call(socket, 'DELETE', '/services/web');

    engine.docker('import', buildRootfs(), 'mine:1');
    engine.docker('volume', 'create', 'big');
    const { bavail, bsize } = statfsSync(disk);
    run(
      'fallocate',
      '-l',
      String(bavail * bsize - 8e6),
      join(disk, 'e/data/volumes/big/_data/fill'),
    );
    await until('status names the volume', WAIT_MS, async () =>
      /consumer\s+is\s+volume\s+big/.test(
        (await node.run([...shoalArgv, 'status', '--all', '--socket', socket])).stdout,
      ),
    );
    await until('the image is removed', 300_000, async () => !(await images.find(Registry.image)));
    t.ok(await images.find('mine:1'));
    t.equal(engine.docker('volume', 'ls', '-q'), 'big');
  },
);
