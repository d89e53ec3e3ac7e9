import t from 'tap';
import { checkCovers, isCovered, parseCovers, readCovers } from '../../scripts/test-covers.mjs';

const covers = readCovers();

t.test('each lab declares existing sources, and each source has a lab', async (t) => {
  t.strictSame(checkCovers(covers), []);
});

t.test('a missing, stale or too broad declaration is reported', async (t) => {
  const check = (...declared: string[]) =>
    checkCovers(new Map([...covers, ['new.test.ts', declared]]));
  t.strictSame(check('src/gossip', 'src/main.ts', 'docs/lab.md'), []);
  for (const declared of [[], ['examples']])
    t.strictSame(check(...declared), [
      'new.test.ts covers no source: start it with a line "// @covers src/DIRECTORY"',
    ]);
  t.strictSame(check('src/gone'), ['new.test.ts: src/gone does not exist']);
  t.strictSame(check('src/api/'), ['new.test.ts: remove the final slash of src/api/']);
  t.strictSame(check('src/features'), ['new.test.ts: replace src/features with its subdirectories']);
});

t.test('a feature without a lab is reported, despite a catch-all', async (t) => {
  const others = [...covers].filter(([, declared]) => !declared.includes('src/features/jobs'));
  const problems = checkCovers(new Map([...others, ['new.test.ts', ['src/features']]]));
  t.ok(problems.some((text) => text.startsWith('no lab covers src/features/jobs/')));
});

t.test('declarations cover whole path segments, and no README', async (t) => {
  const declared = parseCovers('// Text.\r\n// @covers src/a  src/b.ts\r\n// @covers docs/c.md\n');
  t.strictSame(declared, ['src/a', 'src/b.ts', 'docs/c.md']);
  const paths = ['src/a/x/y.h', 'src/ab/x.ts', 'src/a/README.md', 'src/b.ts', 'docs/c.md'];
  t.strictSame(
    paths.filter((path) => isCovered(declared, path)),
    ['src/a/x/y.h', 'src/b.ts', 'docs/c.md'],
  );
});
