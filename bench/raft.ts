import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sumOf } from '../src/base/collections.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
  refuse,
} from '../test/support/command-line.ts';
import { requireTools } from '../test/support/require-tools.ts';
import type { Cluster, Load } from './raft/cluster.ts';
import { fillMegabytes } from './raft/cluster.ts';
import { measureDisk } from './raft/disk.ts';
import { compileEtcdLoad, ETCD_TOOLS, EtcdCluster } from './raft/etcd.ts';
import { workerPath } from './raft/processes.ts';
import { ShoalCluster } from './raft/shoal.ts';
import { type StoreCase, StoreSwarm } from './raft/store.ts';
import { type Build, readBuild } from './support/other-build.ts';
import {
  describe,
  formatFigure,
  formatNumber,
  formatRatio,
  machineInfo,
  ownVersions,
  printRatios,
  printTable,
  versionOf,
  writeReport,
} from './support/report.ts';
import {
  type Figure,
  figureOf,
  type PairedRatios,
  pairRatio,
  ratioOf,
} from './support/statistics.ts';

const HELP = `shoal bench raft: the managers' replicated log compared with etcd, in one run and on one disk

Three members of each, one process per member, with clients in another process. Writes are puts of 256 bytes at
the leader. Shoal's members use mutual TLS and encrypt their disks; etcd's do neither, which is its default.
Unless --only shoal is given, needs etcd-server, golang-go and golang-etcd-server-dev.

  --json FILE       write all results as JSON, with ratios of Shoal to etcd
  --html FILE       write a page with plots
  --svg FILE        write a plot
  --rounds N        interleaved rounds of writes (default 3); confidence intervals need 6 or more
  --seconds N       duration of each load (default 3)
  --clients LIST    numbers of clients (default: 1,16,64,256)
  --kills N         kills of each leader (default 5)
  --parts LIST      writes,failover,install,store (default: all)
  --only NAME       etcd or shoal
  --other DIR       also measure the built checkout in DIR, as other-shoal
  --dir DIR         data folder, on the disk to measure (default: the system's temporary folder)
  --prof DIR        write a CPU profile of each of Shoal's processes to this folder
`;

type StoreFigures = Record<string, Record<'own' | 'other', Figure | undefined>>;

const PARTS = ['writes', 'failover', 'install', 'store'] as const;

const NAMES = ['etcd', 'shoal'] as const;
type Name = Cluster['name'];
const COMPARISONS = [
  ['shoal', 'etcd'],
  ['shoal', 'other-shoal'],
  ['other-shoal', 'etcd'],
] as const;

const DISK_SECONDS = 1;
const SETTLE_MS = 1_000;
const WARM_CLIENTS = 64;
const WARM_SECONDS = 3;
/** Concurrent writes share few log entries, so the per-entry code needs a sequential warm-up before V8 optimizes it. */
const SEQUENTIAL_WARM_SECONDS = 5;
/** Writes are watched after the kill of a leader until they succeed again, within these limits. */
const KILL_WATCH_MS_MIN = 2_000;
const KILL_WATCH_MS_MAX = 15_000;
const KILL_POLL_MS = 250;
/** Successful writes in one poll that count as recovered. */
const RECOVERED_WRITES_MIN = 20;

type Samples = Record<string, number[]>;
type Figures = Record<Name, Record<string, Figure>>;

function readOtherBuild(dir: string): Build {
  const build = readBuild('other', dir);
  const member = workerPath('kv-member', build);
  if (!existsSync(member))
    refuse(
      `--other: ${member} is missing: run 'npm run bench -- raft --help' in that checkout to build it`,
    );
  return build;
}

function readFlags() {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    html: { type: 'string' },
    svg: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3' },
    clients: { type: 'string', default: '1,16,64,256' },
    kills: { type: 'string', default: '5' },
    parts: { type: 'string', default: PARTS.join(',') },
    only: { type: 'string', default: NAMES.join(',') },
    dir: { type: 'string', default: tmpdir() },
    prof: { type: 'string' },
    other: { type: 'string' },
  });
  const other = values.other === undefined ? undefined : readOtherBuild(values.other);
  const names: Name[] = [...namesOf('only', values.only, NAMES)];
  if (other !== undefined) names.push('other-shoal');
  return {
    json: values.json,
    html: values.html,
    svg: values.svg,
    rounds: countOf('rounds', values.rounds),
    seconds: numberOf('seconds', values.seconds),
    clients: values.clients.split(',').map((one) => countOf('clients', one)),
    kills: countOf('kills', values.kills),
    parts: namesOf('parts', values.parts, PARTS),
    names,
    other,
    dir: values.dir,
    prof: values.prof,
  };
}
type Options = ReturnType<typeof readFlags>;

/** Opens clusters, measures them, and collects the samples. */
class Run {
  readonly #options: Options;
  /** The load program of etcd; empty if etcd is not measured. */
  readonly #etcdLoad: string;
  readonly #dir: string;
  readonly #signal: AbortSignal;
  readonly #samples: Record<Name, Samples> = { etcd: {}, shoal: {}, 'other-shoal': {} };

  constructor(options: Options, etcdLoad: string, dir: string, signal: AbortSignal) {
    this.#options = options;
    this.#etcdLoad = etcdLoad;
    this.#dir = dir;
    this.#signal = signal;
  }

  figures(): Figures {
    const of = (samples: Samples) =>
      Object.fromEntries(
        Object.entries(samples).flatMap(([metric, values]) => {
          const figure = figureOf(values);
          return figure === undefined ? [] : [[metric, figure]];
        }),
      ) as Record<string, Figure>;
    const { etcd, shoal, 'other-shoal': other } = this.#samples;
    return { etcd: of(etcd), shoal: of(shoal), 'other-shoal': of(other) };
  }

  async writes(): Promise<void> {
    const { rounds, clients, seconds } = this.#options;
    await this.#withAll('writes', async (all) => {
      for (const cluster of all) await cluster.write(1, SEQUENTIAL_WARM_SECONDS);
      for (let round = 0; round < rounds; round++)
        // Interleave the clusters and alternate their order, so that drift in the machine's speed favours none.
        for (const count of clients)
          for (const cluster of round % 2 === 0 ? all : all.toReversed()) {
            if (this.#signal.aborted) return;
            progress(`round ${round + 1} of ${rounds}, ${count} clients, ${cluster.name}`);
            const cpuMs = cluster.cpuMs();
            const load = await cluster.write(count, seconds);
            this.#noteLoad(cluster.name, count, load);
            this.#note(cluster.name, `cpu${count}`, (cluster.cpuMs() - cpuMs) / 10 / seconds);
            this.#note(
              cluster.name,
              `memory${count}`,
              sumOf(cluster.rssBytes(), (bytes) => bytes / 1e6),
            );
          }
      for (const cluster of all)
        for (const bytes of cluster.rssBytes()) this.#note(cluster.name, 'rss', bytes / 1e6);
    });
  }

  async failover(): Promise<void> {
    await this.#withAll('failover', async (all) => {
      for (let kill = 0; kill < this.#options.kills; kill++)
        for (const cluster of all) {
          if (this.#signal.aborted) return;
          progress(`kill ${kill + 1} of ${this.#options.kills}, ${cluster.name}`);
          this.#note(cluster.name, 'failover', await gapOfKill(cluster));
        }
    });
  }

  async install(): Promise<void> {
    for (const name of this.#options.names) {
      if (this.#signal.aborted) return;
      progress(`snapshot of ${fillMegabytes.toFixed(0)} MB to a new member, ${name}`);
      const cluster = await this.#open(name, true);
      try {
        const { seconds, megabytesPerSecond } = await cluster.installSnapshot();
        this.#note(name, 'installSeconds', seconds);
        this.#note(name, 'install', megabytesPerSecond);
      } finally {
        await cluster.close();
      }
    }
  }

  /** Each sample has a new swarm, and the builds take turns. The key describes the case. */
  async store(): Promise<StoreFigures> {
    const { clients, rounds } = this.#options;
    const figures: StoreFigures = {};
    const cases = (['API writes', 'task updates'] as const).flatMap((work) =>
      clients.flatMap((count) =>
        (['leader', 'follower'] as const).map((where) => ({ work, where, clients: count })),
      ),
    );
    for (const one of cases) {
      const title = `${one.work}, ${one.clients} clients at a ${one.where}`;
      progress(title);
      const samples = { own: [] as number[], other: [] as number[] };
      for (let round = 0; round < rounds && !this.#signal.aborted; round++) {
        samples.own.push(await this.#writeToStore(one));
        if (this.#options.other)
          samples.other.push(await this.#writeToStore(one, this.#options.other));
      }
      figures[title] = { own: figureOf(samples.own), other: figureOf(samples.other) };
    }
    return figures;
  }

  async #writeToStore(one: StoreCase, other?: Build): Promise<number> {
    const { seconds, prof } = this.#options;
    const swarm = await StoreSwarm.open(
      join(this.#dir, 'store'),
      other ? [] : profiling(prof),
      other,
    );
    try {
      const { perSecond, failed } = await swarm.write(one, seconds);
      if (failed > 0) throw new Error(`${failed} writes to the store have failed`);
      return perSecond;
    } finally {
      if (prof !== undefined) await swarm.closeGently();
      await swarm.close();
    }
  }

  async #open(name: Name, forInstall = false): Promise<Cluster> {
    const dir = join(this.#dir, name);
    if (name === 'shoal') return ShoalCluster.open(dir, profiling(this.#options.prof));
    if (name === 'other-shoal') return ShoalCluster.open(dir, [], this.#options.other);
    return forInstall
      ? EtcdCluster.openForInstall(this.#etcdLoad, dir)
      : EtcdCluster.open(this.#etcdLoad, dir);
  }

  async #withAll(what: string, work: (all: readonly Cluster[]) => Promise<void>): Promise<void> {
    const all: Cluster[] = [];
    try {
      progress(`${what}: starting members`);
      for (const name of this.#options.names) all.push(await this.#open(name));
      // Lets Node's compiler optimize the hot code.
      for (const cluster of all) await cluster.write(WARM_CLIENTS, WARM_SECONDS);
      await delay(SETTLE_MS);
      await work(all);
      if (this.#options.prof !== undefined)
        for (const cluster of all) if (cluster instanceof ShoalCluster) await cluster.closeGently();
    } finally {
      for (const cluster of all) await cluster.close();
    }
  }

  #noteLoad(name: Name, count: number, load: Load): void {
    if (load.failed > 0) progress(`${load.failed} writes failed, ${name}`);
    this.#note(name, `writes${count}`, load.perSecond);
    this.#note(name, `p50at${count}`, load.p50Ms);
    this.#note(name, `p99at${count}`, load.p99Ms);
  }

  #note(name: Name, metric: string, value: number): void {
    const samples = this.#samples[name];
    samples[metric] = [...(samples[metric] ?? []), value];
  }
}

/** Kills the leader. @returns The longest time without an acknowledged write. */
async function gapOfKill(cluster: Cluster): Promise<number> {
  const watch = await cluster.watchGaps();
  try {
    await delay(SETTLE_MS);
    await watch.report();
    await delay(SETTLE_MS / 2);
    const killedMs = performance.now();
    const { restart } = await cluster.killLeader();
    let longestMs = 0;
    for (;;) {
      await delay(KILL_POLL_MS);
      const gap = await watch.report();
      longestMs = Math.max(longestMs, gap.longestMs);
      const tookMs = performance.now() - killedMs;
      if (tookMs > KILL_WATCH_MS_MIN && gap.acked >= RECOVERED_WRITES_MIN) break;
      if (tookMs > KILL_WATCH_MS_MAX)
        throw new Error(
          `no writes ${KILL_WATCH_MS_MAX} ms after the kill of a leader, ${cluster.name}`,
        );
    }
    await watch.stop();
    await restart();
    return longestMs;
  } finally {
    await watch.stop();
  }
}

function profiling(dir: string | undefined): string[] {
  if (dir === undefined) return [];
  return ['--cpu-prof', '--cpu-prof-interval=500', `--cpu-prof-dir=${dir}`];
}

const UNITS: Readonly<Record<string, string>> = {
  writes: '/s',
  p50: 'ms',
  p99: 'ms',
  cpu: '% of a core, members',
  failover: 'ms without acknowledged writes',
  install: 'MB/s',
  installSeconds: 's',
  rss: 'MB',
  memory: 'MB resident, members',
};

/** Some metrics end with the number of clients: `writes64`, `p50at64`. */
const unitOf = (metric: string) => UNITS[metric.replace(/(at)?\d+$/, '')] ?? '';

/** Ratios of Shoal's medians to etcd's. */
function ratiosOf({ etcd, shoal }: Figures): Record<string, number> {
  const ratios: Record<string, number> = {};
  const add = (name: string, ratio: number | undefined) => {
    if (ratio !== undefined) ratios[name] = ratio;
  };
  for (const metric of Object.keys(shoal)) {
    const [ours, theirs] = [shoal[metric], etcd[metric]];
    if (metric === 'failover') {
      add('failoverMedian', ratioOf(ours, theirs));
      if (ours !== undefined && theirs !== undefined)
        add('failoverWorst', ratioOf({ median: ours.max }, { median: theirs.max }));
    } else add(metric, ratioOf(ours, theirs));
  }
  return ratios;
}

/** Per-round ratios of the write metrics with their confidence intervals, keyed like `shoal / etcd`. */
function intervalsOf(figures: Figures, clients: readonly number[]): Record<string, PairedRatios> {
  const metrics = clients.flatMap((count) => [
    `writes${count}`,
    `p50at${count}`,
    `p99at${count}`,
    `memory${count}`,
  ]);
  const intervals: Record<string, PairedRatios> = {};
  for (const [ours, theirs] of COMPARISONS) {
    const ratios = metrics.flatMap((metric) => {
      const ratio = pairRatio(figures[ours][metric], figures[theirs][metric]);
      return ratio === undefined ? [] : [[metric, ratio] as const];
    });
    if (ratios.length > 0) intervals[`${ours} / ${theirs}`] = Object.fromEntries(ratios);
  }
  return intervals;
}

async function main(): Promise<number> {
  const options = readFlags();
  const isWithEtcd = options.names.includes('etcd');
  requireTools([], {
    tools: isWithEtcd ? ETCD_TOOLS : [],
    hint: 'measure Shoal alone with --only shoal',
  });
  const etcdLoad = isWithEtcd ? compileEtcdLoad() : '';
  if (options.prof !== undefined) mkdirSync(options.prof, { recursive: true });
  const dir = makeTempDir('shoal-bench-raft-', options.dir);
  const signal = interruption();
  const run = new Run(options, etcdLoad, dir, signal);
  try {
    const machine = machineInfo();
    const { node, commit } = ownVersions();
    const versions = { node, etcd: isWithEtcd ? versionOf('etcd', '--version') : 'none', commit };
    const disk = measureDisk(dir, DISK_SECONDS);
    process.stdout.write(
      `${describe(machine, versions)}\n` +
        `disk: ${formatNumber(disk.perSecond)} writes of 4 KiB with fdatasync per second, p50 ${formatNumber(disk.p50Ms)} ms, p99 ${formatNumber(disk.p99Ms)} ms\n`,
    );
    if (options.parts.includes('writes')) await run.writes();
    if (options.parts.includes('failover') && !signal.aborted) await run.failover();
    if (options.parts.includes('install') && !signal.aborted) await run.install();
    const store =
      options.parts.includes('store') && options.names.includes('shoal') && !signal.aborted
        ? await run.store()
        : {};
    const figures = run.figures();
    const ratios = ratiosOf(figures);
    const intervals = intervalsOf(figures, options.clients);
    const columns = [...new Set([...NAMES, ...options.names])];
    const metrics = [...new Set([...Object.keys(figures.etcd), ...Object.keys(figures.shoal)])];
    printTable([
      ['median (min–max)', ...columns, 'against etcd'],
      ...metrics.map((metric) => [
        `${metric} [${unitOf(metric)}]`,
        ...columns.map((name) => formatFigure(figures[name][metric])),
        formatRatio(
          ratios[metric === 'failover' ? 'failoverMedian' : metric],
          unitOf(metric).endsWith('/s') ? 'higher' : 'lower',
        ),
      ]),
    ]);
    printRatios(intervals);
    if (Object.keys(store).length > 0) {
      process.stdout.write('\nstore of a swarm with three managers, per second\n');
      printTable([
        ['median (min–max)', 'shoal', 'other-shoal', 'against it'],
        ...Object.entries(store).map(([title, { own, other }]) => [
          title,
          formatFigure(own),
          formatFigure(other),
          formatRatio(ratioOf(own, other), 'higher'),
        ]),
      ]);
    }
    const { rounds, seconds, clients } = options;
    const report = {
      bench: 'raft',
      machine,
      versions,
      disk,
      rounds,
      seconds,
      clients,
      units: Object.fromEntries(metrics.map((metric) => [metric, unitOf(metric)])),
      figures: Object.fromEntries(columns.map((name) => [name, figures[name]])),
      ratios,
      intervals,
      store,
    };
    const panels = metrics.map((metric) => ({
      title: metric,
      unit: unitOf(metric),
      bars: columns.map((name) => ({ name, figure: figures[name][metric] })),
    }));
    writeReport(options, report, `Raft on ${describe(machine, { commit })}`, panels);
    return signal.aborted ? 130 : 0;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

process.exitCode = await main();
