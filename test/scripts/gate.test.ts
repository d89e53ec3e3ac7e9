import { spawnSync } from 'node:child_process';
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { CORE_LABS, hasSample, listSuite, testFilesOf } from '../../scripts/suites.mjs';
import { planGate } from '../../scripts/test-gate.mjs';
import { readTree } from '../../scripts/test-git.mjs';
import { readRequest } from '../../scripts/test-request.mjs';

t.test('npm test and the gate have each file once with all seeds', async (t) => {
  const complete = listSuite('usual').filter((file) => !hasSample(file));
  const { core, rotation } = planGate('a');
  t.strictSame([...complete, ...core, ...rotation].sort(), testFilesOf('test'));
  t.strictSame(
    CORE_LABS.filter((file) => ![...complete, ...core].includes(file)),
    [],
  );
});

t.test('the commit determines the rotation, which favours no file', async (t) => {
  t.strictSame(planGate('a'), planGate('a'));
  const rotations = [...'abcdefghijkl'].map((commit) => planGate(commit).rotation);
  const early = rotations.flatMap((files) => files.slice(0, files.length / 3));
  t.ok(new Set(early).size > 0.95 * rotations[0]!.length);
});

t.test('--gate starts with the core labs, and exempts only them from the deadline', async (t) => {
  const { core, rotation } = planGate(readTree()?.head ?? '');
  const { files, options } = readRequest(['--gate']);
  t.strictSame(files, [...core, ...rotation]);
  t.strictSame([options.mandatory, options.isRanked], [core, true]);
});

/** Runs `.ci/run` with programs that only print their arguments, and fail if those are `failing`. */
function runScript(t: Test, failing: string, elapsedSeconds = 0) {
  const names = ['npm', 'node', 'git', 'clang-format-14'];
  const stub = `#!/bin/sh\necho "\${0##*/} $*"; test "$*" != '${failing}'`;
  const script = readFileSync('.ci/run', 'utf8').replace(
    '\nset -',
    `\nSECONDS=${elapsedSeconds}$&`,
  );
  const bin = Object.fromEntries(names.map((name) => [name, stub]));
  const directory = t.testdir({ bin, '.ci': { run: script }, 'package-lock.json': '' });
  for (const name of names) chmodSync(join(directory, 'bin', name), 0o755);
  const { status, stdout } = spawnSync('bash', [join(directory, '.ci/run')], {
    env: { PATH: `${directory}/bin:${process.env['PATH']}` },
    encoding: 'utf8',
  });
  const lines = stdout.trimEnd().split('\n');
  return { status, tests: lines.filter((line) => /^(npm test|\d+ passed)/.test(line)) };
}

t.test('.ci/run runs npm test, and gives the gate the remaining time', async (t) => {
  const { status, tests } = runScript(t, '', 20 * 60);
  t.has(
    { status, first: tests[0], count: tests.length },
    { status: 0, first: 'npm test --silent', count: 2 },
  );
  const minutes = Number(/^npm test --silent -- --gate --minutes (\d+\.\d)$/.exec(tests[1]!)?.[1]);
  t.ok(minutes > 0 && minutes <= 18.5, `${minutes} minutes`);
  t.equal(runScript(t, '', 3600).tests[1], 'npm test --silent -- --gate --minutes 0.0');
});

t.test('.ci/run stops at a failure', async (t) => {
  for (const failing of ['run test:tools --silent', 'run check --silent'])
    t.strictSame(runScript(t, failing), { status: 1, tests: ['0 passed, 1 failed'] }, failing);
  t.strictSame(runScript(t, 'test --silent'), { status: 1, tests: ['npm test --silent'] });
  t.equal(runScript(t, 'test --silent -- --gate --minutes 0.0', 3600).status, 1);
});
