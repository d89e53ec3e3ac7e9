import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { readBundleManifest } from '../../scripts/setup/bundle.mjs';
import { BUILD_DEPENDENCIES, installDependencies } from '../../scripts/setup/dependencies.mjs';

/** Records the project of each installation, and fails if its lock file contains the text of the file `reject`. */
const FAKE_NPM = `#!/bin/sh
[ "$1" != config ] || exec echo https://registry.invalid/npm/
here=$(dirname "$0")
echo "[$(cat package.json),$(cat package-lock.json)]" >>"$here/calls"
! grep -qFf "$here/reject" package-lock.json && mkdir -p node_modules
`;
const LOCKED = { version: '1.0.0', integrity: 'sha512-x' };
const PACKAGES = {
  'node_modules/a/node_modules/@scope/b': LOCKED,
  'node_modules/alias': { ...LOCKED, name: 'real' },
};

function createCheckout(t: Test, files = {}) {
  const dir = t.testdir({
    'package.json': JSON.stringify({ devDependencies: { esbuild: '1', tap: '1' } }),
    'package-lock.json': JSON.stringify({ packages: PACKAGES }),
    reject: '',
    ...files,
  });
  writeFileSync(join(dir, 'npm'), FAKE_NPM, { mode: 0o755 });
  t.capture(process.stderr, 'write', () => true);
  const path = process.env['PATH'];
  process.env['PATH'] = `${dir}:${path}`;
  t.teardown(() => {
    process.env['PATH'] = path;
  });
  const install = async (scope: 'program' | 'all') => {
    writeFileSync(join(dir, 'calls'), '');
    await installDependencies(scope, dir);
    const lines = readFileSync(join(dir, 'calls'), 'utf8').split('\n').slice(0, -1);
    const calls = lines.map((line) => JSON.parse(line));
    return {
      tools: calls.map(([manifest]) => Object.keys(manifest.devDependencies).join()),
      locks: calls.map(([, lock]) => lock.packages),
    };
  };
  const changeLock = (version: string) =>
    writeFileSync(join(dir, 'package-lock.json'), JSON.stringify({ version, packages: PACKAGES }));
  return { dir, install, changeLock };
}

t.test('development tools are installed on demand, and then stay', async (t) => {
  const { install, changeLock } = createCheckout(t);
  t.strictSame((await install('program')).tools, ['esbuild']);
  t.strictSame((await install('program')).tools, []);
  changeLock('2');
  t.strictSame((await install('program')).tools, ['esbuild']);
  t.strictSame((await install('all')).tools, ['esbuild,tap']);
  t.strictSame((await install('program')).tools, []);
  changeLock('3');
  t.strictSame((await install('program')).tools, ['esbuild,tap']);
});

t.test("a user's own node_modules is updated in place", async (t) => {
  const { dir, install } = createCheckout(t, { node_modules: { mine: '' } });
  t.strictSame((await install('program')).tools, ['esbuild,tap']);
  t.ok(existsSync(join(dir, 'node_modules/mine')));
});

t.test('conventional URLs are tried first, and both attempts keep the locked hashes', async (t) => {
  const { locks } = await createCheckout(t, { reject: 'resolved' }).install('program');
  t.strictSame(Object.values(locks[0]), [
    { ...LOCKED, resolved: 'https://registry.invalid/npm/@scope/b/-/b-1.0.0.tgz' },
    { ...LOCKED, name: 'real', resolved: 'https://registry.invalid/npm/real/-/real-1.0.0.tgz' },
  ]);
  t.strictSame(locks.slice(1), [PACKAGES]);
});

t.test('a failed installation leaves nothing behind', async (t) => {
  const { dir, install } = createCheckout(t, { reject: 'packages' });
  await t.rejects(install('program'), /npm install .* failed \(exit 1\)/);
  for (const name of ['node_modules', 'build/dependencies'])
    t.notOk(existsSync(join(dir, name)), name);
});

t.test('the first run installs every package that is bundled', async (t) => {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
  const bundled = new Set(
    readBundleManifest().inputs.flatMap(
      (path) => /node_modules\/(?:.*node_modules\/)?(?:@[^/]+\/)?[^/]+/.exec(path) ?? [],
    ),
  );
  t.ok(bundled.has('node_modules/preact'), 'the test finds bundled packages');
  const listed = BUILD_DEPENDENCIES.map((name) => `node_modules/${name}`);
  t.strictSame(
    [...bundled].filter((path) => packages[path].dev && !listed.includes(path)),
    [],
    'add these to BUILD_DEPENDENCIES',
  );
});

t.test("npm's omit setting leaves out no package", async (t) => {
  const dir = t.testdir({
    'package.json': JSON.stringify({
      devDependencies: { tool: 'file:tool' },
      optionalDependencies: { binary: 'file:binary' },
    }),
    'package-lock.json': '{}',
    '.npmrc': 'omit[]=dev\nomit[]=optional\noffline=true\nupdate-notifier=false\ncache=cache\n',
    tool: { 'package.json': '{"version":"1.0.0"}' },
    binary: { 'package.json': '{"version":"1.0.0"}' },
  });
  await installDependencies('all', dir);
  for (const name of ['tool', 'binary']) t.ok(existsSync(join(dir, 'node_modules', name)), name);
});
