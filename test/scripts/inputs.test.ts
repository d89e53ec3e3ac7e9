import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { root } from '../../scripts/setup.mjs';
import { Inputs, toSubject } from '../../scripts/test-inputs.mjs';
import { Journal } from '../../scripts/test-journal.mjs';
import { readFileProgress, recordResult } from '../../scripts/test-progress.mjs';

const FILES = {
  'src/a.ts': '',
  'scripts/setup.mjs': '',
  'test/docs.test.ts': '',
  'test/a/a.test.ts': "import '../support/outer.js'; read('test/fixtures/named');",
  'test/b/b.test.ts': "read('docs/tutorial.md');",
  'test/c/c.test.ts': '// @covers src/a.ts examples\n',
  'test/support/outer.ts': "import './inner.js';",
  'test/support/inner.ts': '',
};
const TESTS = Object.keys(FILES).filter((path) => path.endsWith('.test.ts'));

function createCheckout(t: Test) {
  const directory = t.testdir({});
  const write = (path: string, text = 'new') => {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    appendFileSync(join(directory, path), text);
  };
  for (const [path, text] of Object.entries(FILES)) write(path, text);
  return { directory, write };
}

t.test('a change invalidates the tests that can depend on it, and no others', async (t) => {
  const { directory, write } = createCheckout(t);
  const read = (env = {}) => {
    const inputs = new Inputs(directory, env);
    return TESTS.map((file) => inputs.fingerprint(toSubject(file)));
  };
  const listChanged = (before: string[], after: string[]) =>
    TESTS.filter((_, i) => before[i] !== after[i])
      .map((file) => /(\w+)\.test/.exec(file)?.[1])
      .join(' ');
  const cases = {
    'src/a.ts': 'docs a b c',
    'src/native/new.cc': 'docs a b c',
    'package-lock.json': 'docs a b c',
    'packaging/shoal.service': 'docs a b c',
    'scripts/setup.mjs': 'docs a b c',
    'scripts/test-loader/linker.mjs': 'docs a b c',
    'test/fixtures/nobody-names-this.json': 'docs a b c',
    'README.md': 'docs',
    'docs/guide.md': 'docs',
    'docs/picture.png': 'docs',
    'src/README.md': 'docs',
    'test/costs.tsv': 'docs',
    'scripts/schedule.mjs': 'docs',
    'test/a/other.test.ts': 'docs',
    'test/a/a.test.ts': 'docs a',
    'test/support/inner.ts': 'docs a',
    'test/fixtures/named/deep/file': 'docs a',
    'test/b/scenarios/one.txt': 'docs b',
    'test/b/spawned.ts': 'docs b',
    'docs/tutorial.md': 'docs b',
    'run.log': '',
    'dist/main.js': '',
  };
  for (const [path, expected] of Object.entries(cases)) {
    const before = read();
    write(path);
    t.equal(listChanged(before, read()), expected, path);
  }
  const before = read();
  t.equal(listChanged(before, read({ SHOAL_E2E_DRIVER: 'native' })), 'docs a b c');
  t.equal(listChanged(before, read({ CI: 'true', SHOAL_TEST_TALLY: 'file' })), '');
  write('examples/shop/compose.yml');
  t.match(listChanged(before, read()), /\bc$/);
  const last = read();
  rmSync(join(directory, 'src/a.ts'));
  t.equal(listChanged(last, read()), 'docs a b c', 'a deletion');
});

t.test('only a complete pass with the current inputs is valid', async (t) => {
  const { directory, write } = createCheckout(t);
  const [a, b, c] = TESTS.slice(1) as [string, string, string];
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
      line.replace(/ on (an unknown commit|\w+(-dirty)?)/, ''),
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
  write(c);
  record(c, {}, running);
  t.strictSame(report(), [
    `no valid pass: ${c}: passed, changed since`,
    ...retries,
    '2 of 3 files have a valid pass',
  ]);
  writeFileSync(join(directory, c), FILES['test/c/c.test.ts']);
  t.equal(report().at(-1), '3 of 3 files have a valid pass', 'reverting an edit restores the pass');
});

t.test('in this checkout, a lab depends on its helpers but on no documentation', async (t) => {
  const inputs = new Inputs(root);
  const files = inputs.list(toSubject('test/e2e/handover.test.ts'));
  for (const file of ['src/main.ts', 'test/chaos/chaos.ts', 'test/support/until.ts'])
    t.ok(files.includes(file), file);
  t.strictSame(
    files.filter((file) => /\.md$|\.test\.ts$/.test(file)),
    ['test/e2e/handover.test.ts'],
  );
});
