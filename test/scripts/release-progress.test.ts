import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { listParts } from '../../scripts/release-parts.mjs';
import { reportProgress, runParts, selectParts } from '../../scripts/release-progress.mjs';
import { selectApps } from '../apps/catalog.js';
import { createRepository, lacksGit as skip } from './repository.js';

const PASS = ['-e', "assert.equal(process.env.CI, 'true')"];
const FAIL = ['-e', 'process.exit(1)'];

function setUp(t: Test) {
  const repository = createRepository(t, { '.gitignore': '.shoal\n' });
  const run = async (parts: Record<string, string[]>, isForced = false) => {
    const ran: unknown[] = [];
    const log = (line: string) => ran.push(line.split(' ')[1]);
    return { ran, failed: await runParts(repository.directory, parts, { isForced, log }) };
  };
  return {
    ...repository,
    run,
    report: (...names: string[]) => reportProgress(repository.directory, names),
  };
}

t.test('a run resumes with the parts that have not passed on this commit', { skip }, async (t) => {
  const { run, report, first, commit } = setUp(t);
  t.strictSame(await run({ a: FAIL, b: PASS }), { ran: ['a', 'b'], failed: ['a'] });
  t.strictSame(
    report('a', 'b', 'c')
      .text.replace(/ in \d+ min/g, '')
      .split('\n'),
    [
      `todo a  failed on ${first}`,
      `done b  passed on ${first}`,
      'todo c  never run',
      `1 of 3 parts have passed on ${first}`,
    ],
  );
  t.strictSame(await run({ a: PASS, b: PASS }), { ran: ['a'], failed: [] });
  t.equal(report('a', 'b').isComplete, true);
  await run({ a: FAIL }, true);
  t.equal(report('a', 'b').isComplete, false, 'a later failure overrides a pass');
  commit();
  t.match(report('b').text, new RegExp(`^todo b  passed on ${first} `));
  t.strictSame((await run({ b: PASS })).ran, ['b']);
});

t.test('a dirty tree does not count as its commit', { skip }, async (t) => {
  const { run, report, directory } = setUp(t);
  const untracked = join(directory, 'new');
  await run({ clean: PASS });
  writeFileSync(untracked, '');
  await run({ dirty: PASS });
  for (const name of ['clean', 'dirty']) t.equal(report(name).isComplete, false, name);
  rmSync(untracked);
  await run({ edited: ['-e', "fs.writeFileSync('new', '')"] });
  rmSync(untracked);
  for (const name of ['clean', 'dirty', 'edited'])
    t.equal(report(name).isComplete, name === 'clean', name);
});

t.test('parts are selected by name or group', async (t) => {
  const parts = listParts();
  const names = Object.keys(parts);
  t.strictSame(selectParts(names, []), names);
  t.strictSame(selectParts(names, ['kernel-6.1']), ['kernel-6.1']);
  t.strictSame(selectParts(names, ['node', 'node-22']), ['node-22', 'node-24']);
  t.throws(() => selectParts(names, ['kern']), /unknown part 'kern': choose from ci, /);
  const programs = Object.values(parts)
    .flat()
    .filter((arg) => /^(scripts|test)\//.test(arg));
  t.strictSame(
    programs.filter((path) => !existsSync(path.replace(/\.js$/, '.ts'))),
    [],
  );
});

t.test('every application is in a release part', async (t) => {
  const parts = listParts();
  for (const { name, group } of selectApps()) t.equal(parts[`apps-${group}`]?.at(-1), group, name);
});
