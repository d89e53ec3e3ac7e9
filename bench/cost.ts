import { closeSync, readFileSync, rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { tryRun } from '../test/support/run.ts';
import { PausedClient, UNITS, type Unit } from './cost/client.ts';
import { KINDS, type Lane } from './cost/kinds.ts';
import { type Costs, enableStatistics, HeldPrograms } from './cost/programs.ts';
import { captureArrivals, timeArrivals } from './cost/test-runs.ts';
import { findBusyThreads, listThreads, readThreads, sumThreads } from './cost/threads.ts';
import type { MeshContext } from './ingress/mesh.ts';
import { readBuild } from './support/other-build.ts';
import { describe, machineInfo, ownVersions, printTable, writeReport } from './support/report.ts';
import { figureOf, formatPairedRatio, pairRatio, quantileOf } from './support/statistics.ts';

type Kind = keyof typeof KINDS;
const KIND_NAMES = Object.keys(KINDS) as Kind[];

const HELP = `shoal bench cost: the processor time of a packet and of a new flow, in each eBPF program and in the packet threads

Each kind of traffic gets a lab of two nodes, in which a client sends short requests. Needs root, ethtool and gcc.
While it runs, the kernel times all eBPF programs of the machine, which slows them a little.

  --json FILE    write all results as JSON
  --kinds LIST   ${KIND_NAMES.join(',')} (default: all)
  --other DIR    a built checkout of another version, which is measured in turn; before 0.5 none has a policy
  --rounds N     rounds (default 100)
  --seconds N    duration of each measurement (default 0.01)
`;

const TCP_PORT = 7001;
const FIRST_PORT = 8001;
/** In this time V8 compiles the packet thread's code, and the maps fill. */
const WARM_MS = 400;
/** A test run takes microseconds, so it gets more rounds. */
const TEST_ROUNDS_PER_ROUND = 3;
/** A program that runs for fewer units than this share handles only the nodes' own traffic. */
const SHARE_MIN = 0.05;
/** Other work on the machine, or on its host, only ever adds time. So the fastest rounds are those that repeat. */
const QUANTILE = 0.05;

interface Run {
  readonly context: MeshContext;
  readonly rounds: number;
  readonly seconds: number;
  /** The client, the server and the nodes share this processor, so no figure has a transfer between caches. */
  readonly cpu: string;
  readonly signal: AbortSignal;
}

interface Build {
  readonly lane: Lane;
  readonly programs: HeldPrograms;
}

interface Loaded extends Build {
  readonly client: PausedClient;
  /** The threads of the nodes that work for the load. */
  readonly threads: readonly string[];
}

const withSum = (costs: Costs): Costs => ({
  ...costs,
  'all programs': Object.values(costs).reduce((sum, nanos) => sum + nanos, 0),
});

async function warmUp({ lane }: Build, client: PausedClient): Promise<string[]> {
  await client.during(() => delay(WARM_MS));
  const threads = listThreads(lane.pids);
  const before = readThreads(threads);
  await client.during(() => delay(WARM_MS));
  return findBusyThreads(before, readThreads(threads), WARM_MS);
}

async function measureRound({ programs, client, threads }: Loaded, seconds: number) {
  const read = () => [client.countUnits(), programs.read(), readThreads(threads)] as const;
  const [unitsBefore, programsBefore, threadsBefore] = read();
  await client.during(() => delay(seconds * 1000));
  const [unitsAfter, programsAfter, threadsAfter] = read();
  const units = unitsAfter - unitsBefore;
  // The client has not got a processor.
  if (units === 0) return {};
  const costs: Costs = {};
  for (const [name, { runs, nanos }] of programsAfter) {
    const earlier = programsBefore.get(name) ?? { runs, nanos };
    if (runs - earlier.runs >= units * SHARE_MIN) costs[name] = (nanos - earlier.nanos) / units;
  }
  return { ...withSum(costs), ...sumThreads(threadsBefore, threadsAfter, units) };
}

/** Returns the rounds of each build by the kernel's statistics. */
async function measureStatistics(builds: readonly Loaded[], { rounds, seconds, signal }: Run) {
  const samples = new Map(builds.map((build) => [build, [] as Costs[]]));
  const statistics = enableStatistics();
  try {
    for (let round = 0; round < rounds && !signal.aborted; round++)
      for (const build of round % 2 === 0 ? builds : builds.toReversed())
        samples.get(build)?.push(await measureRound(build, seconds));
  } finally {
    closeSync(statistics);
  }
  return [...samples.values()];
}

async function measureTestRuns(builds: readonly Loaded[], { rounds }: Run) {
  const arrivals = [];
  for (const { lane, client } of builds)
    arrivals.push(await client.during(() => captureArrivals(lane.hosts)));
  const nameOf = (id: number) =>
    builds.map(({ programs }) => programs.findName(id)).find(Boolean) ?? `program ${id}`;
  const samples = await timeArrivals(arrivals, rounds * TEST_ROUNDS_PER_ROUND, nameOf);
  return samples.map((costs) => costs.map(withSum));
}

/** Returns a row for each program or kind of thread that works in most rounds. */
function toRows(head: { kind: Kind; unit: Unit; method: string }, builds: readonly Costs[][]) {
  return [...new Set(builds.flat().flatMap(Object.keys))].flatMap((part) => {
    const samples = builds.map((rounds) => rounds.map((costs) => costs[part] ?? Number.NaN));
    const [nanos, otherNanos] = samples.map((all) => {
      const sorted = all.filter(Number.isFinite).sort((a, b) => a - b);
      return sorted.length > all.length / 2 ? quantileOf(sorted, QUANTILE) : undefined;
    });
    const [own, other] = samples.map(figureOf);
    if (nanos === undefined && otherNanos === undefined) return [];
    return { ...head, part, nanos, otherNanos, ratio: pairRatio(own, other), own, other };
  });
}

async function measureUnit(kind: Kind, unit: Unit, builds: readonly Build[], run: Run) {
  const clients: PausedClient[] = [];
  try {
    const loaded: Loaded[] = [];
    for (const build of builds) {
      const client = new PausedClient(build.lane, unit, run.cpu, run.context.lifetimeMs);
      clients.push(client);
      loaded.push({ ...build, client, threads: await warmUp(build, client) });
    }
    const rows = toRows({ kind, unit, method: 'statistics' }, await measureStatistics(loaded, run));
    if (unit === 'packet')
      rows.push(...toRows({ kind, unit, method: 'test run' }, await measureTestRuns(loaded, run)));
    return rows;
  } finally {
    for (const client of clients) client.close();
  }
}

async function measureKind(kind: Kind, run: Run) {
  const builds: Build[] = [];
  const rows: ReturnType<typeof toRows> = [];
  try {
    for (const isOther of run.context.other ? [false, true] : [false]) {
      const lane = await KINDS[kind](run.context, FIRST_PORT + builds.length, isOther);
      builds.push({ lane, programs: new HeldPrograms(lane.pids) });
      for (const pid of [...lane.pids, ...lane.serverPids])
        tryRun('taskset', '--all-tasks', '--cpu-list', '--pid', run.cpu, String(pid));
    }
    for (const unit of UNITS)
      if (!run.signal.aborted) rows.push(...(await measureUnit(kind, unit, builds, run)));
  } finally {
    for (const { programs } of builds) programs.close();
    await Promise.all(builds.map(({ lane }) => lane.close()));
  }
  return rows;
}

const formatNanos = (nanos: number | undefined) => nanos?.toFixed(0) ?? '–';

/** Returns the number of the last processor that this process may use. */
const findLastCpu = () =>
  /^Cpus_allowed_list:.*\b(\d+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '0';

async function main(): Promise<number> {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    kinds: { type: 'string', default: KIND_NAMES.join(',') },
    other: { type: 'string' },
    rounds: { type: 'string', default: '100' },
    seconds: { type: 'string', default: '0.01' },
  });
  const kinds = namesOf('kinds', values.kinds, KIND_NAMES);
  const [rounds, seconds] = [countOf('rounds', values.rounds), numberOf('seconds', values.seconds)];
  const other = values.other === undefined ? undefined : readBuild('other', values.other);
  requireRoot();
  requireTools(['ip', 'nsenter', 'sysctl', 'ethtool', 'cc', 'taskset', 'tc']);
  const signal = interruption();
  const dir = makeTempDir('shoal-bench-cost-');
  const lifetimeMs = (600 + 8 * rounds * (seconds + 0.1)) * 1000;
  const context = {
    dir,
    tcpPort: TCP_PORT,
    lifetimeMs,
    wire: 'wire',
    balance: 'rr',
    other,
  } as const;
  const rows: Awaited<ReturnType<typeof measureKind>> = [];
  try {
    for (const kind of kinds) {
      if (signal.aborted) break;
      progress(kind);
      rows.push(
        ...(await measureKind(kind, { context, rounds, seconds, cpu: findLastCpu(), signal })),
      );
    }
  } catch (error) {
    // The signal has ended the clients too.
    if (!signal.aborted) throw error;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  const [machine, versions] = [machineInfo(), ownVersions()];
  console.log(describe(machine, versions));
  printTable([
    ['kind', 'for a', 'by', 'in', 'ns', ...(other ? ['other', 'ratio (95 % interval)'] : [])],
    ...rows.map(({ kind, unit, method, part, nanos, otherNanos, ratio }) => [
      kind,
      unit,
      method,
      part,
      formatNanos(nanos),
      ...(other ? [formatNanos(otherNanos), ratio ? formatPairedRatio(ratio) : ''] : []),
    ]),
  ]);
  const report = { bench: 'cost', machine, versions, rounds, seconds, other: other?.dir, rows };
  writeReport(values, report, 'cost', []);
  return signal.aborted ? 130 : 0;
}

process.exitCode = await main();
