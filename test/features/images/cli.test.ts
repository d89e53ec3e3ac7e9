import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, mkdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import t, { type Test } from 'tap';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import type { NodeJson } from '../../../src/cli/client/docker-json.ts';
import type { SwarmApi } from '../../../src/cli/client/swarm-api.ts';
import { convertStack } from '../../../src/cli/compose/convert.ts';
import { checkCompose } from '../../../src/cli/compose/model.ts';
import { LocalEngine } from '../../../src/cli/local-engine.ts';
import { buildImage, secretArguments } from '../../../src/features/images/cli/build.ts';
import { fingerprintImage } from '../../../src/features/images/cli/fingerprint.ts';
import { withSavedImage } from '../../../src/features/images/cli/saved.ts';
import { ImageSender } from '../../../src/features/images/cli/send.ts';
import type { ImageSession } from '../../../src/features/images/cli/session.ts';
import { supplyImages } from '../../../src/features/images/cli/stack-builds.ts';
import { choosePlatform, countPlatforms } from '../../../src/features/images/core/platform.ts';
import { formatBuiltImage } from '../../../src/model/images.ts';
import { fakeAgent, scratch } from '../../cli/shoal.ts';
import { fc } from '../../support/properties.ts';
import { encodeTar } from '../../support/tar.ts';

const { signal } = new AbortController();
const digestOf = (bytes: Uint8Array) =>
  `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

/** The only programs in the returned `PATH` are these scripts, so no real engine is asked. */
function fakePrograms(t: Test, scripts: Readonly<Record<string, string>>) {
  const folder = scratch(t);
  for (const [name, script] of Object.entries(scripts))
    writeFileSync(join(folder, name), `#!/bin/sh\ncd ${folder}\n${script}\n`, { mode: 0o755 });
  return { PATH: folder };
}

/** The name of an endpoint says what answers there. */
function fakeDocker(current: string, ...endpoints: readonly string[]): string {
  const contexts = endpoints.map((url) => {
    const Name = url.split('/').at(-1);
    return `'${JSON.stringify({ Name, Current: Name === current, DockerEndpoint: url })}'`;
  });
  return `case "$1 $DOCKER_HOST$DOCKER_CONTEXT$DOCKER_TLS_VERIFY" in
  'context ') printf '%s\\n' ${contexts.join(' ')} ;;
  *swarm) echo '{"Server": {"Platform": {"Name": "Shoal"}}}' ;;
  *gateway) echo '{"Server": {"Components": [{"Name": "Engine"}, {"Name": "Shoal"}]}}' ;;
  *default | *[Dd]ocker) echo 'Cannot connect' >&2; exit 1 ;;
  *) echo '{"Server": {"Platform": {"Name": ""}}}' ;;
esac`;
}

t.test('builds use an engine of this machine, unless the user names another', async (t) => {
  const all = ['unix:///default', 'ssh://root@a/far', 'unix:///swarm', 'unix:///a', 'unix:///b'];
  const podman = 'echo {}';
  for (const [current, env, name] of [
    ['b', {}, 'docker (context b)'],
    ['a', { DOCKER_CONTEXT: 'b' }, 'docker (context b)'],
    ['a', { DOCKER_HOST: 'unix:///own' }, 'docker (unix:///own)'],
    ['b', { DOCKER_HOST: 'unix:///swarm' }, 'docker (context b)'],
    ['b', { DOCKER_HOST: 'unix:///gateway' }, 'docker (context b)'],
    ['b', { DOCKER_HOST: 'tcp://a:2376', DOCKER_TLS_VERIFY: '1' }, 'docker (context b)'],
    ['far', { DOCKER_HOST: 'ssh://root@a' }, 'docker (context a)'],
    ['swarm', { DOCKER_CONTEXT: 'far' }, 'docker (context a)'],
    ['a', { SHOAL_BUILDER: 'ssh://builder' }, 'docker (ssh://builder)'],
    ['a', { SHOAL_BUILDER: '/own' }, 'docker (unix:///own)'],
    ['a', { SHOAL_BUILDER: 'far' }, 'docker (context far)'],
    ['a', { SHOAL_BUILDER: ' Podman ' }, 'podman'],
    ['b', { SHOAL_BUILDER: 'docker' }, 'docker (context b)'],
  ] as const) {
    const path = fakePrograms(t, { docker: fakeDocker(current, ...all), podman });
    t.equal((await LocalEngine.find({ ...path, ...env }, signal)).name, name, JSON.stringify(env));
  }
  const docker = fakeDocker('far', ...all.slice(0, 3));
  const find = (scripts: Record<string, string>, env = {}) =>
    LocalEngine.find({ ...fakePrograms(t, scripts), ...env }, signal);
  t.equal((await find({ docker, podman })).name, 'podman');
  t.equal((await find({ podman })).name, 'podman');
  await t.rejects(find({ docker }), {
    message:
      /\(docker \(context default\): Cannot connect; docker \(context swarm\) is a swarm; podman is not installed\): start Docker/,
  });
  await t.rejects(find({}), { message: /podman is not installed; docker is not installed/ });
  await t.rejects(find({ docker, podman }, { SHOAL_BUILDER: 'swarm' }), {
    message: /is a swarm\): set SHOAL_BUILDER/,
  });
  await t.rejects(find({ docker, podman }, { SHOAL_BUILDER: 'Docker' }), {
    message: /is a swarm\): set SHOAL_BUILDER/,
  });
});

const nodes = ['x86_64', 'aarch64', 'aarch64', ''].map(
  (Architecture, at): NodeJson => ({
    ID: `id${at}`,
    Version: { Index: 1 },
    Status: { State: 'ready' },
    Spec: { Role: at === 0 ? 'manager' : 'worker', Availability: 'active' },
    Description: { Hostname: `n${at}`, Platform: { OS: 'linux', Architecture } },
  }),
);

t.test("an image has the platform of most of its service's nodes", async (t) => {
  const choose = (constraints: string[], allowed: string[] = [], present?: string) =>
    choosePlatform(countPlatforms(nodes, constraints), allowed, present);
  t.equal(choose([]), 'linux/arm64');
  t.equal(choose(['node.role==manager']), 'linux/amd64');
  t.equal(choose(['node.platform.arch!=arm64']), 'linux/amd64');
  t.equal(choose(['node.labels.none==yet']), 'linux/arm64');
  t.equal(choose([], ['linux/x86_64']), 'linux/x86_64');
  t.equal(choose([], ['linux/s390x', 'linux/amd64', 'linux/arm64/v8']), 'linux/arm64/v8');
  t.equal(choose([], [], 'linux/amd64'), 'linux/amd64', 'new nodes move no task');
  t.equal(choose(['node.role==worker'], [], 'linux/amd64'), 'linux/arm64');
  t.throws(
    () => choose([], ['linux/s390x']),
    /are linux\/amd64 and linux\/arm64, not linux\/s390x/,
  );
});

function fingerprint(folder: string, layer: Buffer, config: object = {}): string {
  const blobs = new Map(
    Object.entries({ config: JSON.stringify(config), layer }).map(([name, content]) => {
      writeFileSync(join(folder, name), content);
      return [name, { path: join(folder, name), bytes: content.length }];
    }),
  );
  return fingerprintImage({ configDigest: 'config', layers: ['layer'], blobs, platform: '' });
}

t.test('a fingerprint changes with everything but times and history', async (t) => {
  const folder = scratch(t);
  const layerOf = ({ seconds = 1, name = 'a'.repeat(120), text = 'a', mode = 0o644, uid = 0 }) => {
    const root = scratch(t);
    mkdirSync(join(root, 'd'));
    writeFileSync(join(root, 'd', name), text.repeat(300_000));
    chmodSync(join(root, 'd', name), mode);
    for (const path of ['d', `d/${name}`]) utimesSync(join(root, path), seconds, seconds);
    return execFileSync('tar', ['-C', root, '--format=posix', `--owner=:${uid}`, '-c', 'd']);
  };
  const layer = layerOf({});
  const config = { architecture: 'amd64', config: { Cmd: ['a'] } };
  const first = fingerprint(folder, layer, config);
  const later = {
    created: 'now',
    history: [{}],
    config: { Cmd: ['a'], Image: 'i', Hostname: 'h' },
  };
  t.equal(fingerprint(folder, layerOf({ seconds: 1e9 + 0.5 }), { ...config, ...later }), first);
  for (const change of [{ name: 'a'.repeat(121) }, { text: 'b' }, { mode: 0o755 }, { uid: 1 }])
    t.not(fingerprint(folder, layerOf(change), config), first, `${Object.keys(change)}`);
  for (const change of [{ architecture: 'arm64' }, { config: { Cmd: ['b'] } }])
    t.not(fingerprint(folder, layer, { ...config, ...change }), first, `${Object.keys(change)}`);

  const small = encodeTar([{ name: 'a', mode: 0o644, content: Buffer.alloc(700, 1) }]);
  const whole = fingerprint(folder, small);
  await fc.assert(
    fc.property(fc.nat(small.length - 1), fc.boolean(), (at, isCut) => {
      const damaged = Buffer.from(small.subarray(0, isCut ? at : undefined));
      if (!isCut) damaged[at] = 0xff;
      // A header may end its checksum with any byte.
      return (!isCut && at >= 154 && at < 156) || fingerprint(folder, damaged) !== whole;
    }),
    { seed: 1, numRuns: 200 },
  );
});

t.test("with containerd's store, an image is still named by its configuration", async (t) => {
  const layer = encodeTar([{ name: 'a', mode: 0o644, content: Buffer.from('a') }]);
  const json = (value: unknown) => Buffer.from(JSON.stringify(value));
  const rootfs = { diff_ids: [digestOf(layer)] };
  const config = json({ os: 'linux', architecture: 'amd64', rootfs });
  const pathOf = (blob: Buffer) => `blobs/${digestOf(blob).replace(':', '/')}`;
  const blobs = [gzipSync(layer), config, json({ predicateType: 'provenance' })] as const;
  const manifest = json([{ Config: pathOf(config), Layers: [pathOf(blobs[0])] }]);
  const env = fakePrograms(t, {
    podman: `case "$*" in
  version*) echo {} ;;
  'save sha256:index' | 'save --platform=linux/amd64 sha256:index') /bin/cat archive ;;
  'save sha256:cut') /usr/bin/head -c 700 archive; echo 'disk full' >&2; exit 1 ;;
  *) echo 'unknown flag' >&2; exit 1 ;;
esac`,
  });
  const files = [
    ...blobs.map((content) => ({ name: pathOf(content), content, mode: 0o444 })),
    { name: 'manifest.json', content: manifest, mode: 0o644 },
  ];
  writeFileSync(join(env.PATH, 'archive'), encodeTar(files));
  const engine = await LocalEngine.find(env, signal);
  const save = (Id: string, Architecture: string, platform: string) =>
    withSavedImage(
      engine,
      { Id, Os: 'linux', Architecture, RootFS: {} },
      platform,
      async (saved) => [
        saved.configDigest,
        readFileSync(saved.blobs.get(digestOf(layer))?.path ?? ''),
      ],
    );
  t.strictSame(await save('sha256:index', 'amd64', 'linux/amd64'), [digestOf(config), layer]);
  t.strictSame(await save('sha256:index', 'arm64', 'linux/amd64'), [digestOf(config), layer]);
  await t.rejects(save('sha256:index', 'amd64', 'linux/arm64'), {
    message: /for linux\/amd64, but the nodes need linux\/arm64: pull or build/,
  });
  await t.rejects(save('sha256:cut', 'amd64', 'linux/amd64'), {
    message: /cannot save.*disk full/,
  });
  const temporary = tmpdir();
  t.teardown(() => void Object.assign(process.env, { TMPDIR: temporary }));
  process.env['TMPDIR'] = join(env.PATH, 'absent');
  await t.rejects(save('sha256:index', 'amd64', 'linux/amd64'), { message: /absent.*set TMPDIR/ });
});

t.test("a build gets the nodes' platform, and secrets outside its arguments", async (t) => {
  const env = fakePrograms(t, {
    podman: `case "$1 $2" in
  build*) printf '%s\\n' "$@" "$SHOAL_BUILD_SECRET_0" "$DOCKER_BUILDKIT" >seen; /bin/cat /dev/stdin >>seen ;;
  'image inspect') echo '[{"Id": "1", "Os": "linux", "Architecture": "arm64", "RootFS": {}}]' ;;
esac`,
    'a,b': '',
  });
  const engine = await LocalEngine.find(env, signal);
  const secrets = [
    { id: 'a', where: 'secrets.a', source: { kind: 'environment', name: 'TOKEN' } },
    { id: 'b', where: 'secrets.b', source: { kind: 'file', path: `${env.PATH}/a,b` } },
  ] as const;
  t.throws(() => secretArguments(secrets, () => () => undefined), /TOKEN is not set/);
  const recipe = { context: '/c', flags: [], secrets, bases: [] };
  const build = (platform: string) =>
    buildImage(
      engine,
      { ...recipe, dockerfile: undefined, inlineDockerfile: 'FROM x' },
      {
        ...secretArguments(secrets, () => () => 'value'),
        platform,
        repository: 'r',
        isQuiet: true,
      },
    );
  await build('linux/arm64/v8');
  t.match(readFileSync(join(env.PATH, 'seen'), 'utf8').split('\n'), [
    ...['build', '--secret=id=a,env=SHOAL_BUILD_SECRET_0', `--secret=id=b,"src=${env.PATH}/a,b"`],
    ...['--platform=linux/arm64/v8', '--tag=r:latest', '--tag=r:', '--file=-'],
    ...['--format=docker', '--', '/c', 'value', '1', 'FROM x'],
  ]);
  await t.rejects(build('linux/amd64'), { message: /for linux\/arm64 instead of linux\/amd64/ });
});

t.test("a quiet build that fails prints the builder's progress as lines", async (t) => {
  const podman = `case "$1" in build) printf '1 kB\\r2 kB\\r\\r\\nno\\033[m\\n'; exit 1 ;; esac`;
  const engine = await LocalEngine.find(fakePrograms(t, { podman }), signal);
  const printed = t.capture(console, 'error');
  const recipe = { context: '/c', flags: [], secrets: [], bases: [] };
  await t.rejects(
    buildImage(
      engine,
      { ...recipe, dockerfile: undefined, inlineDockerfile: undefined },
      { flags: [], env: {}, platform: 'linux/amd64', repository: 'r', isQuiet: true },
    ),
    { message: /could not build/ },
  );
  t.strictSame(printed.args().flat(), ['1 kB', '2 kB', 'no\\x1b[m']);
});

t.test('a stack is checked before its builds, and a base is built before its users', async (t) => {
  const env = fakePrograms(t, {
    podman: `case "$1 $2" in
  build*) echo "$*" >>seen ;;
  'image inspect') echo '[{"Id": "1", "Os": "linux", "Architecture": "arm64", "RootFS": {}}]' ;;
esac`,
    seen: '',
  });
  const engine = await LocalEngine.find(env, signal);
  const supply = (services: object) => {
    writeFileSync(join(env.PATH, 'seen'), '');
    const context = { stack: 'st', folder: env.PATH, home: '/', warn() {} };
    const stack = convertStack(checkCompose({ services }), context);
    const planned = stack.services.map((one) => ({ ...one, present: undefined, after: [] }));
    // The engine saves nothing, so the swarm is not asked.
    const session = { engine, nodes, isQuiet: true, print() {} } as unknown as ImageSession;
    const options = { variablesOf: () => () => undefined, pushesImages: false };
    return supplyImages({} as SwarmApi, session, stack, planned, options);
  };
  const builds = () => readFileSync(join(env.PATH, 'seen'), 'utf8').split('\n').filter(Boolean);
  const from = (base: string) => ({ build: { additional_contexts: [`b=service:${base}`] } });
  for (const [services, message] of [
    [
      { a: { build: '.' }, b: { build: 'absent' } },
      /b\.build\.context: no directory .*absent exists/,
    ],
    [{ a: { build: 'seen' } }, /seen is not a directory/],
    [{ a: { build: { dockerfile: 'D' } } }, /a\.build\.dockerfile: no file .*D exists/],
    [{ a: { build: '.', platform: 'linux/s390x' } }, /services\.a: the nodes are/],
    [{ a: from('b'), b: from('a') }, /the builds have a circular dependency/],
  ] as const) {
    await t.rejects(supply(services), { message });
    t.strictSame(builds(), []);
  }
  await t.rejects(supply({ a: from('b'), b: { build: '.' } }), { message: /cannot save/ });
  t.match(builds(), {
    length: 2,
    0: /--platform=linux\/arm64 --tag=shoal.invalid\/st_b:latest/,
    1: /--build-context=b=docker-image:..shoal.invalid\/st_b /,
  });
});

t.test('a dry run reports what the manager lacks, and sends nothing', async (t) => {
  const [stored, absent] = [digestOf(Buffer.from('a')), digestOf(Buffer.from('b'))];
  const { socket, calls } = await fakeAgent(t, ({ body }) => {
    const { digests } = body as { digests: string[] };
    const missing = digests
      .filter((one) => one !== stored)
      .map((digest) => ({ digest, offset: 0 }));
    return { status: 200, body: { missing } };
  });
  const printed: string[] = [];
  const print = (line: string) => printed.push(line);
  const options = { signal, print, warn: print, terminal: undefined, isDryRun: true };
  const sender = new ImageSender(new AgentClient(socket), options);
  const blobs = new Map([stored, absent, 'layer'].map((one) => [one, { path: '', bytes: 100 }]));
  await sender.send({ configDigest: absent, layers: [], blobs, platform: '' }, 'image', 'web');
  t.match(printed, { length: 1, 0: 'web: would send 1 of 2 layers, 200' });
  t.equal(await sender.has(formatBuiltImage('web', stored)), true);
  t.equal(await sender.has(formatBuiltImage('web', absent)), false);
  t.strictSame([...new Set(calls.map(({ path }) => path.split('/').at(-1)))], ['missing']);
});

t.test('an upload that cannot succeed ends with a remedy', async (t) => {
  const options = { signal, print() {}, warn() {}, terminal: undefined, pausesMs: [1, 1] };
  const senderOf = (socket: string) => new ImageSender(new AgentClient(socket), options);
  const worker = await fakeAgent(t, () => ({ status: 503, body: { message: 'not a manager' } }));
  await t.rejects(senderOf(worker.socket).check(), { message: /not a manager/ });

  const saved = { configDigest: '', layers: [], blobs: new Map(), platform: '' };
  for (const [line, attempts, message] of [
    ['\n\n{"resu', 3, /upload of web was interrupted, and resumes when you repeat/],
    ['\n{"error": "the disk is full"}\n', 1, /refused the image: the disk is full/],
  ] as const) {
    const { socket, calls } = await fakeAgent(t, ({ path }) => ({
      status: 200,
      body: path.endsWith('/missing') ? { missing: [] } : line,
    }));
    await t.rejects(senderOf(socket).send(saved, 'image', 'web'), { message });
    t.equal(calls.length, 2 * attempts);
  }
});
