import t from 'tap';
import { type Files, loadProject, web } from './project.ts';

const ANCHORS = 'x-a: &a {A: one, SAME: s}\nx-b: &b {A: two, SAME: s}\n';

t.test('a key with two values in one file is refused', async (t) => {
  const rows: readonly (readonly [string, RegExp, Files?])[] = [
    [web('user: a,\n  "user": a'), /compose\.yml:2: duplicate key 'user'/],
    [web('environment: {1: a, "1": b}'), /duplicate key '1'/],
    [ANCHORS + web('environment: {<<: *a, <<: *b}'), /duplicate key '<<', and both set 'A'/],
    [
      web('environment: [A=1, B=1,\n  A=2]'),
      /yml:2: services\.web\.environment\[2\]: A is set twice/,
    ],
    [web('environment: [A=1, A]'), /A is set twice/],
    [web('labels: [a=1, a=]'), /labels\[1\]: a is set twice/],
    [web('deploy: {labels: [a=1, a=2]}'), /a is set twice/],
    [web('sysctls: [a=1, a=2]'), /a is set twice/],
    [web('build: {args: [a=1, a=2]}'), /a is set twice/],
    [web('user: a', 'networks: {n: {labels: [a=1, a=2]}}'), /a is set twice/],
    ['services: {x-ray: {labels: [a=1, a=2]}}', /a is set twice/],
    [web('labels: [a=1, $K=2]'), /a is set twice/, { '.env': 'K=a' }],
    [web('labels: [a=1, a=2]'), /a is set twice/, { 'override.yml': web('labels: [b=1]') }],
    [web('user: $A'), /\.env:3: A is set twice/, { '.env': 'A=1\n\nexport A=2' }],
    [web('env_file: a.env'), /a\.env:2: A is set twice/, { 'a.env': 'A=secret\nA=' }],
    [web('env_file: [{path: a.env, format: raw}]'), /a\.env:2: A is set/, { 'a.env': 'A=1\nA=2' }],
    [web('label_file: a.env'), /a\.env:2: a is set twice/, { 'a.env': 'a=1\na=2' }],
  ];
  for (const [text, message, others] of rows)
    t.throws(() => loadProject(t, { 'compose.yml': text, ...others }), { message }, text);
});

t.test('a repetition that loses nothing, or overrides on purpose, is accepted', async (t) => {
  const rows: readonly (readonly [string, string, Files?])[] = [
    [web('environment: [A=1, A=1, a=2]', 'x-unused: {labels: [a=1, a=2]}'), '1'],
    [web('environment: [A=1]'), '2', { 'override.yml': web('environment: [A=2]') }],
    [ANCHORS + web('environment: {<<: [*a, *b]}'), 'one'],
    [ANCHORS + web('environment: {<<: *a, <<: *b, A: own}'), 'own'],
    [web('env_file: a.env'), '1', { 'a.env': 'A=1\nA="1"' }],
    [web('env_file: a.env'), '1', { 'a.env': 'A=\nA=1' }],
    [web('env_file: a.env'), '1,2', { 'a.env': 'A=1\nA=$A,2' }],
    [web('env_file: [a.env, b.env]'), '2', { 'a.env': 'A=1', 'b.env': 'A=2' }],
    [web('environment: [A]'), '1', { '.env': 'A=1\nUNUSED=1\nUNUSED=2' }],
    [web('environment: [A=$SHELL]'), 'sh', { '.env': 'SHELL=1\nSHELL=2' }],
  ];
  for (const [text, value, others] of rows) {
    const { file } = loadProject(t, { 'compose.yml': text, ...others }, { env: { SHELL: 'sh' } });
    t.equal(file.services['web']?.environment?.['A'], value, text);
  }
});
