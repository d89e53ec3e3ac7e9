import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../src/base/io/memory-settings.ts';
import { Lab } from '../src/lab/lab.ts';
import { makeTempDir, ownProcesses } from '../test/support/cleanup/index.ts';
import { countOf, interruption, readOptions } from '../test/support/command-line.ts';
import { compileLoad } from '../test/support/compile.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { startIn } from '../test/support/run.ts';
import { until } from '../test/support/until.ts';
import { type ShoalPath, shoalPath } from './overlay/shoal-path.ts';
import { type Build, mainOf, OTHER, readBuild } from './support/other-build.ts';
import {
  describe,
  machineInfo,
  measureRounds,
  ownVersions,
  printFigures,
  printRatios,
  writeReport,
} from './support/report.ts';
import { pairRatio } from './support/statistics.ts';

const HELP = `shoal bench gap: the longest traffic gap when the data process is replaced or killed on a saturated host

A UDP echo crosses an encrypted network every 2 ms, beside a bulk TCP transfer and busy loops.
Needs root, iperf3 and gcc.

  --rounds N    default 6, the minimum for a confidence interval
  --hogs N      busy loops per core (default 4)
  --other DIR   also measure a built checkout of another version
  --json FILE   write the results as JSON
`;

const UNITS = { replace: 'ms', kill: 'ms' };
const PORT = '5301';
/** Bounds every wait and every load process. */
const TIMEOUT_SECONDS = 120;
const WAIT = { timeoutMs: TIMEOUT_SECONDS * 1000, pollMs: 200 };
const SETTLE_MS = 300;

interface Subject {
  readonly name: string;
  readonly title: string;
  readonly path: ShoalPath;
  /** Restarts the client's agent so that it replaces its data process. */
  replace(): Promise<void>;
}

async function openSubject(dir: string, build: Build | undefined): Promise<Subject> {
  const name = build ? `${OTHER}shoal` : 'shoal';
  const prefix = `sb${process.pid}-${build ? 1 : 0}`;
  let starts = 0;
  // A changed setting causes the same handover as an upgrade.
  const nextFlags = () => [`--ingress-threads=${1 + (starts++ % 2)}`];
  const path = await shoalPath(prefix, 'kernel-path-sealed', {
    dir,
    build,
    agentFlags: nextFlags(),
  });
  const lab = new Lab({ dir: join(dir, prefix), prefix });
  const command = build && [process.execPath, ...MEMORY_FLAGS, mainOf(build)];
  const replace = () =>
    lab.replaceAgent('node1', { driver: 'kernel', command, extraFlags: nextFlags() });
  return { name, title: name, path, replace };
}

function untilDataProcess({ manager }: ShoalPath, previousPid?: number): Promise<number> {
  return until('a new data process is serving', WAIT, async () => {
    const status = await manager.call('GET', '/shoal/v1/status').catch(() => undefined);
    // The list is missing until the agent has rejoined its swarm.
    const { proxies } = (status ?? {}) as { proxies?: { pid: number; retired: boolean }[] };
    return proxies?.find(({ pid, retired }) => !retired && pid !== previousPid)?.pid;
  });
}

async function measureGapMs(path: ShoalPath, disrupt: (pid: number) => unknown): Promise<number> {
  const pid = await untilDataProcess(path);
  const argv = [compileLoad('gap-probe'), path.serverAddress, PORT];
  const { child, done } = startIn(path.client, WAIT.timeoutMs, 'setsid', ...argv);
  try {
    await Promise.race([child.stderr && once(child.stderr, 'data'), done]);
    await disrupt(pid);
    await untilDataProcess(path, pid);
    await delay(SETTLE_MS);
  } finally {
    child.kill('SIGTERM');
  }
  return Number(await done);
}

async function measureRound({ path, replace }: Subject, hogs: number) {
  const seconds = String(TIMEOUT_SECONDS);
  const loads: { child: ChildProcess; exited: Promise<unknown> }[] = [];
  const start = (netns: string, ...argv: string[]) => {
    const args = [`--net=/run/netns/${netns}`, 'timeout', seconds, ...argv];
    // A session gives each process its own scheduling group, as a container has.
    const child = spawn('nsenter', args, { detached: true, stdio: 'ignore' });
    loads.push({ child, exited: once(child, 'exit') });
  };
  try {
    start(path.server, compileLoad('udp-load'), 'echo', PORT, seconds);
    start(path.server, 'iperf3', '-s', '-p', PORT);
    await delay(SETTLE_MS);
    start(
      path.client,
      'iperf3',
      '-c',
      path.serverAddress,
      '-p',
      PORT,
      '-t',
      seconds,
      '-C',
      'cubic',
    );
    for (let i = 0; i < hogs * availableParallelism(); i++)
      start(path.client, 'sh', '-c', 'while :; do :; done');
    await delay(SETTLE_MS);
    const round = {
      replace: await measureGapMs(path, replace),
      kill: await measureGapMs(path, (pid) => process.kill(pid, 'SIGKILL')),
    };
    const ended = loads.find(({ child }) => child.exitCode !== null);
    if (ended) throw new Error(`a load ended early: ${ended.child.spawnargs.join(' ')}`);
    return round;
  } finally {
    for (const { child } of loads) child.kill('SIGTERM');
    await Promise.all(loads.map(({ exited }) => exited));
  }
}

async function main(): Promise<number> {
  const values = readOptions(HELP, {
    rounds: { type: 'string', default: '6' },
    hogs: { type: 'string', default: '4' },
    other: { type: 'string' },
    json: { type: 'string' },
  });
  const rounds = countOf('rounds', values.rounds);
  const hogs = countOf('hogs', values.hogs, { max: 16 });
  const others = values.other === undefined ? [] : [readBuild('other', values.other)];
  requireRoot();
  requireTools(['ip', 'nsenter', 'iperf3', 'cc']);
  for (const name of ['gap-probe', 'udp-load']) compileLoad(name);
  ownProcesses();
  const signal = interruption();
  const dir = makeTempDir('shoal-bench-');
  const subjects: Subject[] = [];
  try {
    for (const build of [undefined, ...others]) subjects.push(await openSubject(dir, build));
    const figures = await measureRounds(subjects, rounds, signal, '', (one) =>
      measureRound(one, hogs),
    );
    const [ours, other] = figures.values();
    const ratios = (['replace', 'kill'] as const).flatMap((metric) => {
      const ratio = pairRatio(ours?.[metric], other?.[metric]);
      return ratio ? [[metric, ratio] as const] : [];
    });
    const intervals = { [`shoal / ${OTHER}shoal`]: Object.fromEntries(ratios) };
    const [machine, versions] = [machineInfo(), ownVersions()];
    process.stdout.write(`${describe(machine, versions)}\n`);
    printFigures(subjects, UNITS, figures);
    printRatios(intervals);
    const results = { units: UNITS, figures: Object.fromEntries(figures), intervals };
    writeReport(values, { bench: 'gap', machine, versions, rounds, hogs, ...results }, 'gap', []);
    return signal.aborted ? 130 : 0;
  } finally {
    for (const { path } of subjects) await path.close();
    rmSync(dir, { recursive: true, force: true });
  }
}

process.exitCode = await main();
