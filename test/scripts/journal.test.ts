import { execFileSync } from 'node:child_process';
import { appendFileSync, chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { readFingerprint } from '../../scripts/test-fingerprint.mjs';
import { Journal } from '../../scripts/test-journal.mjs';
import { readFileProgress, recordResult } from '../../scripts/test-progress.mjs';
import { createRepository, lacksGit as skip } from './repository.ts';

function createCheckout(t: Test) {
  const repository = createRepository(t, { '.gitignore': '.shoal\ndist', 'a b': '', other: '' });
  const path = (name: string) => join(repository.directory, name);
  const write = (name: string, text = 'new') => {
    mkdirSync(dirname(path(name)), { recursive: true });
    appendFileSync(path(name), text);
  };
  return { ...repository, path, write };
}

t.test(
  'each commit, uncommitted change and setting has its own fingerprint',
  { skip },
  async (t) => {
    const { directory, git, commit, path, write } = createCheckout(t);
    const read = (env = {}) => readFingerprint(directory, env);
    const seen = [read()];
    for (const [name, change] of Object.entries({
      'an empty commit': commit,
      'an edit': () => write('a b'),
      'a second edit of that file': () => write('a b'),
      'a new mode': () => chmodSync(path('a b'), 0o755),
      'an untracked file': () => write('new/deep/é'),
      'an edit of that file': () => write('new/deep/é'),
      'a rename': () => git('mv', 'other', 'renamed'),
      'a deletion': () => rmSync(path('a b')),
    })) {
      change();
      t.notOk(seen.includes(read()), name);
      seen.push(read());
    }
    t.not(read({ SHOAL_E2E_DRIVER: 'native' }), read());
    write('dist/main.js');
    git('add', '--all');
    t.equal(
      read({ CI: 'true', SHOAL_TEST_TALLY: 'file' }),
      seen.at(-1),
      'ignored files, staging and other variables do not count',
    );
  },
);

t.test('without git, a pass is valid only in the run that recorded it', async (t) => {
  const directory = t.testdir({});
  new Journal(directory).record('a', { outcome: 'passed', seconds: 1 });
  t.ok(new Journal(directory).readProgress('a').pass);
  const script = `import { Journal } from './scripts/test-journal.mjs';
console.log(new Journal(process.argv[1]).readProgress('a').state);`;
  const args = ['--input-type=module', '-e', script, directory];
  t.match(execFileSync(process.execPath, args, { encoding: 'utf8' }), /, changed since\n$/);
});

t.test('only a complete pass on the current tree is valid', { skip }, async (t) => {
  const { directory, path, write } = createCheckout(t);
  const [a, b, c] = ['a.test.ts', 'b.test.ts', 'c.test.ts'];
  const record = (name: string, more = {}, journal = new Journal(directory)) =>
    recordResult(journal, {
      name,
      passed: 2,
      failed: 0,
      skipped: [],
      wallSeconds: 1,
      cpuSeconds: 1,
      ...more,
    });
  const report = () =>
    readFileProgress(new Journal(directory), [a, b, c]).lines.map((line) =>
      line.replace(/ on \w+/, ''),
    );
  record(a, { failed: 1, failure: 'not ok 1' });
  record(b, { skipped: ['needs root'] });
  t.strictSame(report(), [
    `no valid pass: ${a}: failed`,
    `no valid pass: ${b}: skipped`,
    `no valid pass: ${c}: never run`,
    '0 of 3 files have a valid pass',
  ]);

  record(a, { failed: 1, failure: 'not ok 2' });
  write('.shoal/test-results.jsonl', '\n{"name":"cut sh');
  for (const name of [a, b, c]) record(name);
  record(b, { skipped: ['needs root'] });
  const retries = [`repeated: ${a}: not ok 1`, `repeated: ${a}: not ok 2`];
  t.strictSame(report(), [...retries, '3 of 3 files have a valid pass']);
  t.equal(readFileProgress(new Journal(directory), [a, b]).passed, 4);

  const running = new Journal(directory);
  write('other');
  record(c, {}, running);
  t.strictSame(report(), [
    ...[a, b, c].map((file) => `no valid pass: ${file}: passed, changed since`),
    '0 of 3 files have a valid pass',
  ]);
  writeFileSync(path('other'), '');
  t.equal(report().at(-1), '3 of 3 files have a valid pass', 'reverting an edit restores the pass');
});
