import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { describeFound, findComposeFiles } from '../../../src/cli/compose/default-files.ts';
import { type LoadOptions, loadCompose } from '../../../src/cli/compose/load.ts';
import { scratch } from '../shoal.ts';
import { writeProject } from './project.ts';

t.test('finds env files as docker compose 5.5 does', async (t) => {
  const root = scratch(t);
  const at = (name: string) => join(root, name);
  mkdirSync(at('deploy'));
  for (const [name, text] of Object.entries({
    'deploy/compose.yml': `services: {web: {image: "\${A:-none}:\${B:-none}"}}`,
    'deploy/.env': 'A=inner\nB=b-$A',
    '.env': 'A=outer',
    x: 'A=x\nB=x',
    y: 'A=y',
    'empty.yml': '# services:',
  }))
    writeFileSync(at(name), text);
  const paths = [at('deploy/compose.yml')];
  const warnings: string[] = [];
  const cases: [Partial<LoadOptions>, string][] = [
    [{}, 'inner:b-inner'],
    [{ discoveredFrom: root }, 'outer:b-outer'],
    [{ discoveredFrom: root, env: { A: 'shell' } }, 'shell:b-shell'],
    [{ env: { COMPOSE_ENV_FILES: `${at('x')},,${at('y')}` } }, 'y:x'],
    [{ env: { COMPOSE_ENV_FILES: at('x') }, envFiles: [at('y')] }, 'y:none'],
    [{ env: { COMPOSE_ENV_FILES: '', COMPOSE_DISABLE_ENV_FILE: 'false' } }, 'inner:b-inner'],
    [{ env: { COMPOSE_DISABLE_ENV_FILE: 'True' } }, 'none:none'],
    [{ env: { COMPOSE_DISABLE_ENV_FILE: '1', COMPOSE_ENV_FILES: at('y') } }, 'y:none'],
    [{ paths: [...paths, at('empty.yml')] }, 'inner:b-inner'],
    // Compose rejects this value.
    [{ env: { COMPOSE_DISABLE_ENV_FILE: 'yes' } }, 'inner:b-inner'],
  ];
  for (const [options, image] of cases) {
    const { file } = loadCompose({
      paths,
      env: {},
      warn: (text) => warnings.push(text),
      ...options,
    });
    t.equal(file.services['web']?.image, image, JSON.stringify(options));
  }
  t.strictSame(warnings, [
    `${at('empty.yml')}: the file is empty`,
    "COMPOSE_DISABLE_ENV_FILE is ignored: it must be true or false, not 'yes'",
  ]);
});

t.test('an override file is read only when it is named', async (t) => {
  const root = writeProject(t, { 'compose.yml': '', 'compose.override.yaml': '' });
  const find = (env = {}) => findComposeFiles(root, { env, warn: () => {} });
  const both = ['compose.yml', 'compose.override.yaml'];
  t.strictSame(find(), ['compose.yml']);
  t.strictSame(find({ COMPOSE_FILE: both.join(':') }), both);
  const [main = '', override = ''] = both.map((name) => join(root, name));
  t.match(describeFound([main]), `pass -c ${main} -c ${override}`);
  t.equal(describeFound([main, override]), `Using ${main} and ${override}`);
});
