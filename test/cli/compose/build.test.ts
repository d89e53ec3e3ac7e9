import { homedir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { containerOf } from '../../../src/cli/client/docker-json.ts';
import { formatCompose, loadCompose, toStack } from '../../../src/cli/compose/load.ts';
import { exactly } from '../../support/exactly.ts';

type Files = Parameters<Test['testdir']>[0];

function load(t: Test, files: Files, { paths = ['compose.yml'], buildsAll = false } = {}) {
  const folder = t.testdir(files);
  const warnings: string[] = [];
  const warn = (message: string) => warnings.push(message.replaceAll(folder, ''));
  const env = { FROM_SHELL: 'shell' };
  const loaded = loadCompose({
    paths: paths.map((path) => join(folder, path)),
    env,
    warn,
    buildsAll,
    stack: 'Shop',
  });
  const stack = toStack(loaded, 'Shop', warn);
  const entries = stack.services.map(({ name, build }) => [name.slice('Shop_'.length), build]);
  // The paths in the result start at the test's folder.
  const builds = JSON.parse(JSON.stringify(Object.fromEntries(entries)).replaceAll(folder, ''));
  return { stack, builds, warnings, printed: formatCompose(loaded.file, true) };
}

const EVERY_KEY = `
services:
  base: {build: base}
  pulled: {image: "pulled:1", build: other}
  web:
    build:
      context: ./web
      dockerfile: ../Web.dockerfile
      additional_contexts: [docs=./docs, os=docker-image://os:1, base=service:base, p=service:pulled]
      args: [B=a b$$, A=, FROM_SHELL, FROM_FILE, UNSET]
      cache_from: [c:1]
      cache_to: ["type=inline"]
      entitlements: [network.host]
      extra_hosts: ["a=192.0.2.1", "b:[2001:db8::1]"]
      isolation: process
      labels: {l: 1}
      network: host
      no_cache: "yes"
      no_cache_filter: deps
      platforms: [windows/amd64, " Linux/ARM64/v8", amd64]
      privileged: true
      provenance: mode=max
      pull: true
      sbom: false
      secrets: [npm, {source: both, target: other, uid: "1"}]
      shm_size: 1m
      ssh: [default, "git=keys/a,~/b"]
      tags: ["web:dev"]
      target: 2
      ulimits: {nproc: 9, nofile: {soft: 1, hard: 2}}
      x-note: text
    secrets: [both]
secrets:
  npm: {environment: TOKEN}
  both: {file: both.txt}
`;

t.test('each key of build is applied or named', async (t) => {
  const files = { 'compose.yml': EVERY_KEY, '.env': 'FROM_FILE=file' };
  const { stack, builds, warnings, printed } = load(t, files);
  t.strictSame(builds.web, {
    where: 'services.web.build',
    recipe: {
      context: '/web',
      dockerfile: '/Web.dockerfile',
      flags: [
        ...['A=', 'B=a b$', 'FROM_FILE=file', 'FROM_SHELL=shell'].map((a) => `--build-arg=${a}`),
        ...['--label=l=1', '--target=2', '--network=host'],
        ...['--add-host=a:192.0.2.1', '--add-host=b:2001:db8::1', '--shm-size=1048576'],
        ...['--ulimit=nproc=9', '--ulimit=nofile=1:2', '--cache-from=c:1'],
        ...['--cache-to=type=inline', '--no-cache-filter=deps', '--allow=network.host'],
        ...['--allow=security.insecure', '--no-cache', '--pull', '--build-context=docs=/docs'],
        ...['--build-context=os=docker-image://os:1', '--build-context=p=docker-image://pulled:1'],
        ...['--ssh=default', `--ssh=git=/keys/a,${homedir()}/b`],
      ],
      secrets: [
        { id: 'npm', where: 'secrets.npm', source: { kind: 'environment', name: 'TOKEN' } },
        { id: 'other', where: 'secrets.both', source: { kind: 'file', path: '/both.txt' } },
      ],
      bases: [['base', 'base']],
    },
    platforms: ['linux/arm64/v8', 'linux/amd64'],
    tags: ['web:dev'],
  });
  t.strictSame(
    warnings.map((one) => one.split(' ')[0]),
    [
      ...['isolation', 'provenance', 'secrets[1].uid'].map((key) => `services.web.build.${key}`),
      'services.pulled.build',
    ],
  );
  t.strictSame(
    stack.secrets.map(({ name }) => name),
    ['Shop_both'],
    'a secret of builds alone is not sent to the swarm',
  );
  t.strictSame(load(t, { 'compose.yml': printed }).stack, stack, 'also once printed');
});

t.test('a service with an image is built only on request', async (t) => {
  const compose = (build: string) => ({
    'compose.yml': `services:
  web: {image: "app", build: ${build}, platform: linux/arm64}
  worker: {image: "docker.io/library/app:latest"}
  db: {image: db}
secrets: {s: {content: x}}`,
  });
  for (const build of ['.', '{secrets: [s]}', '{contxt: 1, args: 2, ssh: 3}', '[a]', 'null']) {
    const { stack, builds, warnings } = load(t, compose(build));
    t.strictSame(builds, {}, build);
    t.equal(containerOf(stack.services[0]?.spec ?? {})['Image'], 'app');
    t.equal(stack.secrets.length, 1);
    t.match(warnings, exactly([/web\.build is ignored: .* --build/, /web\.platform is ignored/]));
  }
  const { builds, warnings } = load(t, compose('.'), { buildsAll: true });
  t.match(builds.web, { platforms: exactly(['linux/arm64']), tags: exactly(['app']) });
  t.strictSame(builds, { web: builds.web, worker: builds.web }, 'its image is built for all');
  t.strictSame(warnings, []);
});

t.test('an empty build is not said to yield to an image', async (t) => {
  const path = join(t.testdir({ 'c.yml': 'services: {web: {build: }}' }), 'c.yml');
  const warn = (message: string) => void t.fail(message);
  t.throws(
    () => toStack(loadCompose({ paths: [path], env: {}, warn, stack: 's' }), 's', warn),
    /image or build is required/,
  );
});

t.test('paths start at the right folder, and overrides are merged', async (t) => {
  const { builds } = load(
    t,
    {
      'compose.yml': `
include: [part/compose.yml]
services:
  short: {build: a}
  long: {build: {context: a, target: dev, args: [A=1, B=1], tags: [x]}}
  moved: {build: a}
  heir: {extends: {file: lib/base.yml, service: base}, build: {args: {B: 2}}}
  plain: {extends: {file: lib/base.yml, service: plain}}
  reset: {image: x, build: a}
  git: {build: {context: "git@example.org:a/b.git#main", dockerfile: sub/Dockerfile}}
  home: {build: ~/app}`,
      prod: {
        'more.yml': `services:
  short: {build: {target: prod}}
  long: {build: {args: {B: 2}, tags: [y]}}
  moved: {build: b}
  reset: {build: !reset null}
  included: {build: {target: prod}}`,
      },
      lib: {
        'base.yml': 'services: {base: {build: ./src}, plain: {build: {dockerfile: D}}}',
      },
      part: { 'compose.yml': 'services: {included: {build: {args: [V]}}}', '.env': 'V=own' },
    },
    { paths: ['compose.yml', 'prod/more.yml'], buildsAll: true },
  );
  const summaries = Object.keys(builds).map((name) => {
    const { recipe, tags } = builds[name];
    return [name, recipe.context || '/', recipe.dockerfile ?? [], recipe.flags, tags].flat();
  });
  t.strictSame(summaries, [
    ['included', '/part', '--build-arg=V=own', '--target=prod'],
    ['short', '/a', '--target=prod'],
    ['long', '/a', '--build-arg=A=1', '--build-arg=B=2', '--target=dev', 'x', 'y'],
    ['moved', '/b'],
    ['heir', '/lib/src', '--build-arg=B=2'],
    ['plain', '/', '/D'],
    ['git', 'git@example.org:a/b.git#main', 'sub/Dockerfile'],
    ['home', `${homedir()}/app`],
  ]);
});

t.test('a wrong build is refused with its line', async (t) => {
  for (const [keys, message] of [
    ['build: {contxt: .}', /yml:2: services\.a\.build\.contxt: unknown key/],
    ['build: [.]', /services\.a\.build: must be a mapping/],
    ['build: ', /services\.a: image or build is required/],
    ['build: {dockerfile: D, dockerfile_inline: x}', /yml:2: .*are mutually exclusive/],
    ['build: {secrets: [none]}', /secrets\[0\]: no secret 'none' is defined/],
    ['build: {secrets: [outer]}', /cannot read the swarm's secrets/],
    ['build: {shm_size: big}', /build\.shm_size: invalid size/],
    ['build: {additional_contexts: [b=service:b]}', /no service 'b'/],
    ['build: {additional_contexts: [b]}', /the context is missing/],
    ['build: ., platform: windows', /a\.platform: no node can run 'windows'/],
  ] as const) {
    const text = `services:\n  a: {${keys}}\nsecrets: {outer: {external: true}}`;
    t.throws(() => load(t, { 'compose.yml': text }), { message }, keys);
  }
});
