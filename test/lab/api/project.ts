import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BUILD_INFO } from '../../../src/base/io/build-info.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { must, run, type Teardown } from '../../e2e/support/process.ts';

export const CONSUMER_DIR = join(packageRoot(), 'test/lab/api/consumer');

/** Creates a user's project outside the checkout, and installs the npm package from the directory `packages`. */
export async function createProject(t: Teardown, packages: string, ...npmArgs: readonly string[]) {
  const [dir, tmp] = [scratch(t), scratch(t)];
  cpSync(CONSUMER_DIR, dir, { recursive: true });
  writeFileSync(join(dir, 'package.json'), '{"private": true}');
  const tarball = join(packages, `shoal-${BUILD_INFO.version}.tgz`);
  const options = {
    env: { NODE_OPTIONS: '', NODE_EXTRA_CA_CERTS: process.env['SHOAL_TEST_NPM_CA'] ?? '' },
    timeoutMs: 300_000,
  };
  await must(
    ['npm', 'install', '--prefix', dir, '--no-audit', '--ignore-scripts', tarball, ...npmArgs],
    options,
  );
  // An empty environment hides this test runner from the project's.
  const enter = [
    'env',
    '-i',
    '-C',
    dir,
    `PATH=${process.env['PATH']}`,
    `HOME=${dir}`,
    `TMPDIR=${tmp}`,
  ];
  return { dir, tmp, run: (...argv: readonly string[]) => run([...enter, ...argv], options) };
}

export const TYPE_CHECK = [
  join(packageRoot(), 'node_modules/.bin/tsc'),
  ...[
    '--noEmit',
    '--strict',
    '--skipDefaultLibCheck',
    '--target',
    'es2022',
    '--module',
    'nodenext',
    'types.mts',
  ],
];
