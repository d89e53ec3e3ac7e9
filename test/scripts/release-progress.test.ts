import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { listParts, type Parts } from '../../scripts/release-parts.mjs';
import { reportProgress, runParts, selectParts } from '../../scripts/release-progress.mjs';
import { Deadline } from '../../scripts/test-deadline.mjs';
import { selectApps } from '../apps/catalog.ts';
import { until } from '../support/until.ts';
import { createRepository, lacksGit as skip } from './repository.ts';

const script = (text: string) => ({ args: ['-e', text] });
/** Fails while the file `broken` exists, which git ignores. */
const FLAKY = script(
  "assert.equal(process.env.CI, 'true'); process.exitCode = +fs.existsSync('broken')",
);
const PASS = script('');
/** Exits with 0 when it is cancelled. */
const ENDLESS =
  "process.on('SIGTERM', () => process.exit()); setTimeout(() => {}, 60_000); fs.writeFileSync('started', '');";
const tally = (item: object) =>
  `fs.appendFileSync(process.env.SHOAL_TEST_TALLY, '${JSON.stringify(item)}\\n');`;

function setUp(t: Test) {
  const repository = createRepository(t, {
    '.gitignore': '.shoal\nbroken\nstarted',
    'install.sh': '',
  });
  const path = (name: string) => join(repository.directory, name);
  const run = async (parts: Parts, options = {}) => {
    const ran: unknown[] = [];
    const log = (line: string) => ran.push(line.split(' ')[1]);
    return {
      ran,
      ...(await runParts(repository.directory, parts, { isForced: false, log, ...options })),
    };
  };
  /** Lets the deadline pass once a part has created the file `started`. */
  const runUntilStarted = async (parts: Parts) => {
    const deadline = new Deadline(10_000);
    const running = run(parts, { deadline });
    await until('the part has started', 60_000, () => existsSync(path('started')));
    rmSync(path('started'));
    deadline.reserve(10_000);
    return running;
  };
  const report = (parts: Parts) =>
    reportProgress(repository.directory, parts)
      .text.replace(/ \(\d+ min\)/g, '')
      .split('\n');
  return { ...repository, path, run, runUntilStarted, report };
}

t.test('a run resumes with the parts that have no valid pass', { skip }, async (t) => {
  const { run, report, first, commit, path, directory } = setUp(t);
  const parts = { a: FLAKY, b: PASS };
  writeFileSync(path('broken'), '');
  t.strictSame(await run(parts), { ran: ['a', 'b'], failed: ['a'], deferred: [] });
  t.strictSame(report({ ...parts, c: PASS }), [
    `todo a  failed on ${first}`,
    `done b  passed on ${first}`,
    'todo c  never run',
    '1 of 3 parts have a valid pass',
  ]);
  rmSync(path('broken'));
  t.strictSame(await run(parts), { ran: ['a'], failed: [], deferred: [] });
  t.strictSame(report(parts).slice(2), ['repeated: a: exit 1', '2 of 2 parts have a valid pass']);
  writeFileSync(path('broken'), '');
  await run({ a: FLAKY }, { isForced: true });
  t.equal(report(parts)[0], `todo a  failed on ${first}`, 'a later failure overrides a pass');

  const second = commit();
  t.strictSame(
    report(parts),
    [
      `todo a  failed on ${first}, changed since`,
      `todo b  passed on ${first}, changed since`,
      'repeated: a: exit 1',
      '0 of 2 parts have a valid pass',
    ],
    'the results of an earlier commit are still shown',
  );
  t.match(reportProgress(directory, parts).text, /^todo b .*, changed since \(1 min\)$/m);
  t.strictSame((await run({ b: PASS })).ran, ['b']);
  writeFileSync(path('install.sh'), 'new');
  t.equal(report(parts)[1], `todo b  passed on ${second}, changed since`);
  t.strictSame((await run({ b: PASS })).ran, ['b']);
});

t.test('a part that runs during an edit passes for neither version', { skip }, async (t) => {
  const { run, report, path } = setUp(t);
  const parts = { edits: script("fs.writeFileSync('install.sh', 'new')") };
  await run(parts);
  t.equal(report(parts).at(-1), '0 of 1 parts have a valid pass');
  writeFileSync(path('install.sh'), '');
  t.equal(report(parts).at(-1), '0 of 1 parts have a valid pass');
});

t.test('the deadline cancels a part, which then waits for a larger budget', { skip }, async (t) => {
  const { run, runUntilStarted, report, first } = setUp(t);
  const parts = { long: script(ENDLESS), short: PASS };
  t.strictSame(await runUntilStarted(parts), {
    ran: ['long'],
    failed: [],
    deferred: ['long', 'short'],
  });
  t.equal(report(parts)[0], `todo long   cancelled on ${first}`);
  const deadline = { hasRoomFor: (seconds: number) => seconds === 0 };
  t.strictSame(await run(parts, { deadline }), { ran: ['short'], failed: [], deferred: ['long'] });
});

t.test("a part's own failures and retries are reported", { skip }, async (t) => {
  const { run, runUntilStarted, report } = setUp(t);
  const failing = script(tally({ result: { name: 'x', failure: 'not ok 1' } }) + ENDLESS);
  t.strictSame(
    (await runUntilStarted({ failing })).failed,
    ['failing'],
    'although it was cancelled',
  );
  const parts = { retrying: script(tally({ retry: 'x: not ok 1' })) };
  await run(parts);
  t.strictSame(report(parts).slice(1), [
    'repeated: retrying: x: not ok 1',
    '1 of 1 parts have a valid pass',
  ]);
});

t.test('parts are selected by name or group', async (t) => {
  const parts = listParts();
  const names = Object.keys(parts);
  t.strictSame(selectParts(names, []), names);
  t.strictSame(selectParts(names, ['kernel-6.1']), ['kernel-6.1']);
  t.strictSame(selectParts(names, ['minimal', 'minimal-root']), ['minimal-root', 'minimal-user']);
  t.throws(() => selectParts(names, ['kern']), /unknown part 'kern': choose from ci, /);
  const programs = Object.values(parts)
    .flatMap(({ args }) => args)
    .filter((arg) => /^(scripts|test)\//.test(arg));
  t.strictSame(
    programs.filter((path) => !existsSync(path.replace(/\.js$/, '.ts'))),
    [],
  );
});

t.test('every application is in a release part', async (t) => {
  const parts = listParts();
  for (const { name, group } of selectApps())
    t.equal(parts[`apps-${group}`]?.args.at(-1), group, name);
});
