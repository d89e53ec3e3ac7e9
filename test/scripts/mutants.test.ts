import { readFileSync, rmSync } from 'node:fs';
import t from 'tap';
import {
  applyMutant,
  describeMutant,
  drawSample,
  instrument,
} from '../../scripts/test-mutants/catalog.mjs';
import { inlineProbes } from '../../scripts/test-mutants/reach.mjs';
import { listReached } from '../../scripts/test-mutants/record-reach.mjs';
import { selectTests, tryMutant } from '../../scripts/test-mutants/trial.mjs';

const FILE = 'src/control/raft/core/quorum.ts';
const mutantsOf = async (code: string, file = FILE) =>
  (await instrument([{ file, area: 'raft', code }])).mutants;
const reach = (file: string, ids: string[], cpuSeconds = 1) => ({
  file,
  ids: new Set(ids),
  cpuSeconds,
  wallSeconds: cpuSeconds,
});

t.test('a mutant changes exactly one expression, and keeps the grouping', async (t) => {
  const mutants = await mutantsOf('// é…\nuse("𝒳", a && b && c);');
  t.strictSame(
    mutants.map((mutant) => applyMutant(mutant).replace('// é…\nuse("𝒳", ', '')),
    ['(true));', '(false));', '(a && b || c));', '(true) && c);', '(a || b) && c);'],
  );
  t.equal(describeMutant(mutants[4]!), `${FILE}:2:11  a && b  =>  a || b`);
});

t.test(
  'every kind of mutant is valid code, so a syntax error never counts as a kill',
  async (t) => {
    const code = `function f(a, list) {
    switch (a) { case 1: return { a }; default: a += -1; }
    for (let i = 0; i < list.length; i++) while (!a) a = list?.[i]?.b.c ?? [true];
    return list.filter((x) => ({ x })).some((x) => /^a+$/.test(x));
  }`;
    const mutants = await mutantsOf(code);
    t.equal(new Set(mutants.map(({ operator }) => operator)).size, 14);
    for (const mutant of mutants)
      t.doesNotThrow(() => new Function(applyMutant(mutant)), describeMutant(mutant));
    const chains = mutants.filter(({ operator }) => operator === 'OptionalChaining');
    t.strictSame(
      chains.map((mutant) => /a = (.*) \?\?/.exec(applyMutant(mutant))?.[1]),
      ['list?.[i].b.c', 'list[i]?.b.c'],
    );
  },
);

t.test('instrumented code keeps its result, and records only what it reaches', async (t) => {
  const code = 'function f(a) {\n  if (a > 0) return a + 1;\n  return a * 2;\n}';
  const { mutants, instrumented } = await instrument([{ file: FILE, area: 'raft', code }]);
  t.equal(new Function(`${inlineProbes(instrumented[0]!.code, 20)}; return f(3);`)(), 4);
  const reached = listReached();
  t.strictSame(
    mutants.filter(({ id }) => !reached.includes(id)).map(({ replacement }) => replacement),
    ['a / 2'],
  );
});

t.test('a sample depends only on its seed, and a larger one contains it', async (t) => {
  const mutants = await mutantsOf('use(a < b);\n'.repeat(25));
  const sample = drawSample(mutants, 10, 'one');
  t.equal(new Set(sample).size, 10);
  t.strictSame(drawSample(mutants.toReversed(), 20, 'one').slice(0, 10), sample);
  t.strictNotSame(drawSample(mutants, 10, 'two'), sample);
  t.equal(drawSample(mutants, 1000, 'one').length, 100);
});

t.test('only tests that reach a mutant are tried, cheap and nearby ones first', async (t) => {
  const mutants = await mutantsOf('const limit = 1 + 2;\nfunction f() {\n  use();\n}');
  const [constant, body] = mutants.map(({ id }) => id) as [string, string];
  const reaches = [
    reach('test/api/imports-only.test.ts', [constant], 0.1),
    reach('test/api/costly.test.ts', [constant, body], 3),
    reach('test/api/cheap.test.ts', [constant, body], 1),
    reach('test/control/raft/near.test.ts', [constant, body], 2),
    reach('test/api/unrelated.test.ts', []),
  ];
  const select = (index: number, among = reaches) =>
    selectTests(mutants[index]!, { mutants, reaches: among, onImport: new Set([constant]) }).map(
      ({ file }) => /([\w-]+)\.test/.exec(file)![1],
    );
  t.strictSame(select(1), ['near', 'cheap', 'costly']);
  t.strictSame(select(0), ['near', 'cheap', 'costly'], 'importing a constant is not using it');
  t.strictSame(select(0, reaches.slice(0, 1)), ['imports-only'], 'unless no test does more');
});

t.test('verdicts', async (t) => {
  const [pure, io] = ['test/control/raft/core/quorum.test.ts', 'test/scripts/linker.test.ts'];
  const broken = 'test/control/raft/core/log.test.ts';
  const control = { passesNow: async (file: string) => file !== broken };
  const tree = `js-verdicts-${process.pid}`;
  t.teardown(() => rmSync(`.tap/${tree}`, { recursive: true }));
  const [mutant] = await mutantsOf('use(a + b);');
  const readCopy = () => readFileSync(`.tap/${tree}/${FILE.replace(/ts$/, 'js')}`, 'utf8');
  for (const [files, outcomes, verdict] of [
    [[], [], { outcome: 'unreached' }],
    [[pure, io], ['passed', 'passed'], { outcome: 'survived' }],
    [[pure, io], ['failed'], { outcome: 'killed', by: pure }],
    [[pure], ['timeout'], { outcome: 'timeout', by: pure }],
    [[broken, pure], ['failed', 'passed'], { outcome: 'survived' }],
    [[io], ['failed', 'failed'], { outcome: 'killed', by: io }],
    [[io], ['failed', 'passed'], { outcome: 'survived' }],
    [[io, pure], ['timeout', 'passed', 'failed'], { outcome: 'killed', by: pure }],
  ] as const) {
    const remaining = [...outcomes];
    const run = async () => {
      t.match(readCopy(), /^use\(\(a - b\)\);/);
      return { outcome: remaining.shift()!, failure: '', cpuSeconds: 1, wallSeconds: 1 };
    };
    const tests = files.map((file) => reach(file, []));
    t.strictSame(await tryMutant(mutant!, tests, tree, control, run), verdict, outcomes.join());
    t.strictSame(remaining, []);
    t.match(readCopy(), /^use\(a \+ b\);/, 'the next mutant starts from the original');
  }
});
