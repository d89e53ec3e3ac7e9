import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { attempt } from '../src/base/attempt.ts';
import { builtProgram, packageRoot } from '../src/base/io/package-root.ts';
import { readTextIfAny } from '../src/base/io/read-or-empty.ts';
import {
  countOf,
  interruption,
  namesOf,
  progress,
  readOptions,
  refuse,
} from '../test/support/command-line.ts';
import { requireRoot } from '../test/support/require-tools.ts';
import { run } from '../test/support/run.ts';
import { commandOf, PARTS, type PartName } from './headline/parts.ts';
import { type Reports, summarize, updatePage } from './headline/render.ts';
import { readBuild } from './support/other-build.ts';
import { printTable } from './support/report.ts';

const PART_NAMES = Object.keys(PARTS) as PartName[];
const PAGE = join(packageRoot(), 'docs/benchmarks.md');

const HELP = `shoal bench headline: regenerate the headline tables of docs/benchmarks.md and the README's plot

Needs root and an idle machine. It takes about 40 minutes on two cores, and longer with --other.

  --other DIR    also measure a built checkout of another version; its ratios are printed, not written to the docs
  --parts LIST   run only these parts, and use the stored results of the others:
                 ${PART_NAMES.join(',')}
  --render       run nothing, and use the stored results
  --rounds N     rounds of every part (default: 15, or 6 without a peer); fewer than 6 give no confidence interval
  --dir DIR      where each part's JSON report is stored (default .shoal/headline)

A table is rewritten only if all its rows were measured. Exit code 1: a selected part has no complete result.
`;

/** Keeps the report only if the benchmark succeeds: an interrupted one writes a report too. */
async function runPart([bench, ...args]: readonly string[], file: string, signal: AbortSignal) {
  const partial = `${file}.partial`;
  const argv = [builtProgram(`bench/${bench}.js`), ...args, '--json', partial];
  // Detached, so that Ctrl-C reaches it only once. A second signal would abort its cleanup.
  const child = spawn(process.execPath, argv, { stdio: ['ignore', 2, 2], detached: true });
  const stop = () => child.kill('SIGTERM');
  signal.addEventListener('abort', stop);
  const [code] = await once(child, 'exit');
  signal.removeEventListener('abort', stop);
  if (code === 0) renameSync(partial, file);
  else rmSync(partial, { force: true });
}

function readReports(fileOf: (part: PartName) => string): Reports {
  const reports: Reports = {};
  for (const part of PART_NAMES) {
    const text = readTextIfAny(fileOf(part));
    if (text === undefined) continue;
    const report = attempt(() => JSON.parse(text));
    if (typeof report?.machine?.processor !== 'string')
      throw new Error(`${fileOf(part)} is not a benchmark report: run again with --parts ${part}`);
    reports[part] = report;
  }
  return reports;
}

async function main(): Promise<number> {
  const values = readOptions(HELP, {
    other: { type: 'string' },
    parts: { type: 'string', default: PART_NAMES.join(',') },
    render: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    dir: { type: 'string', default: join(packageRoot(), '.shoal/headline') },
  });
  const parts = namesOf('parts', values.parts, PART_NAMES);
  const other = values.other === undefined ? undefined : readBuild('other', values.other).dir;
  const rounds = values.rounds === undefined ? undefined : countOf('rounds', values.rounds);
  const fileOf = (part: PartName) => resolve(values.dir, `${part}.json`);
  if (!values.render) {
    requireRoot();
    const signal = interruption();
    mkdirSync(values.dir, { recursive: true });
    // An earlier run's result must not stand in for a part that fails.
    for (const part of parts) rmSync(fileOf(part), { force: true });
    for (const part of parts) {
      const command = commandOf(part, other, rounds);
      progress(`${part}: npm run bench -- ${command.join(' ')}`);
      await runPart(command, fileOf(part), signal);
      if (signal.aborted) return 130;
    }
  }
  const reports = readReports(fileOf);
  for (const table of summarize(reports)) printTable([...table, []]);
  const { page, missing } = updatePage(readFileSync(PAGE, 'utf8'), reports);
  writeFileSync(PAGE, page);
  run(process.execPath, join(packageRoot(), 'scripts/plot.mjs'));
  if (missing.length > 0)
    progress(
      `tables with missing results were left unchanged: run again with --parts ${missing.join(',')}`,
    );
  return missing.some((part) => parts.includes(part)) ? 1 : 0;
}

process.exitCode = await main().catch(({ message }: Error) => refuse(message));
