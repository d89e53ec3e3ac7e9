import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { packageRoot } from '../src/base/io/package-root.ts';
import { Lab } from '../src/lab/lab.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { MemoryGroup } from '../test/support/memory-group.ts';
import { cpuMsOf, endedChildrenCpuMs, processesIn } from '../test/support/proc.ts';
import { requireRoot } from '../test/support/require-tools.ts';
import { run } from '../test/support/run.ts';
import {
  type FirstCommand,
  findCommit,
  type Timing,
  timeInFreshClone,
} from './start/fresh-clone.ts';
import { cycleLab } from './start/lab-cycle.ts';
import { type Build, readBuild } from './support/other-build.ts';
import {
  describe,
  formatFigure,
  machineInfo,
  ownVersions,
  printTable,
  writeReport,
} from './support/report.ts';
import { figureOf, formatPairedRatio, pairRatio } from './support/statistics.ts';

const DEFAULT_PARTS = ['commands', 'nodes', 'lab', 'memory'];
const PARTS = [...DEFAULT_PARTS, 'first-run', 'install'];

const HELP = `shoal bench start: the processor time that commands, nodes and a lab need to start, and a worker's memory

  --parts LIST  of ${PARTS.join(', ')} (default: ${DEFAULT_PARTS.join(',')})
                first-run and install time 'npm run lab -- up' and install.sh in fresh clones, and need npm's registry
  --other DIR   a built checkout to compare with, in all parts but commands
  --rounds N    rounds that count, after those that fill the code caches (default 6)
  --limit MIB   limit of the worker's cgroup, which sizes its eBPF maps, or none (default 256)
  --json FILE   write the results as JSON
`;

/** The kernel counts time in ticks of 10 ms, so a command runs several times in a round. */
const RUNS = 8;
/** A command writes its code cache in each of its first 16 runs, and a node in its first two or three. */
const FIRST_RUNS = { command: 16, node: 3 };
/** A node has written its code caches after the first time, and has given back memory after the second. */
const SETTLE_MS = { caches: 8000, memory: 12_000 };

const signal = interruption();
const wait = (ms: number) => delay(ms, undefined, { signal });
const programOf = ({ dir }: Build) => join(dir, 'bin/shoal');
const own: Build = { dir: packageRoot() };
const cleanUps = new Set<() => Promise<void>>();

/** Returns a lab that is not started. */
function planLab() {
  const dir = makeTempDir('shoal-start-');
  const lab = new Lab({ dir: join(dir, 'lab') });
  const down = async () => {
    if (!cleanUps.delete(down)) return;
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  };
  cleanUps.add(down);
  return { dir, lab, down };
}

/** Starts a node as its service does, without the settings that a lab makes for it. */
const commandOf = (build: Build, prefix: readonly string[] = []) => [
  ...['env', '-u', 'SHOAL_LEAN', '-u', 'MALLOC_ARENA_MAX'],
  ...prefix,
  programOf(build),
];

/** Returns the median of a series, and its paired ratio to another one. */
function formatRow(title: string, samples: readonly number[], peer?: readonly number[]): string[] {
  const [figure, other] = [figureOf(samples), peer && figureOf(peer)];
  const ratio = pairRatio(figure, other);
  return [
    title,
    formatFigure(figure),
    ...(ratio ? [formatFigure(other), formatPairedRatio(ratio)] : []),
  ];
}

async function measureCommands(rounds: number) {
  const { dir, lab, down } = planLab();
  await lab.up({ nodes: 1, command: commandOf(own), signal });
  const empty = join(dir, 'empty.js');
  writeFileSync(empty, '');
  const list = ['service', 'ls', '--socket', lab.node('node1').socket];
  const lines = [
    ['node', empty],
    [programOf(own), '--version'],
    [programOf(own), ...list],
  ];
  const time = ([program = '', ...args]: readonly string[], runs: number) => {
    const beforeMs = endedChildrenCpuMs();
    for (let i = 0; i < runs; i++) run(program, ...args);
    return (endedChildrenCpuMs() - beforeMs) / runs;
  };
  for (const line of lines.slice(1)) time(line, FIRST_RUNS.command);
  const table = Array.from({ length: rounds }, () => lines.map((line) => time(line, RUNS)));
  await down();
  const [emptyMs = [], versionMs = [], listMs = []] = lines.map((_, i) =>
    table.map((round) => round[i] as number),
  );
  printTable([
    ['processor time, ms', 'command', 'empty Node program', 'ratio'],
    formatRow('shoal --version', versionMs, emptyMs),
    formatRow('shoal service ls', listMs, emptyMs),
  ]);
  return { emptyMs, versionMs, listMs };
}

/** Starts a manager and a worker. Their result comes later, so that the next lab can start while they are idle. */
async function startPair(build: Build, settleMs: number) {
  const { lab, down } = planLab();
  await lab.up({ nodes: 2, command: commandOf(build), signal });
  const sum = (node: string) =>
    processesIn([lab.node(node).netns]).reduce(
      (total, pid) => total + cpuMsOf(pid) + endedChildrenCpuMs(pid),
      0,
    );
  const result = wait(settleMs).then(async () => {
    const times = { workerMs: sum('node2'), managerMs: sum('node1') };
    await down();
    return times;
  });
  result.catch(() => {});
  return { result };
}

/** What a cache holds depends on the runs that wrote it, so all builds get the same ones. */
function deleteCodeCaches({ dir }: Build): void {
  for (const name of readdirSync(join(dir, 'dist')))
    if (name.endsWith('.cache')) rmSync(join(dir, 'dist', name), { force: true });
}

/** The builds take turns at going first. */
const orderOf = (builds: readonly Build[], round: number) =>
  round % 2 === 1 ? [...builds.entries()] : [...builds.entries()].reverse();

async function measureNodes(rounds: number, builds: readonly Build[]) {
  for (const build of builds) {
    for (let i = 0; i < FIRST_RUNS.node; i++)
      await (await startPair(build, SETTLE_MS.caches)).result;
  }
  const started = builds.map(() => [] as Awaited<ReturnType<typeof startPair>>[]);
  for (let round = 1; round <= rounds; round++) {
    progress(`round ${round}`);
    for (const [i, build] of orderOf(builds, round))
      started[i]?.push(await startPair(build, SETTLE_MS.memory));
  }
  const [ours = [], other] = await Promise.all(
    started.map((pairs) => Promise.all(pairs.map(({ result }) => result))),
  );
  const row = (title: string, name: 'workerMs' | 'managerMs') =>
    formatRow(
      title,
      ours.map((times) => times[name]),
      other?.map((times) => times[name]),
    );
  printTable([
    ['processor time, ms', 'this build', ...(other ? ['other', 'ratio'] : [])],
    row("a worker's start and join", 'workerMs'),
    row("a manager's start and init", 'managerMs'),
  ]);
  return { ours, other };
}

async function measureLab(rounds: number, builds: readonly Build[]) {
  for (const build of builds) {
    // With `up` and `down`, these complete the command's cache.
    const statusRuns = Math.ceil(FIRST_RUNS.command / FIRST_RUNS.node) - 2;
    const fillCaches = async (dir: string) => {
      const written = wait(SETTLE_MS.caches);
      for (let i = 0; i < statusRuns; i++) run(programOf(build), 'lab', 'status', '--dir', dir);
      await written;
    };
    for (let i = 0; i < FIRST_RUNS.node; i++) await cycleLab(programOf(build), fillCaches);
  }
  const series = builds.map(() => [] as number[]);
  for (let round = 1; round <= rounds; round++) {
    progress(`lab, round ${round}`);
    for (const [i, build] of orderOf(builds, round)) {
      signal.throwIfAborted();
      series[i]?.push(await cycleLab(programOf(build)));
    }
  }
  const [oursMs = [], otherMs] = series;
  printTable([
    ['processor time, ms', 'this build', ...(otherMs ? ['other', 'ratio'] : [])],
    formatRow('lab up and lab down, three nodes', oursMs, otherMs),
  ]);
  return { oursMs, otherMs };
}

/** Each worker has a copy of Node, which no code cache fits: the figure is that of a first start, the highest. */
async function readWorkers(count: number, limitMib: number | undefined, build: Build) {
  const { lab, down } = planLab();
  await lab.up({ nodes: 1, command: commandOf(build), signal });
  const groups: MemoryGroup[] = [];
  for (let at = 1; at <= count; at++) {
    const group = new MemoryGroup(planLab().dir, limitMib);
    groups.push(group);
    cleanUps.add(() => group.remove());
    await lab.up({ nodes: 1 + at, command: commandOf(build, group.prefix), signal });
  }
  await wait(SETTLE_MS.memory);
  const readings = groups.map((group) => group.read());
  await down();
  return readings;
}

async function measureMemory(
  rounds: number,
  limitMib: number | undefined,
  builds: readonly Build[],
) {
  const series: ReturnType<MemoryGroup['read']>[][] = [];
  for (const build of builds) series.push(await readWorkers(rounds, limitMib, build));
  const [readings = [], other] = series;
  const row = (title: string, name: keyof (typeof readings)[number]) =>
    formatRow(
      title,
      readings.map((reading) => reading[name]),
      other?.map((reading) => reading[name]),
    );
  printTable([
    [
      `an idle worker's cgroup (limit: ${limitMib ?? 'none'})`,
      'MiB',
      ...(other ? ['other', 'ratio'] : []),
    ],
    row('in use', 'usedMib'),
    row('  anonymous', 'anonymousMib'),
    row("  mapped pages of Node's binary", 'mappedMib'),
    row('  kernel, with the eBPF maps', 'kernelMib'),
    row('beside that, cached pages that are not mapped', 'unmappedMib'),
  ]);
  return readings;
}

async function measureClones(command: FirstCommand, rounds: number, builds: readonly Build[]) {
  const series = builds.map((build) => ({ commit: findCommit(build), timings: [] as Timing[] }));
  for (let round = 1; round <= rounds; round++) {
    for (const { commit, timings } of round % 2 === 1 ? series : series.toReversed()) {
      progress(`${command}, round ${round}: ${commit}`);
      timings.push(await timeInFreshClone(command, commit));
      signal.throwIfAborted();
    }
  }
  const [ours = [], other] = series.map(({ timings }) => timings);
  const samples = (name: keyof Timing) =>
    [ours.map((timing) => timing[name]), other?.map((timing) => timing[name]) ?? []] as const;
  const ratio = (name: keyof Timing) =>
    pairRatio(figureOf(samples(name)[0]), figureOf(samples(name)[1]));
  printTable([
    [command, 'this build', ...(other ? ['other', 'ratio'] : [])],
    formatRow('wall time, s', ...samples('wallSeconds')),
    formatRow('CPU time, s', ...samples('cpuSeconds')),
    formatRow('npm packages', ...samples('packages')),
  ]);
  return {
    ours,
    other,
    ratios: { wallSeconds: ratio('wallSeconds'), cpuSeconds: ratio('cpuSeconds') },
  };
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    parts: { type: 'string', default: DEFAULT_PARTS.join(',') },
    other: { type: 'string' },
    rounds: { type: 'string', default: '6' },
    limit: { type: 'string', default: '256' },
    json: { type: 'string' },
  });
  const parts = namesOf('parts', values.parts, PARTS);
  const rounds = countOf('rounds', values.rounds);
  const limitMib = values.limit === 'none' ? undefined : countOf('limit', values.limit);
  const others = values.other === undefined ? [] : [readBuild('other', values.other)];
  requireRoot();
  // With extra certificates, Node parses all root certificates at each start.
  delete process.env['NODE_EXTRA_CA_CERTS'];
  const about = { machine: machineInfo(), versions: ownVersions() };
  console.log(describe(about.machine, about.versions));
  if (parts.includes('nodes') || parts.includes('lab')) [own, ...others].forEach(deleteCodeCaches);
  const inClones = (command: FirstCommand) =>
    parts.includes(command) ? measureClones(command, rounds, [own, ...others]) : undefined;
  const results = {
    commands: parts.includes('commands') ? await measureCommands(rounds) : undefined,
    nodes: parts.includes('nodes') ? await measureNodes(rounds, [own, ...others]) : undefined,
    lab: parts.includes('lab') ? await measureLab(rounds, [own, ...others]) : undefined,
    memory: parts.includes('memory')
      ? await measureMemory(rounds, limitMib, [own, ...others])
      : undefined,
    firstRun: await inClones('first-run'),
    install: await inClones('install'),
  };
  writeReport(values, { ...about, ...results }, 'start', []);
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
for (const cleanUp of cleanUps) await cleanUp();
