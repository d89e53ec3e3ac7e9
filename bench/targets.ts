import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../src/base/io/package-root.ts';
import { runForeground } from '../src/cli/foreground.ts';
import { formatTable } from '../src/cli/output.ts';
import { readOptions, refuse } from '../test/support/command-line.ts';
import { checkTarget, type Figure, type FigureName, TARGETS } from '../test/support/targets.ts';

const allNames = Object.keys(TARGETS) as FigureName[];
const { only } = readOptions(
  `Usage: shoal bench targets [--only TEXT]

Checks throughput floors and recovery times, by running the test files that record them one at a time.
Needs root, the test tools and an idle machine. Exits with 1 if a target is missed or was not measured.

  --only TEXT   only the targets whose name contains this text

Targets:
${allNames.map((name) => `  ${name}: ${checkTarget(name, []).limit}\n`).join('')}`,
  { only: { type: 'string', default: '' } },
);
const names = allNames.filter((name) => name.includes(only));
if (names.length === 0) refuse(`no target's name contains '${only}'; --help lists them`);

const files = new Set(
  names.flatMap((name) => TARGETS[name].tests.map((test) => `test/${test}.ts`)),
);
const directory = mkdtempSync(join(tmpdir(), 'shoal-targets-'));
try {
  const path = join(directory, 'figures.jsonl');
  writeFileSync(path, '');
  const code = await runForeground(
    process.execPath,
    ['scripts/test.mjs', '--jobs', '1', ...files],
    {
      cwd: packageRoot(),
      env: { ...process.env, SHOAL_TEST_FIGURES: path },
    },
  );
  const figures = readFileSync(path, 'utf8')
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Figure);
  const verdicts = names.map((name) => ({ name, ...checkTarget(name, figures) }));
  const rows = verdicts.map(({ name, limit, result, values }) => [
    name,
    limit,
    result,
    values.map((value) => Math.round(value * 10) / 10).join(' '),
  ]);
  console.log(formatTable(['TARGET', 'LIMIT', 'RESULT', 'MEASURED'], rows));
  process.exitCode = code === 0 && verdicts.every(({ result }) => result === 'ok') ? 0 : 1;
} finally {
  rmSync(directory, { recursive: true });
}
