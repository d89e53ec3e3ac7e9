import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { ImportGraph } from '../../scripts/import-graph.mjs';
import { estimateSeconds } from '../../scripts/schedule.mjs';
import { findFiles, SHORT_LABS, testFilesOf, toJobs } from '../../scripts/suites.mjs';
import { RULES, TestIndex } from '../../scripts/test-affected.mjs';
import { selectChanged } from '../../scripts/test-changed.mjs';
import { isCovered, readCovers } from '../../scripts/test-covers.mjs';
import { listChanges } from '../../scripts/test-git.mjs';
import { createRepository, lacksGit } from './repository.ts';

const index = new TestIndex();
const tests = testFilesOf('test');
const select = (...paths: string[]) => selectChanged(paths, { index });

t.test('every kind of change is listed', { skip: lacksGit }, async (t) => {
  const files = { '.gitignore': 'ignored', edited: 'a', deleted: 'b', old: 'c', same: 'd' };
  const { directory, git, commit, first } = createRepository(t, files);
  const write = (name: string) => writeFileSync(join(directory, name), 'changed');
  const list = (ref: string) => listChanges(ref, directory).sort();
  write('upstream');
  const upstream = commit();
  git('checkout', first);
  write('committed');
  commit();
  t.strictSame(list('HEAD'), []);
  for (const name of ['edited', 'ignored', 'untracked é']) write(name);
  rmSync(join(directory, 'deleted'));
  git('mv', 'old', 'new');
  const uncommitted = ['deleted', 'edited', 'new', 'old', 'untracked é'];
  t.strictSame(list('HEAD'), uncommitted);
  t.strictSame(
    list(upstream),
    ['committed', ...uncommitted],
    'not what only the other branch changed',
  );
  t.strictSame(list(`${first}..HEAD`), ['committed']);
  for (const ref of ['nowhere', 'edited']) t.throws(() => list(ref), /cannot compare with/, ref);
});

t.test('the graph follows run-time references, also to a deleted file', async (t) => {
  const sources = {
    'src/index.ts': "export * from './gone.js'; import './main.js';",
    'src/main.ts': "await import ('./index.js');",
    'src/pool.ts': "new Worker(new URL('./gone.js', base));",
    'src/types.ts': "import type {\n  A,\n} from './gone.js';",
    'test/cli.ts': "spawn(join(root, 'dist/main.js'));",
  };
  t.strictSame(
    [...new ImportGraph(new Map(Object.entries(sources))).allDependents('src/gone.ts')].sort(),
    ['src/index.ts', 'src/main.ts', 'src/pool.ts', 'test/cli.ts'],
  );
});

t.test('each kind of file selects its tests, and no unrelated ones', async (t) => {
  const cases = {
    'src/control/raft/core/raft.ts': 'control/raft/core/raft sim/raft e2e/managers-quorum tidy',
    'src/dataplane/native/packets/new.cc': 'conformance/native e2e/lanes c-style',
    'src/dataplane/kernel/bpf/policy.h': 'dataplane/kernel/policy e2e/kernel-path',
    'src/runtime/host/native/new.h': 'conformance/host-runtime e2e/tasks',
    'src/features/backup/core/catalog.ts': 'e2e/backup',
    'src/features/routes/new.ts': 'e2e/routes',
    'src/features/floating/README.md': 'docs',
    'docs/tutorial.md': 'docs e2e/tutorial',
    'README.md': 'docs e2e/readme',
    'test/scenarios/raft/new.txt': 'control/raft/scenarios',
    'test/fixtures/docker-api/services.ndjson': 'api/replay-services',
    'test/chaos/hiccups.ts': 'e2e/chaos-hiccups',
    'scripts/tap-output.mjs': 'scripts/tap',
    'install.sh': 'scripts/install',
  };
  for (const [path, expected] of Object.entries(cases)) {
    const { files } = selectChanged([path], { index, budgetSeconds: Infinity });
    const candidates = [...expected.split(' '), 'model/cron', 'e2e/floating-routed'];
    t.equal(
      candidates.filter((name) => files.includes(`test/${name}.test.ts`)).join(' '),
      expected,
      path,
    );
  }
});

t.test('the labs that cover a change run whatever the budget, beside its unit tests', async (t) => {
  const changes = ['backup/core/catalog', 'routes/new', 'floating/new', 'volumes/new']
    .map((name) => `src/features/${name}.ts`)
    .concat('src/control/raft/core/quorum.ts');
  const labs = [...readCovers()]
    .filter(([, declared]) => changes.some((path) => isCovered(declared, path)))
    .map(([file]) => file)
    .filter((file) => tests.includes(file));
  t.ok(estimateSeconds(toJobs(labs)) > 100, 'the labs alone exceed the budget');
  const { files, omitted } = selectChanged(changes, { index, budgetSeconds: 100 });
  const wanted = [...labs, 'test/e2e/backup.test.ts', 'test/control/raft/core/quorum.test.ts'];
  t.strictSame(
    wanted.filter((file) => !files.includes(file)),
    [],
  );
  t.ok(omitted.length > 0, 'the budget still limits the other files');
});

t.test('whatever is left out is reported', async (t) => {
  const slow = 'test/e2e/chaos-life.test.ts';
  const everything = ['src/base/assert.ts', ...findFiles('test/e2e/support', '.ts')];
  const { files, omitted, notes } = select(...everything);
  const unlimited = selectChanged(everything, { index, budgetSeconds: Infinity });
  t.strictSame([...files, ...omitted].sort(), unlimited.files.sort());
  t.ok(estimateSeconds(toJobs(files)) < 600);
  t.match(notes[0], new RegExp(`^left out: .*--all.* and ${omitted.length - 10} more$`));
  t.strictSame(selectChanged([slow], { index, budgetSeconds: 0 }).files, [slow]);
  t.strictSame(select('unknown.xyz'), {
    files: [],
    omitted: [],
    notes: ['no known test for: unknown.xyz'],
  });
  t.strictSame(select('test/deleted.test.ts').files, []);
  t.match(select('src/gossip/new.ts').notes[0], /^left out: \d+ labs of other areas/);
  t.match(select('src/features/alerts/new.ts').notes[1], /test:release: .*alerts\.release\.ts$/);
  t.match(select('test/engines/guest.release.ts').notes[0], /^left out: parts of test:release/);
});

t.test('an input of all tests selects the short labs, and says what it leaves out', async (t) => {
  const { files, omitted, notes } = select('package-lock.json');
  t.strictSame(
    Object.values(SHORT_LABS).filter((file) => !files.includes(file)),
    [],
  );
  t.ok(files.length + omitted.length < 20);
  t.equal(notes.at(-1), 'left out: most tests, although all depend on package-lock.json');
});

t.test('the table is not stale', async (t) => {
  t.strictSame(
    RULES.filter(({ test }) => !tests.some((file) => test.test(file))),
    [],
  );
  const sources = findFiles('src', '').filter((file) => /\.(tsx?|cc?|h)$/.test(file));
  const rules = RULES.filter(({ changed }) => changed.source.includes('src'));
  t.strictSame(
    rules.filter(({ changed }) => !sources.some((file) => changed.test(file))),
    [],
  );
});

t.test('bad arguments are rejected with the usage', async (t) => {
  for (const line of [
    '--changed no-such-ref',
    '--changed a b',
    '--changed --quick',
    'docs',
    '--gate --all',
    '--force',
    '--all --status --grep x',
    '--all --minutes 1h',
  ]) {
    const args = ['scripts/test.mjs', '--list', ...line.split(' ')];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    t.equal(status, 2, line);
    t.match(stderr, /^.+\nusage: npm test/);
  }
});
