/** The code for images meets the engines that differ from Docker 20.10. No agent runs. */

import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import type { Call } from '../../src/api/index.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { type BuiltImage, LocalEngine } from '../../src/cli/local-engine.ts';
import { openTcpListenerInNetns } from '../../src/dataplane/io/index.ts';
import { buildImage } from '../../src/features/images/cli/build.ts';
import { withSavedImage } from '../../src/features/images/cli/saved.ts';
import { BlobStore, UNUSED_MS } from '../../src/features/images/node/blob-store.ts';
import { distributionRoute, pinImage } from '../../src/features/images/node/distribution.ts';
import type { FetchParts } from '../../src/features/images/node/fetch.ts';
import { LocalImages } from '../../src/features/images/node/local-images.ts';
import { Registries } from '../../src/features/images/node/registries.ts';
import { ImageReplicator } from '../../src/features/images/node/replicator.ts';
import { formatBuiltImage } from '../../src/model/images.ts';
import { EngineImages } from '../../src/runtime/index.ts';
import { createImage, digestOf, type TestImage } from '../features/images/node/fake-engine.ts';
import { indexOf, listen, MANIFEST_TYPE, manifestOf } from '../features/images/node/registries.ts';
import { TestEngine } from '../support/engine.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { encodeTar } from '../support/tar.ts';
import { toolFolder } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { must } from './support/process.ts';

const { signal } = new AbortController();
const { PATH } = process.env;
const ARCHITECTURE = process.arch === 'x64' ? 'amd64' : process.arch;
const PLATFORM = `linux/${ARCHITECTURE}`;
const INDEX_TYPE = 'application/vnd.oci.image.index.v1+json';

const createLayer = () =>
  Buffer.from(encodeTar([{ name: 'data', mode: 0o644, content: randomBytes(5000) }]));
const imageWith = (...layers: Buffer[]) => createImage(layers, ARCHITECTURE);
const needsTool = (name: string) => (toolFolder(name) ? undefined : `needs ${name}`);

/** The registry's contents by tag or digest. */
const published = new Map<string, readonly [type: string, content: Buffer | string]>();
const serveRegistry: RequestListener = ({ url = '' }, response) => {
  const [type, content] = published.get(url.split(/[/?]/)[4] ?? '') ?? [];
  if (url === '/v2/') return void response.end();
  if (content === undefined)
    return void response
      .writeHead(404, { 'content-type': 'application/json' })
      .end('{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}');
  response.writeHead(200, { 'content-type': type, 'content-length': Buffer.byteLength(content) });
  response.end(content);
};

/** Gives the image the tags `index` and `single`, and returns their digests. */
function publish(image: TestImage, packing: 'gzip' | 'zstd' = 'gzip') {
  const layers = image.layers.map((input) =>
    packing === 'gzip' ? gzipSync(input) : execFileSync('zstd', ['-c'], { input }),
  );
  const single = manifestOf({ ...image, layers }).replaceAll('v1.tar', `v1.tar+${packing}`);
  const index = indexOf(['s390x', 'absent'], [ARCHITECTURE, single]);
  for (const blob of [image.config, ...layers])
    published.set(digestOf(blob), ['application/octet-stream', blob]);
  for (const key of ['single', digestOf(single)]) published.set(key, [MANIFEST_TYPE, single]);
  for (const key of ['index', digestOf(index)]) published.set(key, [INDEX_TYPE, index]);
  return { index: digestOf(index), single: digestOf(single) };
}

const saveLayers = async (engine: LocalEngine, name: string) =>
  withSavedImage(
    engine,
    (await engine.inspect(name)) as BuiltImage,
    PLATFORM,
    async (saved) => saved.layers,
  );

const skip = skipUnless('engine') || needsTool('docker-current') || skipUnless('lab', 'zstd');
t.test("current Docker with containerd's store", { skip, timeout: 180_000 }, async (t) => {
  process.env['PATH'] = `${toolFolder('docker-current')}/bin:${PATH}`;
  const dockerd = await TestEngine.up(t, { flags: ['--feature', 'containerd-snapshotter=true'] });
  const fd = openTcpListenerInNetns(`/proc/${dockerd.pid}/ns/net`, '127.0.0.1', 5000);
  const registry = createServer(serveRegistry).listen({ fd });
  t.teardown(() => registry.close().closeAllConnections());
  const engine = new EngineImages(dockerd.socket);
  t.teardown(() => engine.close());
  t.notOk(await engine.areIdsConfigDigests());
  const client = await LocalEngine.find({ ...process.env, SHOAL_BUILDER: dockerd.socket }, signal);
  const folder = join(scratch(t), 'images');
  mkdirSync(folder);
  const store = new BlobStore({ folder, keptConfigs: async () => [] });
  const local = new LocalImages(store, () => engine, signal);
  const nameOf = ({ digest }: TestImage) => formatBuiltImage('app', digest);
  const load = (image: TestImage) => {
    const need = (digest: string) => {
      const blob = [image.config, ...image.layers].find(
        (one) => digestOf(one) === digest,
      ) as Buffer;
      const incoming = { bytes: blob.length, offset: 0, chunks: Readable.from([blob]) };
      return store.receive(digest, async () => incoming);
    };
    return local.load(nameOf(image), image.digest, need, signal);
  };
  const pull = async (digest: string) => {
    const name = `127.0.0.1:5000/app@${digest}`;
    await must(['docker', '-H', `unix://${dockerd.socket}`, 'pull', name]);
    return name;
  };
  const canSupply = async (name: string) =>
    store.hasImage(await local.save((await local.find(name, PLATFORM))?.id ?? 'absent'));

  await t.test('damaged layers are fetched again, and a failed load leaves no tag', async (t) => {
    const image = imageWith(createLayer(), createLayer());
    for (const [at, layer] of image.layers.entries())
      writeFileSync(store.pathOf(digestOf(layer)), at === 0 ? createLayer() : '');
    await load(image);
    t.strictSame(await saveLayers(client, nameOf(image)), image.layers.map(digestOf));
    const broken = imageWith(Buffer.alloc(2048, 'no tar'));
    await t.rejects(load(broken), { message: /unpacking/ });
    t.equal(await engine.find(nameOf(broken)), undefined);
  });

  for (const form of ['index', 'single'] as const)
    await t.test(`a pulled image (${form}) on a base from a peer is passed on`, async (t) => {
      const base = createLayer();
      const first = imageWith(base, createLayer());
      await load(first);
      const name = await pull(publish(imageWith(base, createLayer()))[form]);
      const swarm = { ownImages: () => [name], state() {}, log: silentLogger };
      const parts = { local: new LocalImages(store, () => engine, signal), swarm };
      const replicator = new ImageReplicator(
        parts as unknown as FetchParts,
        async () => {},
        signal,
      );
      for (const nowMs of [0, UNUSED_MS]) await replicator.tick(nowMs);
      rmSync(folder, { recursive: true });
      t.ok(await canSupply(name));
      t.strictSame(await engine.listLocalTags(), [nameOf(first)], 'only the base is kept');
      t.equal(await local.find(name, 'linux/s390x'), undefined);
      // Docker after 29.7 pulls all blobs.
      const pushed = await saveLayers(client, name).then(String, ({ message }) => message);
      t.match(pushed, new RegExp(`^${digestOf(base)}|its pull skipped layers`));
    });

  await t.test('nodes and the client read zstd layers', async (t) => {
    const image = imageWith(createLayer(), createLayer());
    const name = await pull(publish(image, 'zstd').index);
    t.ok(await canSupply(name));
    t.strictSame(await saveLayers(client, name), image.layers.map(digestOf));
  });

  await t.test('a tag is pinned', async (t) => {
    const { index } = publish(imageWith(createLayer()));
    const tag = '127.0.0.1:5000/app:index';
    const registries = new Registries(() => engine, {});
    t.equal(await pinImage(registries, tag), `${tag}@${index}`);
    t.match(await registries.lookUp(`${tag}2`, undefined), { failure: 'absent' });
  });
});

for (const tool of [undefined, 'podman-5']) {
  const skip = (tool && needsTool(tool)) ?? skipUnless('lab', 'podman');
  t.test(
    `${tool ?? "Debian's podman"} builds, saves and pins`,
    { skip, timeout: 120_000 },
    async (t) => {
      const folder = scratch(t);
      const host = await listen(t, serveRegistry);
      const env: NodeJS.ProcessEnv = {
        PATH: tool ? `${toolFolder(tool)}/bin:${PATH}` : PATH,
        SHOAL_BUILDER: 'podman',
        HOME: folder,
      };
      for (const [name, text] of Object.entries({
        CONTAINERS_STORAGE_CONF: `[storage]\ndriver="vfs"\ngraphroot="${folder}/graph"\nrunroot="${folder}/run"`,
        CONTAINERS_CONF: `[engine]\ntmp_dir="${folder}/tmp"\nevents_logger="none"\ncgroup_manager="cgroupfs"\nlock_type="file"`,
      })) {
        env[name] = join(folder, name);
        writeFileSync(env[name], text);
      }
      mkdirSync(join(folder, '.config/containers'), { recursive: true });
      const registries = `[[registry]]\nlocation="${host}"\ninsecure=true`;
      writeFileSync(join(folder, '.config/containers/registries.conf'), registries);
      const wrapper = `#!/bin/sh\nPATH='${env['PATH']}' exec unshare -n -m podman "$@"\n`;
      writeFileSync(join(folder, 'podman'), wrapper, { mode: 0o755 });
      env['PATH'] = `${folder}:${PATH}`;

      const client = await LocalEngine.find(env, signal);
      const context = scratch(t);
      writeFileSync(join(context, 'file'), 'text');
      const inlineDockerfile = 'FROM scratch\nCOPY file /';
      const built = await buildImage(
        client,
        { context, inlineDockerfile, dockerfile: undefined, flags: [], secrets: [], bases: [] },
        { platform: PLATFORM, repository: 'shoal.invalid/app', flags: [], env: {}, isQuiet: true },
      );
      t.strictSame(await saveLayers(client, 'shoal.invalid/app'), built.RootFS.Layers);
      t.equal((await client.run(['images', '--format', '{{.Tag}}'])).stdout.trim(), 'latest');
      t.equal(await client.inspect('absent'), undefined);

      const socket = join(folder, 'sock');
      const service = spawn('podman', ['system', 'service', '--time=60', `unix://${socket}`], {
        env,
        stdio: 'ignore',
      });
      const exited = once(service, 'exit');
      const engine = new EngineImages(socket);
      const lookUp = async (tag: string) => {
        const param = (name: string) => (name === '*' ? `app:${tag}/json` : host);
        return distributionRoute(async () => new Registries(() => engine, {})).handle({
          query: new URLSearchParams(),
          param,
          header: () => '',
        } as unknown as Call);
      };
      try {
        await until('podman answers', 30_000, () => engine.platform().catch(() => false));
        for (const [tag, digest] of Object.entries(publish(imageWith(createLayer())))) {
          const Platforms = [...(tag === 'index' ? ['s390x'] : []), ARCHITECTURE].map(
            (architecture) => ({ architecture }),
          );
          t.match(await lookUp(tag), { status: 200, value: { Descriptor: { digest }, Platforms } });
        }
        t.match(await lookUp('absent'), { status: 404, value: { message: /status 404/ } });
      } finally {
        engine.close();
        service.kill();
        await exited;
      }
    },
  );
}
