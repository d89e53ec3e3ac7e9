// Runs a user's test under each supported runner. e2e/package.test.ts covers node:test and the types.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { must } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createProject } from './project.ts';

const RUNNERS = {
  CommonJS: [
    [process.execPath, '--test', '--test-reporter=tap', 'commonjs.spec.cjs'],
    /^# pass 1$/m,
  ],
  tap: [
    [
      'node_modules/.bin/tap',
      '--timeout=240',
      '--allow-empty-coverage',
      '--allow-incomplete-coverage',
      'tap.spec.mjs',
    ],
    /^ +ok 1 - a partition/m,
  ],
  'Vitest with processes': [
    ['node_modules/.bin/vitest', 'run', '--pool=forks', 'vitest.spec'],
    /1 passed/,
  ],
  'Vitest with threads': [
    ['node_modules/.bin/vitest', 'run', '--pool=threads', 'vitest.spec'],
    /1 passed/,
  ],
} as const;

t.setTimeout(1_200_000);

t.test(
  'shoal/lab works in each runner',
  { skip: skipUnless('lab', 'g++', 'curl'), timeout: 1_200_000 },
  async (t) => {
    const out = scratch(t);
    const script = join(packageRoot(), 'scripts/package.mjs');
    await must([process.execPath, script, '--format', 'npm', '--out', out], {
      timeoutMs: 300_000,
      env: { NODE_OPTIONS: '' },
    });
    const project = await createProject(t, out, '--prefer-offline', 'tap@21.8.0', 'vitest@3.2.4');
    for (const [name, [argv, stdout]] of Object.entries(RUNNERS))
      t.match(await project.run(...argv), { code: 0, stdout }, name);
    t.strictSame(
      readdirSync(project.tmp).filter((name) => name.startsWith('shoal')),
      [],
    );
  },
);
