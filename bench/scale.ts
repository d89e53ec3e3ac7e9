import { rmSync } from 'node:fs';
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
import { SimulatedNode } from './scale/changes.ts';
import { measureFleet } from './scale/fleet.ts';
import { createGrowthLab, GROWTH_NODES_MIN, measureGrowth } from './scale/growth.ts';
import { measureNetworks, measureRest, measureTasks, type Note } from './scale/lab.ts';
import { measureLinks } from './scale/links.ts';
import { measureTaskCost } from './scale/task-cost.ts';
import { openShoal } from './services/shoal.ts';
import { readBuild } from './support/other-build.ts';
import {
  describe,
  formatFigure,
  machineInfo,
  ownVersions,
  printTable,
  writeReport,
} from './support/report.ts';
import { figureOf } from './support/statistics.ts';

const HELP = `shoal bench scale: the cost of changes in large swarms, and of an agent at rest

The part 'changes' simulates one node among up to 1,000. The others need root: 'links' only creates interfaces, 'growth'
and 'fleet' run a swarm of each size of --nodes in network namespaces, 'deploy' runs six agents there, 'replace'
four, and the rest three.

  --json FILE    write all results as JSON
  --html FILE    write a page with plots
  --rounds N     rounds, in turn (default 3); results are medians
  --parts LIST   changes,rest,tasks,networks,links,growth,fleet,deploy,replace (default: changes)
  --tasks N      tasks of the parts 'tasks', 'links' and 'deploy' (default 300)
  --nodes LIST   sizes of 'growth' and 'fleet', from 4 to 64 (default 4,16)
  --settle S     seconds that these two wait after the start of a swarm (default 45)
  --rest S       seconds for which they measure the cost at rest (default 20)
  --build DIR    run the agents of 'growth' from another built checkout
  --other DIR    run 'deploy' and 'replace' beside another built checkout, and print the ratios
`;

const PARTS = [
  'changes',
  'rest',
  'tasks',
  'networks',
  'links',
  'growth',
  'fleet',
  'deploy',
  'replace',
] as const;
const THREE_NODE_PARTS: readonly string[] = ['rest', 'tasks', 'networks'];
const GROWTH_NODES = { min: GROWTH_NODES_MIN, max: 64 };
const NODE_COUNTS = [10, 100, 1000];

function readFlags() {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    html: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    parts: { type: 'string', default: 'changes' },
    tasks: { type: 'string', default: '300' },
    nodes: { type: 'string', default: '4,16' },
    settle: { type: 'string', default: '45' },
    rest: { type: 'string', default: '20' },
    build: { type: 'string' },
    other: { type: 'string' },
  });
  return {
    json: values.json,
    html: values.html,
    rounds: countOf('rounds', values.rounds),
    parts: namesOf('parts', values.parts, PARTS),
    tasks: countOf('tasks', values.tasks),
    nodes: values.nodes.split(',').map((count) => countOf('nodes', count, GROWTH_NODES)),
    settleMs: 1000 * numberOf('settle', values.settle),
    restMs: 1000 * numberOf('rest', values.rest),
    build: values.build === undefined ? undefined : readBuild('build', values.build),
    other: values.other === undefined ? undefined : readBuild('other', values.other),
  };
}

async function measureChanges(rounds: number, note: Note): Promise<void> {
  for (const network of ['overlay', 'ingress']) {
    progress(`changes on an ${network} network`);
    const nodes = NODE_COUNTS.map((count) => ({
      count,
      node: new SimulatedNode(count, network === 'ingress'),
    }));
    for (let round = 0; round < rounds; round++)
      for (const { count, node } of nodes)
        note(
          `change, ${network}, ${count} nodes, ${node.endpoints} endpoints [CPU ms]`,
          await node.measureChangeMs(),
        );
  }
}

async function measureLab(
  { parts, rounds, tasks }: ReturnType<typeof readFlags>,
  note: Note,
): Promise<void> {
  requireRoot();
  requireTools(['ip', 'nsenter']);
  progress('starting three nodes');
  const dir = makeTempDir('shoal-bench-scale-');
  const opening = openShoal(`sc${process.pid % 10_000}`, dir);
  const close = () =>
    opening
      .then((swarm) => swarm.close())
      .finally(() => rmSync(dir, { recursive: true, force: true }));
  const measure = async () => {
    const swarm = await opening;
    if (parts.includes('rest')) await measureRest(swarm, rounds, note);
    if (parts.includes('tasks')) await measureTasks(swarm, rounds, tasks, note);
    if (parts.includes('networks')) await measureNetworks(swarm, note);
  };
  await Promise.race([measure(), untilInterrupted()]).finally(close);
}

async function measureSizes(
  measure: typeof measureGrowth,
  options: ReturnType<typeof readFlags>,
  note: Note,
): Promise<void> {
  requireRoot();
  requireTools(['ip', 'nsenter', 'ss', 'busybox']);
  for (const count of options.nodes) {
    if (process.exitCode !== undefined) return;
    const dir = makeTempDir('shoal-bench-scale-');
    const lab = createGrowthLab(dir);
    const ending = new AbortController();
    const measuring = measure(lab, count, { ...options, signal: ending.signal }, (metric, value) =>
      note(`${count} nodes: ${metric}`, value),
    );
    await Promise.race([measuring, untilInterrupted()]).finally(async () => {
      ending.abort();
      await lab.down();
      rmSync(dir, { recursive: true, force: true });
    });
  }
}

async function measureBuilds(
  part: 'deploy' | 'replace',
  options: ReturnType<typeof readFlags>,
  note: Note,
): Promise<void> {
  requireRoot();
  requireTools(['ip', 'nsenter', 'busybox']);
  const dir = makeTempDir('shoal-bench-scale-');
  const figures = await measureTaskCost(part, dir, { ...options, signal: interruption() }).finally(
    () => rmSync(dir, { recursive: true, force: true }),
  );
  for (const [name, metrics] of figures)
    for (const [metric, { samples }] of Object.entries(metrics))
      for (const value of samples) note(`${part}, ${name}: ${metric} [CPU ms]`, value);
}

function untilInterrupted(): Promise<void> {
  return new Promise((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM'])
      process.on(signal, () => {
        process.exitCode = 130;
        resolve();
      });
  });
}

async function main(): Promise<void> {
  const options = readFlags();
  const samples = new Map<string, number[]>();
  const note: Note = (metric, value) =>
    samples.getOrInsertComputed(metric, (): number[] => []).push(value);
  if (options.parts.includes('changes')) await measureChanges(options.rounds, note);
  if (options.parts.includes('links')) {
    requireRoot();
    requireTools(['unshare']);
    await measureLinks(options.tasks, note);
  }
  if (options.parts.some((part) => THREE_NODE_PARTS.includes(part)))
    await measureLab(options, note);
  if (options.parts.includes('growth')) await measureSizes(measureGrowth, options, note);
  if (options.parts.includes('fleet')) {
    requireTools(['curl']);
    await measureSizes(measureFleet, options, note);
  }
  for (const part of ['deploy', 'replace'] as const)
    if (options.parts.includes(part)) await measureBuilds(part, options, note);
  const figures = [...samples].map(([metric, values]) => [metric, figureOf(values)] as const);
  const machine = describe(machineInfo(), ownVersions());
  process.stdout.write(`${machine}\n`);
  printTable([
    ['', 'median (min–max)'],
    ...figures.map(([metric, figure]) => [metric, formatFigure(figure)]),
  ]);
  const panels = figures.map(([title, figure]) => ({
    title,
    unit: '',
    bars: [{ name: 'shoal', figure }],
  }));
  writeReport(options, { figures: Object.fromEntries(figures) }, `Scale on ${machine}`, panels);
}

await main();
process.exit();
