import { closeSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { KINDS, type Lane } from './cost/kinds.js';
import { enableStatistics, HeldPrograms } from './cost/programs.js';
import type { MeshContext } from './ingress/mesh.js';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
} from './support/command-line.js';
import { readBuild } from './support/other-build.js';
import { schedulerNanosOf } from './support/proc.js';
import {
  describe,
  formatNumber,
  machineInfo,
  ownVersions,
  printTable,
  writeReport,
} from './support/report.js';
import { startIn } from './support/run.js';
import {
  type Figure,
  figureOf,
  findMedianInterval,
  formatPairedRatio,
  pairRatio,
} from './support/statistics.js';
import { compileLoad, requireRoot, requireTools } from './support/tools.js';

type Kind = keyof typeof KINDS;
const KIND_NAMES = Object.keys(KINDS) as Kind[];

const HELP = `shoal bench cost: the processor time of a packet and of a new flow, in each eBPF program and in the processes

Each kind of traffic gets a lab of two nodes. The kernel times the programs while a client sends short requests.
Needs root, ethtool and gcc. While it runs, the kernel times all eBPF programs of the machine, which slows them a little.

  --json FILE    write all results as JSON
  --kinds LIST   ${KIND_NAMES.join(',')} (default: all)
  --other DIR    a built checkout of another version, which is measured in turn; before 0.5 none has a policy
  --rounds N     rounds (default 60); results are medians
  --seconds N    duration of each measurement (default 0.1)
`;

/** The modes of `tcp-load`, with the number of units in one of its requests. */
const LOADS = {
  packet: { mode: 'keep', unitsPerRequest: 2 },
  flow: { mode: 'connect', unitsPerRequest: 1 },
} as const;
type Unit = keyof typeof LOADS;

const CLIENTS = 16;
const TCP_PORT = 7001;
const FIRST_PORT = 8001;
/** These rounds are not counted: V8 compiles the packet thread's code, and the maps fill. */
const WARM_ROUNDS = 10;
/** A program that runs for fewer units than this share handles only the nodes' own traffic. */
const SHARE_MIN = 0.05;

/** Nanoseconds for one unit on both nodes together, by the name of a program or a sum. */
type Costs = Record<string, number>;

async function measure(lane: Lane, programs: HeldPrograms, unit: Unit, seconds: number) {
  const { mode, unitsPerRequest } = LOADS[unit];
  const argv = [mode, lane.address, lane.port, seconds, CLIENTS].map(String);
  const [before, processesBefore] = [programs.read(), schedulerNanosOf(lane.pids)];
  const { done } = startIn(
    lane.client ?? '',
    (seconds + 30) * 1000,
    compileLoad('tcp-load'),
    ...argv,
  );
  const units = (JSON.parse(await done) as { count: number }).count * unitsPerRequest;
  const processes = (schedulerNanosOf(lane.pids) - processesBefore) / units;
  const costs: Costs = {};
  for (const [name, { runs, nanos }] of programs.read()) {
    const earlier = before.get(name) ?? { runs, nanos };
    if (runs - earlier.runs >= units * SHARE_MIN) costs[name] = (nanos - earlier.nanos) / units;
  }
  const all = Object.values(costs).reduce((sum, nanos) => sum + nanos, 0);
  return { ...costs, 'all programs': all, processes } as Costs;
}

interface Run {
  readonly context: MeshContext;
  readonly rounds: number;
  readonly seconds: number;
  readonly signal: AbortSignal;
}

/** Returns a row for each unit and part, with the figures of this build and then of the other. */
async function measureKind(kind: Kind, { context, rounds, seconds, signal }: Run) {
  const builds: { lane: Lane; programs?: HeldPrograms; samples: Record<Unit, Costs[]> }[] = [];
  const units = Object.keys(LOADS) as Unit[];
  try {
    for (const isOther of context.other ? [false, true] : [false]) {
      const lane = await KINDS[kind](context, FIRST_PORT + builds.length, isOther);
      builds.push({ lane, samples: { packet: [], flow: [] } });
    }
    for (const unit of units)
      for (let round = -WARM_ROUNDS; round < rounds && !signal.aborted; round++)
        for (const build of round % 2 === 0 ? builds : builds.toReversed()) {
          build.programs ??= new HeldPrograms(build.lane.pids);
          const costs = await measure(build.lane, build.programs, unit, seconds);
          if (round >= 0) build.samples[unit].push(costs);
        }
  } finally {
    for (const { lane, programs } of builds) {
      programs?.close();
      await lane.close();
    }
  }
  return units.flatMap((unit) => {
    const parts = new Set(builds.flatMap(({ samples }) => samples[unit].flatMap(Object.keys)));
    return [...parts].map((part) => {
      const [own, other] = builds.map(({ samples }) =>
        figureOf(samples[unit].map((costs) => costs[part] ?? Number.NaN)),
      );
      return { kind, unit, part, own, other, ratio: pairRatio(own, other) };
    });
  });
}

function formatCost(figure: Figure | undefined): string {
  if (figure === undefined) return '–';
  const interval = findMedianInterval(figure.samples.filter(Number.isFinite));
  return `${formatNumber(figure.median)}${interval ? ` (${interval.map(formatNumber).join('–')})` : ''}`;
}

async function main(): Promise<number> {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    kinds: { type: 'string', default: KIND_NAMES.join(',') },
    other: { type: 'string' },
    rounds: { type: 'string', default: '60' },
    seconds: { type: 'string', default: '0.1' },
  });
  const kinds = namesOf('kinds', values.kinds, KIND_NAMES);
  const [rounds, seconds] = [countOf('rounds', values.rounds), numberOf('seconds', values.seconds)];
  const other = values.other === undefined ? undefined : readBuild('other', values.other);
  requireRoot();
  requireTools(['ip', 'nsenter', 'sysctl', 'ethtool', 'cc']);
  const signal = interruption();
  const statistics = enableStatistics();
  const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-cost-'));
  const lifetimeMs = (600 + 8 * (WARM_ROUNDS + rounds) * seconds) * 1000;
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
      rows.push(...(await measureKind(kind, { context, rounds, seconds, signal })));
    }
  } finally {
    closeSync(statistics);
    rmSync(dir, { recursive: true, force: true });
  }
  const [machine, versions] = [machineInfo(), ownVersions()];
  console.log(describe(machine, versions));
  printTable([
    ['kind', 'for a', 'in', 'ns (95 % interval)', ...(other ? ['other', 'ratio'] : [])],
    ...rows.map(({ kind, unit, part, ratio, ...figures }) => [
      kind,
      unit,
      part,
      formatCost(figures.own),
      ...(other ? [formatCost(figures.other), ratio ? formatPairedRatio(ratio) : ''] : []),
    ]),
  ]);
  const report = { bench: 'cost', machine, versions, rounds, seconds, other: other?.dir, rows };
  writeReport(values, report, 'cost', []);
  return signal.aborted ? 130 : 0;
}

process.exitCode = await main();
