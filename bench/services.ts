import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../src/base/io/memory-settings.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import { countOf, namesOf, progress, readOptions } from '../test/support/command-line.ts';
import { ENGINE_TOOLS, requireRoot, requireTools } from '../test/support/require-tools.ts';
import { until } from '../test/support/until.ts';
import { openDnsLoad, rerunWithPrivateMounts, useOwnUpstream } from './services/dns.ts';
import { openDocker } from './services/docker.ts';
import { openShoal } from './services/shoal.ts';
import { measureReplicas, measureStack } from './services/start-cost.ts';
import {
  type BenchSwarm,
  createService,
  removeService,
  runningCount,
  SWARM_WAIT,
  scaleService,
  untilRunning,
  untilTasks,
  updateService,
} from './services/swarm.ts';
import { type Build, mainOf, readBuild } from './support/other-build.ts';
import {
  describe,
  formatFigure,
  machineInfo,
  printRatios,
  printTable,
  versionOf,
  versionsWithDocker,
  writeReport,
} from './support/report.ts';
import {
  dropIntervals,
  type Figure,
  figureOf,
  type PairedRatio,
  pairRatio,
} from './support/statistics.ts';

const HELP = `shoal bench services: services of a swarm compared with Docker Swarm, in one run

Three nodes of each, in network namespaces. Each node has a Docker engine of the same version. The tasks are containers
of busybox's httpd, on an overlay and behind a published port. Needs root, docker.io and busybox-static.

  --json FILE    write all results as JSON, with ratios of Shoal to Docker
  --html FILE    write a page with plots
  --rounds N     rounds, in turn (default 6, the fewest that give an interval); results are medians
  --parts LIST   create,start,scale,update,lost,many,memory (the default), and dns,replicas,stack
  --replicas N   tasks of the part 'replicas' (default 100)
  --tasks N      tasks of the part 'many', which runs with Shoal only (default 1000)
  --only NAME    docker or shoal
  --other DIR    also run another built checkout of Shoal
`;

const DEFAULT_PARTS = ['create', 'start', 'scale', 'update', 'lost', 'many', 'memory'] as const;
const PARTS = [...DEFAULT_PARTS, 'dns', 'replicas', 'stack'] as const;
type Part = (typeof PARTS)[number];
const NAMES = ['docker', 'shoal'] as const;
type Name = BenchSwarm['name'];

function readFlags() {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    html: { type: 'string' },
    rounds: { type: 'string', default: '6' },
    parts: { type: 'string', default: DEFAULT_PARTS.join(',') },
    replicas: { type: 'string', default: '100' },
    other: { type: 'string' },
    tasks: { type: 'string', default: '1000' },
    only: { type: 'string', default: NAMES.join(',') },
  });
  return {
    json: values.json,
    html: values.html,
    rounds: countOf('rounds', values.rounds),
    parts: namesOf('parts', values.parts, PARTS),
    replicas: countOf('replicas', values.replicas),
    other: values.other === undefined ? undefined : readBuild('other', values.other),
    tasks: countOf('tasks', values.tasks),
    names: namesOf('only', values.only, NAMES),
  };
}

/** By the first letters of a metric's name. */
const UNITS: Readonly<Record<string, string>> = { rss: 'MiB', cpu: 'ms', own: 'ms', dns: 'µs' };
const SETTLE_MS = 3_000;
const NETWORK = 'bench';
const UPDATED_TASKS = 6;
/** The last records of an update have reached all nodes by then. */
const AFTERMATH_MS = 2200;
let lastPort = 8000;

/** Records a result of one swarm. */
type Note = (metric: string, value: number) => void;

const secondsSince = (fromMs: number) => (performance.now() - fromMs) / 1000;

/** Creates a service and waits until all replicas run. */
async function create(
  swarm: BenchSwarm,
  replicas: number,
  labels = {},
  constraints: string[] = [],
): Promise<string> {
  lastPort += 1;
  const id = await createService(
    swarm,
    `bench-${lastPort}`,
    replicas,
    constraints,
    [NETWORK],
    labels,
    lastPort,
  );
  await untilRunning(swarm.client, id, replicas);
  return id;
}

async function createAndScale(swarm: BenchSwarm, parts: readonly Part[], note: Note) {
  const createdMs = performance.now();
  const id = await create(swarm, 3);
  if (parts.includes('create')) note('create3', secondsSince(createdMs));
  if (parts.includes('scale'))
    for (const [metric, replicas] of [
      ['scale3to30', 30],
      ['scale30to3', 3],
    ] as const) {
      const fromMs = performance.now();
      await scaleService(swarm.client, id, replicas);
      await untilTasks(
        swarm.client,
        id,
        metric,
        (tasks) =>
          runningCount(tasks) === replicas &&
          tasks.filter(({ Status }) => Status.State === 'running').length === replicas,
      );
      note(metric, secondsSince(fromMs));
    }
  await remove(swarm, id);
}

async function start(swarm: BenchSwarm, note: Note): Promise<void> {
  const fromMs = performance.now();
  const id = await create(swarm, 30);
  note('start30', secondsSince(fromMs));
  await remove(swarm, id);
}

/** The third node runs none of the tasks. Its cost includes that at rest. */
async function update(swarm: BenchSwarm, id: string, note: Note): Promise<void> {
  const [fromMs, cpuMs] = [performance.now(), swarm.cpuMs(2)];
  await updateService(swarm.client, id);
  note('update6', secondsSince(fromMs));
  await delay(AFTERMATH_MS);
  note('cpuUninvolved', (swarm.cpuMs(2) - cpuMs) / UPDATED_TASKS);
}

/** Waits until the containers are gone too, so that their removal does not slow the other swarm. */
async function remove(swarm: BenchSwarm, id: string): Promise<void> {
  await removeService(swarm.client, id);
  await until(
    'removal of the containers',
    { ...SWARM_WAIT, pollMs: 250 },
    async () => swarm.countContainers() === 0,
  );
}

/** Creates the overlay, and lets each node run a first task. */
async function prepare(swarm: BenchSwarm): Promise<void> {
  await swarm.client.call('POST', '/networks/create', { Name: NETWORK, Driver: 'overlay' });
  const id = await create(swarm, 3);
  if (!swarm.isServing(lastPort))
    progress(
      `${swarm.name}: the published port does not answer; Docker's needs IPVS in the kernel`,
    );
  await remove(swarm, id);
}

/** The killed node is not restarted, so this part is the last one. */
async function lost(swarm: BenchSwarm, note: Note): Promise<void> {
  const services = {
    nodeLost: await create(swarm, 6),
    // Docker ignores the label.
    nodeLostNoWait: await create(swarm, 6, { 'shoal.replace-after': '0' }),
  };
  const gone = swarm.nodes[2];
  const fromMs = performance.now();
  await swarm.kill(2);
  const waits = Object.entries(services).map(async ([metric, id]) => {
    await untilTasks(swarm.client, id, 'replacement of the lost tasks', (tasks) => {
      const elsewhere = tasks.filter(({ NodeID }) => NodeID !== gone);
      return runningCount(elsewhere) === 6;
    });
    note(metric, secondsSince(fromMs));
  });
  await Promise.all(waits);
}

/** Time to schedule many tasks that fit on no node, so that none is started. */
async function many(swarm: BenchSwarm, count: number, note: Note): Promise<void> {
  const fromMs = performance.now();
  const id = await createService(swarm, 'bench-many', count, ['node.labels.nowhere==true']);
  await untilTasks(
    swarm.client,
    id,
    'scheduling of many tasks',
    (tasks) => tasks.length === count && tasks.every(({ Status }) => Status.State === 'pending'),
  );
  note('manyPending', secondsSince(fromMs));
  await removeService(swarm.client, id);
}

async function measure(
  swarms: readonly BenchSwarm[],
  { parts, rounds, tasks, replicas }: ReturnType<typeof readFlags>,
): Promise<Record<Name, Record<string, Figure>>> {
  const samples: Record<Name, Record<string, number[]>> = { docker: {}, shoal: {}, other: {} };
  const noteOf =
    (name: Name): Note =>
    (metric, value) => {
      samples[name][metric] = [...(samples[name][metric] ?? []), value];
    };
  await delay(SETTLE_MS);
  if (parts.includes('memory'))
    for (const swarm of swarms) {
      noteOf(swarm.name)('rssManager', swarm.rssBytes(0) / 2 ** 20);
      noteOf(swarm.name)('rssWorker', swarm.rssBytes(1) / 2 ** 20);
    }
  await Promise.all(swarms.map(prepare));
  const inTurn = async (what: string, play: (swarm: BenchSwarm, note: Note) => Promise<void>) => {
    for (let round = 1; round <= rounds; round += 1)
      for (const swarm of round % 2 === 1 ? swarms : swarms.toReversed()) {
        progress(`${what}, round ${round} of ${rounds}, ${swarm.name}`);
        await play(swarm, noteOf(swarm.name));
      }
  };
  if (parts.includes('create') || parts.includes('scale'))
    await inTurn('scale', (swarm, note) => createAndScale(swarm, parts, note));
  if (parts.includes('start')) await inTurn('start', start);
  if (parts.includes('stack')) await inTurn('stack', measureStack);
  if (parts.includes('replicas'))
    await inTurn('replicas', (swarm, note) => measureReplicas(swarm, NETWORK, replicas, note));
  if (parts.includes('dns')) {
    const loads = new Map<BenchSwarm, Awaited<ReturnType<typeof openDnsLoad>>>();
    for (const swarm of swarms) loads.set(swarm, await openDnsLoad(swarm, NETWORK));
    await inTurn('dns', async (swarm, note) => loads.get(swarm)?.measure(note));
    for (const load of loads.values()) await load.close();
  }
  if (parts.includes('update')) {
    const ids = new Map<BenchSwarm, string>();
    for (const swarm of swarms)
      ids.set(swarm, await create(swarm, UPDATED_TASKS, {}, [`node.id!=${swarm.nodes[2]}`]));
    await inTurn('update', (swarm, note) => update(swarm, ids.get(swarm) ?? '', note));
    await Promise.all(Array.from(ids, ([swarm, id]) => remove(swarm, id)));
  }
  for (const swarm of swarms) {
    if (parts.includes('many') && swarm.name === 'shoal')
      await many(swarm, tasks, noteOf(swarm.name));
    if (!parts.includes('lost')) continue;
    progress(`loss of a node, ${swarm.name}`);
    await lost(swarm, noteOf(swarm.name));
  }
  const figuresOf = (metrics: Record<string, number[]>) =>
    Object.fromEntries(
      Object.entries(metrics).map(([metric, values]) => [metric, figureOf(values) as Figure]),
    );
  return {
    docker: figuresOf(samples.docker),
    shoal: figuresOf(samples.shoal),
    other: figuresOf(samples.other),
  };
}

async function openOther(prefix: string, dir: string, build: Build): Promise<BenchSwarm> {
  const command = [process.execPath, ...MEMORY_FLAGS, mainOf(build)];
  const swarm = await openShoal(`${prefix}o`, join(dir, 'other'), 'engine', { command });
  return { ...swarm, name: 'other' };
}

async function main(): Promise<number> {
  const options = readFlags();
  requireRoot();
  requireTools(['ip', 'nsenter', ...ENGINE_TOOLS]);
  const hasDns = options.parts.includes('dns');
  const status = hasDns ? rerunWithPrivateMounts() : undefined;
  if (status !== undefined) return status;
  const dir = makeTempDir('shoal-bench-services-');
  if (hasDns) useOwnUpstream(dir);
  const prefix = `sb${process.pid % 10_000}`;
  const swarms: BenchSwarm[] = [];
  // A signal makes the running measurement fail, which closes the swarms too.
  let closed: Promise<void> | undefined;
  const close = () => {
    closed ??= (async () => {
      for (const swarm of swarms) await swarm.close();
      rmSync(dir, { recursive: true, force: true });
    })();
    return closed;
  };
  const onSignal = () => void close().finally(() => process.exit(130));
  process.once('SIGINT', onSignal);
  process.once('SIGTERM', onSignal);
  try {
    for (const name of options.names) {
      progress(`starting three nodes, ${name}`);
      swarms.push(
        await (name === 'docker' ? openDocker(prefix, dir) : openShoal(prefix, dir, 'engine')),
      );
    }
    if (options.other) swarms.push(await openOther(prefix, dir, options.other));
    const names = [...NAMES, ...(options.other ? (['other'] as const) : [])];
    const figures = await measure(swarms, options);
    const metrics = [...new Set(Object.values(figures).flatMap((one) => Object.keys(one)))];
    const compareWith = (peer: Name) => {
      const ratios: Record<string, PairedRatio> = {};
      for (const metric of metrics) {
        const ratio = pairRatio(figures.shoal[metric], figures[peer][metric]);
        if (ratio !== undefined) ratios[metric] = ratio;
      }
      return ratios;
    };
    const ratios = compareWith('docker');
    const unitOf = (metric: string) => UNITS[metric.slice(0, 3)] ?? 's';
    const machine = describe(machineInfo(), {
      ...versionsWithDocker(),
      docker: versionOf('dockerd', '--version'),
    });
    process.stdout.write(`${machine}\n`);
    printTable([
      ['median (min–max)', ...names],
      ...metrics.map((metric) => [
        `${metric} [${unitOf(metric)}]`,
        ...names.map((name) => formatFigure(figures[name][metric])),
      ]),
    ]);
    printRatios({
      'shoal / docker': ratios,
      ...(options.other && { 'shoal / other': compareWith('other') }),
    });
    const panels = metrics.map((metric) => ({
      title: metric,
      unit: unitOf(metric),
      bars: names.map((name) => ({ name, figure: figures[name][metric] })),
    }));
    writeReport(
      options,
      { figures, ratios: dropIntervals(ratios), pairs: ratios },
      `Services on ${machine}`,
      panels,
    );
    return 0;
  } finally {
    process.off('SIGINT', onSignal);
    process.off('SIGTERM', onSignal);
    await close();
  }
}

process.exit(await main());
