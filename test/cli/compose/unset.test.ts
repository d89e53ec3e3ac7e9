import t from 'tap';
import { formatCompose, toStack, withBuilds } from '../../../src/cli/compose/load.ts';
import { type Files, loadProject, web } from './project.ts';

type Row = readonly [compose: string, others?: Files];

const disabled = (keys: string, rest = '') =>
  `services: {web: {image: app}, debug: {image: app, profiles: [debug], ${keys}}}\n${rest}`;

t.test('an unset variable is refused wherever it would have an effect', async (t) => {
  const rows: readonly Row[] = [
    [web('command: [serve, --password, $V]')],
    [web('environment: [A=$V]')],
    [web('environment: [$V=a]')],
    [web('labels: {x-token: $V}')],
    [web('deploy: {replicas: $V}')],
    [web('read_only: $V')],
    [web('ports: ["$V:80:80"]')],
    [web('expose: [$V]')],
    [web('profiles: [$V]')],
    [web('volumes: ["./$V/..:/data"]')],
    [web('env_file: $V/a.env')],
    [web('env_file: [{path: $V.env, required: false}]')],
    [web('label_file: $V')],
    [web('env_file: a.env'), { 'a.env': 'A=pass$V' }],
    [web('label_file: a.env'), { 'a.env': 'a=$V' }],
    [web('user: $A'), { '.env': 'A=$V' }],
    [web('user: "${A:-default}"'), { '.env': 'A=$V' }],
    [web('user: "${A:+other}"'), { '.env': 'A=$V' }],
    [web('user: "${A:-$V}"')],
    [web('environment: [A]'), { '.env': 'A=$V' }],
    [web('user: a'), { '.env': 'COMPOSE_PROFILES=$V' }],
    [web('secrets: [s]', 'secrets: {s: {environment: A}}'), { '.env': 'A=$V' }],
    [web('user: a', 'configs: {unnamed: {content: $V}}')],
    [web('user: a', 'networks: {default: {internal: $V}}')],
    [web('volumes: ["v:/v"]', 'volumes: {v: {name: $V}}')],
    [web('extends: {file: $V.yml, service: a}')],
    [web('extends: {file: b.yml, service: b}'), { 'b.yml': 'services: {b: {user: $V}}' }],
    [web('user: a'), { 'override.yml': web('user: $V') }],
    ['include: [$V.yml]'],
    ['include: [b.yml]', { 'b.yml': web('user: $V') }],
    [`x-base: &base {user: $V}\n${web('<<: *base')}`],
    ['services: {x-ray: {image: $V}}'],
    ['services: {web: {build: {args: {A: $V}}}}'],
    ['services: {web: {build: {args: [A]}}}', { '.env': 'A=$V' }],
  ];
  for (const [text, others] of rows)
    t.throws(
      () => loadProject(t, { 'compose.yml': text, ...others }),
      { code: 'CLI_SPEC', message: /variable V is not set: / },
      `${text} ${JSON.stringify(others ?? '')}`,
    );
  const debug = { 'compose.yml': disabled('user: $V') };
  t.throws(() => loadProject(t, debug, { profiles: ['debug'] }), /variable V is not set/);
});

t.test('one error names all variables, the first place and the remedies', async (t) => {
  const files = {
    'compose.yml': 'services:\n  web:\n    image: app:$TAG\n    env_file: a.env\n    user: $TAG',
    'override.yml': 'configs: {c: {content: $TEXT}}',
    'a.env': 'A=$PASSWORD',
  };
  t.throws(() => loadProject(t, files), {
    message:
      /compose\.yml:3: services\.web\.image: variable TAG is not set, nor are PASSWORD, TEXT: set it .* \$\{TAG:-\} .* \$\$TAG for a shell's/,
  });
  const typed = web('scale: $N, user: $WHO, x-note: $NOTE, container_name: $NAME');
  t.throws(() => loadProject(t, { 'compose.yml': typed }), /variable N is not set, nor is WHO: /);
});

t.test('an unset variable is accepted where it has no effect', async (t) => {
  const rows: readonly Row[] = [
    [web('user: "${V:-}", hostname: "${V-}", working_dir: "${V:+$V}", command: echo $$V')],
    [web('user: "${A:-$V}"'), { '.env': 'A=a' }],
    [web('user: $V'), { '.env': 'V=' }],
    [web('environment: [V]')],
    [web('user: a'), { '.env': 'UNUSED=$V' }],
    [web('x-note: $V, deploy: {x-note: $V}', 'x-base: {user: $V}')],
    [`x-base: &base {user: $V}\n${web('<<: *base, user: a')}`],
    [web('container_name: $V, build: {context: $V, args: {A: $V}}', 'name: $V')],
    [web('user: $V, environment: [A=$V]'), { 'override.yml': web('user: a, environment: {A: a}') }],
    [web('ports: ["$V:80"]'), { 'override.yml': web('ports: !reset []') }],
    [web('env_file: a.env, environment: {A: a}'), { 'a.env': 'A=$V' }],
    [web('extends: {file: b.yml, service: b}'), { 'b.yml': 'services: {b: {}, c: {user: $V}}' }],
    [web('user: a', 'networks: {spare: {external: $V}}\nvolumes: {spare: {name: $V}}')],
    [disabled('scale: $V, env_file: $V')],
    [disabled('configs: [c]', 'configs: {c: {content: $V}}')],
    [disabled('secrets: [{source: s}]', 'secrets: {s: {file: $V}}')],
  ];
  for (const [text, others] of rows) {
    const stack = toStack(loadProject(t, { 'compose.yml': text, ...others }), 'st', () => {});
    t.strictSame(
      stack.services.map(({ name }) => name),
      ['st_web'],
      text,
    );
    t.notMatch(JSON.stringify(stack), /[^ -~]/, 'no placeholder is deployed');
  }
});

t.test('a build needs its variables only when it runs', async (t) => {
  const files = { 'compose.yml': web('build: {args: {A: "$$$V"}}') };
  const loaded = loadProject(t, files);
  t.throws(() => withBuilds(loaded, ['web']), /build\.args\.A: variable V is not set/);
  t.throws(() => loadProject(t, files, { buildsAll: true }), /variable V is not set/);
  t.match(formatCompose(loaded.file, true), 'A: $$${V}\n', 'the printed file still needs it');
  const bare = loadProject(t, { 'compose.yml': web('build: {args: [A]}'), '.env': 'A=$V' });
  t.throws(() => withBuilds(bare, ['web']), /variable V is not set/);
});
