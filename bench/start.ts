import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../src/base/io/memory-settings.js';
import { packageRoot } from '../src/base/io/package-root.js';
import { Lab } from '../src/tools/lab/lab.js';
import { countOf, interruption, progress, readOptions } from './support/command-line.js';
import { type Build, mainOf, readBuild } from './support/other-build.js';
import { cpuMsOf, endedChildrenCpuMs, processesIn } from './support/proc.js';
import {
  describe,
  formatFigure,
  machineInfo,
  ownVersions,
  printTable,
  writeReport,
} from './support/report.js';
import { run } from './support/run.js';
import { figureOf, formatPairedRatio, pairRatio } from './support/statistics.js';
import { requireRoot } from './support/tools.js';

const HELP = `node dist/bench/start.js: the processor time that commands and nodes need to start

  --other DIR   a built checkout to compare with
  --rounds N    labs for each build, after one that fills its code caches (default 5)
  --json FILE   write the results as JSON
`;

const METRICS = {
  emptyMs: 'an empty Node program, ms',
  versionMs: 'shoal --version, ms',
  listMs: 'shoal service ls, ms',
  workerMs: "a worker's start and join, ms",
  managerMs: "a manager's start and init, ms",
  workerMib: "a worker's anonymous memory, MiB",
} as const;
type Round = Record<keyof typeof METRICS, number>;

/** The kernel counts time in ticks of 10 ms, so a command runs several times. */
const RUNS = 5;
/** A command writes its code cache in each of its first 16 runs. */
const FIRST_RUNS = 16;
/** A node has started its data process, and in its first run has written its code caches, after this time. */
const SETTLE_MS = 6000;

const signal = interruption();

function measureCommand(runs: number, ...args: string[]): number {
  const beforeMs = endedChildrenCpuMs();
  for (let i = 0; i < runs; i++) run(process.execPath, ...args);
  return (endedChildrenCpuMs() - beforeMs) / runs;
}

function readAnonymousMib(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? 0) / 1024;
}

async function measure(build: Build, runs: number): Promise<Round> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-start-'));
  const lab = new Lab({ dir: join(dir, 'lab') });
  const main = mainOf(build);
  const sum = (node: string, read: (pid: number) => number) =>
    processesIn([lab.node(node).netns]).reduce((total, pid) => total + read(pid), 0);
  try {
    await lab.up({ nodes: 2, command: [process.execPath, ...MEMORY_FLAGS, main], signal });
    await delay(SETTLE_MS, undefined, { signal });
    const empty = join(dir, 'empty.js');
    writeFileSync(empty, '');
    return {
      workerMs: sum('node2', cpuMsOf),
      managerMs: sum('node1', cpuMsOf),
      workerMib: sum('node2', readAnonymousMib),
      emptyMs: measureCommand(RUNS, empty),
      versionMs: measureCommand(runs, main, '--version'),
      listMs: measureCommand(runs, main, 'service', 'ls', '--socket', lab.node('node1').socket),
    };
  } finally {
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  }
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    other: { type: 'string' },
    rounds: { type: 'string', default: '5' },
    json: { type: 'string' },
  });
  const count = countOf('rounds', values.rounds);
  const others = values.other === undefined ? [] : [readBuild('other', values.other)];
  requireRoot();
  // With extra certificates, Node parses all root certificates at each start.
  delete process.env['NODE_EXTRA_CA_CERTS'];
  const builds = [{ dir: packageRoot() }, ...others].map((build) => ({
    ...build,
    rounds: [] as Round[],
  }));
  for (const build of builds) await measure(build, FIRST_RUNS);
  for (let round = 1; round <= count; round++) {
    progress(`round ${round}`);
    for (const build of builds) build.rounds.push(await measure(build, RUNS));
  }
  const rows = Object.entries(METRICS).map(([name, title]) => {
    const figures = builds.map(({ rounds }) =>
      figureOf(rounds.map((round) => round[name as keyof Round])),
    );
    const ratio = pairRatio(figures[0], figures[1]);
    return [title, ...figures.map(formatFigure), ratio ? formatPairedRatio(ratio) : ''];
  });
  const about = { machine: machineInfo(), versions: ownVersions() };
  console.log(describe(about.machine, about.versions));
  printTable([['', 'this build', ...(others.length > 0 ? ['other', 'ratio'] : [])], ...rows]);
  writeReport(values, { ...about, builds }, 'start', []);
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
