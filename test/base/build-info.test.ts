import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readBuildInfo } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { makeTempDir } from '../support/cleanup/index.ts';

t.test('a build records its commit', async (t) => {
  const checkout = makeTempDir('shoal-build-');
  t.teardown(() => rmSync(checkout, { recursive: true }));
  const env = { ...process.env, GIT_COMMITTER_DATE: '1700000000 +0000' };
  const sh = (line: string) =>
    execFileSync('sh', ['-ec', line], { cwd: checkout, env, encoding: 'utf8' });
  const build = async (folder: string) => {
    const root = join(checkout, folder);
    mkdirSync(join(root, 'dist'));
    (await import(join(root, 'scripts/build-info.mjs'))).writeBuildInfo(root);
    return readBuildInfo(root);
  };
  for (const name of ['.gitattributes', 'scripts/build-info.mjs'])
    cpSync(join(packageRoot(), name), join(checkout, name));
  writeFileSync(join(checkout, 'package.json'), '{"version":"1.2.3"}');
  sh(`git init -q; git add .; git -c user.name=t -c user.email=t@example.com commit -qm one
    git pack-refs --all; git archive --prefix=archive/ HEAD | tar x
    mkdir copy; cp -r scripts package.json copy`);
  const unknown = { version: '1.2.3', commit: '', builtAtMs: 0 };
  const known = { ...unknown, commit: sh('git rev-parse HEAD').slice(0, 7), builtAtMs: 1.7e12 };

  t.strictSame(readBuildInfo(checkout), unknown, 'before the build');
  t.strictSame(await build('.'), known, 'in a checkout with packed references');
  t.strictSame(await build('archive'), known, 'in a source archive');
  t.strictSame(await build('copy'), unknown, 'not that of an enclosing repository');
});
