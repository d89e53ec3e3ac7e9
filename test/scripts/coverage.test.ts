import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { FileCoverage, type Range } from '../../scripts/test-coverage.mjs';

const PROGRAM = `// A comment
function unused() {
  return 1;
}
if (process.argv[2] === 'a') process.title = 'a';
else process.title = 'b';
`;

t.test("V8's counts from several processes add up to line coverage", async (t) => {
  const cwd = t.testdir({ 'program.mjs': PROGRAM });
  const coverage = new FileCoverage(PROGRAM);
  const run = (branch: string) => {
    const counts = join(cwd, branch);
    execFileSync(process.execPath, ['program.mjs', branch], {
      cwd,
      env: { NODE_V8_COVERAGE: counts },
    });
    const { result } = JSON.parse(readFileSync(join(counts, ...readdirSync(counts)), 'utf8'));
    const { functions } = result.find(({ url }: { url: string }) => url.endsWith('program.mjs'));
    coverage.add(functions.flatMap(({ ranges }: { ranges: Range[] }) => ranges));
    return coverage.countLines().missed;
  };
  t.strictSame(coverage.countLines(), { total: 4, missed: [2, 3, 5, 6] });
  t.strictSame(run('b'), [2, 3, 5]);
  t.strictSame(run('a'), [2, 3]);
});
